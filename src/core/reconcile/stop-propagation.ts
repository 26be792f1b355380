/**
 * When a user stops a unit, the units that require it stop too. They start again with it. A crash or a move of the
 * required unit stops nothing here. Source: `Requires=` in systemd.unit(5).
 *
 * A unit that was started after the stop is not affected by it. It waits for the stopped unit, or starts that unit if it is
 * a host unit.
 */
import type { DesiredUnit } from './types.ts'

/** Returns `placed`, with the desired state `loaded` and a `stopReason` for each unit that a stop has reached. */
export function propagateStops(placed: readonly DesiredUnit[]): readonly DesiredUnit[] {
  const stops = placed.flatMap(({ name, stopRevision }) =>
    stopRevision === undefined ? [] : { name, stopRevision },
  )
  if (stops.length === 0) return placed
  const dependents = Map.groupBy(
    placed.flatMap((unit) => requirementsOf(unit).map((required) => ({ required, unit }))),
    ({ required }) => required,
  )
  const reasons = new Map<string, string>()
  // The latest stop reaches the most units. It comes first, so that each unit is visited once.
  for (const { name, stopRevision } of stops.toSorted((a, b) => b.stopRevision - a.stopRevision)) {
    const reached = [name]
    for (const required of reached) {
      for (const { unit } of dependents.get(required) ?? []) {
        if (reasons.has(unit.name) || (unit.revision ?? 0) > stopRevision) continue
        reasons.set(unit.name, `needs ${name}, which was stopped`)
        reached.push(unit.name)
      }
    }
  }
  return placed.map((unit) => {
    const stopReason = unit.desiredState === 'launched' ? reasons.get(unit.name) : undefined
    return stopReason === undefined ? unit : { ...unit, desiredState: 'loaded', stopReason }
  })
}

/** A unit that has ended keeps its result, and only a job stops its own instances. */
function requirementsOf({ fileState, ended }: DesiredUnit): readonly string[] {
  if (fileState.kind !== 'ready' || ended !== undefined) return []
  const { requires, bindsTo, isJobInstance = false } = fileState.rules
  return isJobInstance ? [] : [...requires, ...bindsTo]
}
