/** `start --replace --canary N`: for each template, only N of the named instances get the new file. */
import type { UnitRow } from '../../../node/api/response-schemas.ts'
import { usageError } from '../command.ts'
import type { UnitArgument } from '../units/unit-arguments.ts'
import type { ChangedUnits } from './change-units.ts'
import { byInstance, serviceOf } from '../../../base/units/services.ts'

export interface CanaryGroup {
  readonly template: string
  readonly canaries: readonly string[]
  /** The command leaves these instances alone. */
  readonly others: readonly string[]
}

/**
 * The canaries are the launched instances with the lowest numbers. A template with at most `count` launched instances
 * has no group, and is updated completely. `rows` is the unit list. Throws JGD_USAGE.
 */
export function chooseCanaries(
  units: readonly UnitArgument[],
  rows: readonly UnitRow[],
  count: number,
): readonly CanaryGroup[] {
  const instances = units
    .map(({ name }) => name)
    .filter((name) => serviceOf(name) !== name)
    .toSorted(byInstance)
  if (instances.length === 0) {
    throw usageError(
      '--canary needs instances of a template',
      'name them: jangada start --replace --canary 1 ./hello@{1..6}.service',
    )
  }
  const launched = new Set(
    rows.flatMap(({ name, desired }) => (desired === 'launched' ? name : [])),
  )
  const updating = new Set(rows.filter((row) => row.isOutdated).map(({ name }) => name))
  return [...Map.groupBy(instances, serviceOf)].flatMap(([template, names]) => {
    const candidates = names.filter((name) => launched.has(name))
    if (candidates.length <= count) return []
    const canaries = new Set(candidates.slice(0, count))
    const others = names.filter((name) => !canaries.has(name))
    if (!others.some((name) => updating.has(name)))
      return { template, canaries: [...canaries], others }
    throw usageError(
      `the last update of ${template} has not finished, so the instances other than the canaries would still get its file`,
      `wait for that update, undo it with "jangada service rollback ${template}", or leave out --canary`,
    )
  })
}

/** One line for each template whose canaries have got a new file. */
export function canaryLines(groups: readonly CanaryGroup[], { done }: ChangedUnits): string[] {
  const replaced = new Set(done.flatMap((unit) => (unit.replaced ? unit.name : [])))
  return groups
    .filter(({ canaries }) => canaries.some((name) => replaced.has(name)))
    .map(
      ({ template, canaries, others }) =>
        `${template}: ${canaries.length} of ${canaries.length + others.length} instances get the new file. To update the others, run the command again without --canary; to undo: jangada service rollback ${template}`,
    )
}
