/**
 * `DependsOn=`: a unit waits with its first start until other units on its machine have started, are healthy or have
 * completed. Source: `depends_on` in the Compose specification. As there, a restart does not wait again, and a unit
 * keeps running when its dependency ends.
 */
import { assertNever } from '../../base/assert.ts'
import type { StartCondition } from '../../base/placement-rules.ts'
import type { UnitView } from './history.ts'

/** Describes the first condition that does not hold; undefined when all of them hold. */
export function unmetCondition(
  conditions: readonly StartCondition[],
  views: readonly UnitView[],
): string | undefined {
  for (const { unit, kind } of conditions) {
    const instancePrefix = unit.endsWith('@.service') ? unit.replace(/\.service$/, '') : undefined
    const dependencies = views.filter(
      ({ name, desired }) =>
        desired?.desiredState === 'launched' &&
        (instancePrefix === undefined ? name === unit : name.startsWith(instancePrefix)),
    )
    if (dependencies.length === 0) return `needs ${unit}, which is not launched on this machine`
    for (const view of dependencies) {
      const reason = reasonToWaitFor(view, kind)
      if (reason !== undefined) return reason
    }
  }
  return undefined
}

function reasonToWaitFor(
  { name, current, history, desired }: UnitView,
  kind: StartCondition['kind'],
): string | undefined {
  const result = history?.lastRun?.result
  switch (kind) {
    case 'started': {
      const hasRun = result?.kind === 'exited' || desired?.ended !== undefined
      return current !== undefined || hasRun ? undefined : `waits until ${name} has started`
    }
    case 'healthy':
      if (current !== undefined && current.health === undefined) {
        return `waits until ${name} is healthy, but that unit has no health check`
      }
      return current?.health?.status === 'healthy' ? undefined : `waits until ${name} is healthy`
    case 'completed': {
      const hasSucceeded =
        desired?.ended?.active === 'inactive' ||
        (result?.kind === 'exited' && result.exitCode === 0)
      return hasSucceeded ? undefined : `waits until ${name} has completed successfully`
    }
    default:
      return assertNever(kind)
  }
}
