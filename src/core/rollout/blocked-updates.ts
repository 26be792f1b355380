/** Predicts which rolling updates cannot finish while some units have no machine. `permits.ts` has the rules. */
import type { StartCondition } from '../../base/units/placement-rules.ts'
import { serviceOf } from './permits.ts'

/**
 * Returns whether the update of a unit may wait for one of the `unplaced` units: for a turn in their service, or
 * through `DependsOn=`, directly or not. `conditions` has the start conditions of the updated units.
 */
export function findBlockedUpdates(
  conditions: ReadonlyMap<string, readonly StartCondition[]>,
  unplaced: Iterable<string>,
): (unit: string) => boolean {
  const dependents = Map.groupBy(
    [...conditions].flatMap(([unit, all]) => all.map((each) => ({ unit, needs: each.unit }))),
    ({ needs }) => serviceOf(needs),
  )
  const blocked = new Set(Array.from(unplaced, serviceOf))
  // The loop also visits the services that it adds.
  for (const service of blocked) {
    for (const { unit } of dependents.get(service) ?? []) blocked.add(serviceOf(unit))
  }
  return (unit) => blocked.has(serviceOf(unit))
}
