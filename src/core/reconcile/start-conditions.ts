/**
 * `DependsOn=`: a unit delays its first start until other units on its machine have started, are healthy or have
 * completed. Source: `depends_on` in the Compose specification. As in Compose, a restart does not wait again, and a
 * unit keeps running when its dependency ends. Units that depend on each other start together.
 *
 * After a reboot the units start in dependency order again. But if a dependency has ended or is not launched, only an
 * operator can start it. A unit that has already run on this machine does not wait for that dependency.
 */
import { assertNever } from '../../base/assert.ts'
import type { StartCondition } from '../../base/units/placement-rules.ts'
import { dependsOn, launchedUnitsMatching, type LocalUnits } from './dependencies.ts'
import type { UnitView } from './history.ts'
import { isPastHooks } from './labels.ts'
import { isFailedRun } from './restart.ts'
import type { UnitRules } from './types.ts'

/** Describes the first condition that keeps the unit from starting; undefined when it may start. */
export function unmetCondition(
  view: UnitView,
  { startConditions = [], orderScope }: UnitRules,
  localUnits: LocalUnits,
): string | undefined {
  const { name, desired, containers } = view
  const hasRunHere = containers.some(
    ({ owner, state }) => owner.hash === desired?.hash && state !== 'created',
  )
  if (desired?.hold !== undefined && !hasRunHere) return desired.hold
  if (orderScope === 'cluster') return undefined
  for (const { unit, kind } of startConditions) {
    const dependencies = launchedUnitsMatching(unit, localUnits)
    if (dependencies.length === 0 && !hasRunHere)
      return `needs ${unit}, which is not launched on this machine`
    for (const other of dependencies) {
      const reason = reasonToWaitFor(other, kind)
      if (reason === undefined || dependsOn(other.name, name, localUnits)) continue
      if (other.desired?.ended === undefined) return reason
      if (!hasRunHere)
        return `${reason}, but that unit has ended. Next: run "jangada start ${other.name}"`
    }
  }
  return undefined
}

function reasonToWaitFor(view: UnitView, kind: StartCondition['kind']): string | undefined {
  const { name, history, desired } = view
  const current = view.current && isPastHooks(view.current) ? view.current : undefined
  const rules = desired?.fileState.kind === 'ready' ? desired.fileState.rules : undefined
  const result = history?.lastRun?.result
  const hasSucceeded =
    desired?.ended?.active === 'inactive' ||
    (result?.kind === 'exited' && !isFailedRun(result, rules?.ignoreFailure ?? false))
  switch (kind) {
    case 'started': {
      const hasEnded = result?.kind === 'exited' || desired?.ended !== undefined
      const hasRun = rules?.hasStartHooks === true ? hasSucceeded : hasEnded
      return current !== undefined || hasRun ? undefined : `waits until ${name} has started`
    }
    case 'healthy':
      if (current !== undefined && current.health === undefined) {
        return `waits until ${name} is healthy, but that unit has no health check`
      }
      return current?.health?.status === 'healthy' ? undefined : `waits until ${name} is healthy`
    case 'completed':
      return hasSucceeded ? undefined : `waits until ${name} has completed successfully`
    default:
      return assertNever(kind)
  }
}
