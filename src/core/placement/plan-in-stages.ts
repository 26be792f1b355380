/**
 * Previews where units end up when some of them need capacity that becomes free only after other units move. A single
 * plan never uses capacity that it frees, so the leader carries out such a change with several plans.
 */
import type { UnitName } from '../../base/ids.ts'
import { isRemoval, type Plan } from './decisions.ts'
import { planYielding } from './plan.ts'
import type { Snapshot } from './types.ts'
import { afterPlanYielding } from './verify.ts'

/** Each stage plans the whole cluster. Units at the end of a longer chain of moves are shown as waiting. */
const stagesMax = 8

/** Takes the unplaced units. Returns a function that says whether a unit's move must wait for one of them. */
export type FindBlockedMoves = (unplaced: Iterable<UnitName>) => (unit: UnitName) => boolean

/**
 * Returns the decisions of all stages, and the cluster after them. A unit frees its capacity only when nothing blocks
 * its move. So units that can only move into each other's capacity stay unplaced.
 */
export function* planInStages(
  snapshot: Snapshot,
  findBlockedMoves: FindBlockedMoves,
): Generator<undefined, Pick<Plan, 'decisions' | 'unplaced'> & { readonly after: Snapshot }> {
  let { decisions, unplaced } = yield* planYielding(snapshot)
  let after = yield* afterPlanYielding(snapshot, decisions)
  const removed = new Set(decisions.filter(isRemoval).map(keyOf))
  // An old container holds the reservation of its old file.
  const oldNeeds = new Map(
    snapshot.placements.flatMap((each) =>
      each.previousNeeds === undefined ? [] : [[keyOf(each), each.previousNeeds] as const],
    ),
  )
  for (let stage = 1; stage < stagesMax && unplaced.size > 0 && removed.size > 0; stage += 1) {
    const isBlocked = findBlockedMoves(unplaced.keys())
    const before = after.leaving ?? []
    const leaving = before
      .filter((each) => !removed.has(keyOf(each)) || isBlocked(each.unit))
      .map((each) => ({ ...each, needs: oldNeeds.get(keyOf(each)) ?? each.needs }))
    if (leaving.length === before.length) break
    // The first stage has already checked the changed files against their machines.
    const placements = after.placements.map(
      ({ previousNeeds: _needs, isDisplaceable: _isDisplaceable, ...rest }) => rest,
    )
    const freed = { ...after, placements, leaving }
    const next = yield* planYielding(freed)
    // Later stages only add placements. A removal would depend on events that a preview cannot know.
    if (next.decisions.some(isRemoval)) break
    decisions = [...decisions, ...next.decisions]
    unplaced = next.unplaced
    after = yield* afterPlanYielding(freed, next.decisions)
  }
  return { decisions, unplaced, after }
}

const keyOf = ({ machine, unit }: { readonly machine: string; readonly unit: string }): string =>
  `${machine}/${unit}`
