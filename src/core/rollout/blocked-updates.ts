/** Predicts which rolling updates cannot finish while some units have no machine. `turns.ts` has the rules. */
import type { StartCondition } from '../../base/units/placement-rules.ts'
import { serviceOf } from '../../base/units/services.ts'

/**
 * Returns a test of whether an `unplaced` unit may block a unit's update. That can happen if both belong to the same
 * service, or through a chain of `DependsOn=`. `conditions` has the start conditions of the updated units.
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
