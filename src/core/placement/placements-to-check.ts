/**
 * The placements that a plan checks before it places anything, in the order in which it checks them. There
 * may be very many, so the sorting yields often and does not block the event loop.
 */
import { firstYielding, forEachYielding, sortYielding } from '../../base/concurrency/parts.ts'
import type { MachineState } from './scheduler-view.ts'
import type { SchedulerState } from './scheduler-state.ts'
import type { Retention } from './retention.ts'
import { byPlacementOrder } from './order.ts'
import type { ChangedPlacement, SchedulerPlacement, SchedulerUnit } from './types.ts'

export interface PlacedUnit {
  readonly unit: SchedulerUnit
  readonly state: MachineState
}

type ChangedUnit = PlacedUnit & Pick<ChangedPlacement, 'previousNeeds' | 'mayMove'>

/**
 * The first `count` placements that a plan can remove: either the unit is unknown, not wanted or stopped for good, or
 * the machine is unknown. They are sorted by machine, so that removing only some of them changes few machines.
 */
export const unwantedPlacements = (
  cluster: SchedulerState,
  count: number,
): Generator<undefined, SchedulerPlacement[]> =>
  firstYielding(removablePlacements(cluster), count, byMachineAndUnit)

const byMachineAndUnit = (a: SchedulerPlacement, b: SchedulerPlacement): number => {
  if (a.machine !== b.machine) return a.machine < b.machine ? -1 : 1
  return a.unit < b.unit ? -1 : 1
}

function* removablePlacements(cluster: SchedulerState): Generator<SchedulerPlacement> {
  const { unresolvedPlacements, stoppingPlacements, unitSets, oldCopies } = cluster
  const canLeave = (placement: SchedulerPlacement): boolean =>
    oldCopies.leaveAction(placement) !== 'wait'
  yield* unresolvedPlacements.values().filter(canLeave)
  yield* stoppingPlacements.values().filter(canLeave)
  for (const { name: unit } of unitSets.unwanted) {
    for (const machine of cluster.machinesOf(unit)) {
      if (canLeave({ unit, machine })) yield { unit, machine }
    }
  }
}

/**
 * The units that remain on machines whose drain deadline has passed, except global units and units that have
 * ended.
 */
export function* placementsPastDrainDeadline(
  cluster: SchedulerState,
): Generator<undefined, PlacedUnit[]> {
  const remaining: PlacedUnit[] = []
  yield* forEachYielding(unitsOn(cluster.drains.pastDrainDeadline), (placed) => {
    const { unit } = placed
    if (unit.wanted && !unit.rules.global && !cluster.isFinished(unit)) remaining.push(placed)
  })
  return yield* sortYielding(remaining, byPriority)
}

/**
 * Units on ready machines that were placed there under an older unit file or other labels, with their earlier
 * needs. Sorted by ascending priority.
 */
export function* placementsUnderOlderFile(
  cluster: SchedulerState,
): Generator<undefined, ChangedUnit[]> {
  const found: ChangedUnit[] = []
  yield* forEachYielding(
    cluster.changedPlacements.values(),
    ({ unit: name, machine, previousNeeds, mayMove }) => {
      const state = cluster.machines.get(machine)
      const unit = state?.units.get(name)
      const isThere = unit?.wanted === true && state?.machine.status === 'ready'
      if (isThere) found.push({ unit, state, previousNeeds, mayMove })
    },
  )
  return yield* sortYielding(found, (a, b) => byPlacementOrder(b.unit, a.unit))
}

/**
 * A displaced placement keeps an old container running (`displaced.ts`). Returns the displaced
 * placements that are no longer needed: the container has ended or must end, or its replacement has taken over.
 */
export function finishedDisplacements(
  cluster: SchedulerState,
  retention: Retention,
): Generator<undefined, SchedulerPlacement[]> {
  const finished = [...cluster.displacedPlacements].filter(({ unit: name, displaced }) => {
    const unit = cluster.unit(name)
    // After taking over, the replacement may have failed or lost its machine. The old container is then kept.
    const hasReplacement = unit !== undefined && !cluster.needsMachine(unit)
    if (displaced === 'unchanged') return hasReplacement && retention.hasTakenOver(unit)
    if (displaced === 'replaced') return hasReplacement
    return displaced === 'stopped' || displaced === 'distrusted'
  })
  return sortYielding(finished, byMachineAndUnit)
}

/** The units on these machines, those of lowest priority first. */
export const placedUnitsLowestFirst = (
  states: Iterable<MachineState>,
): Generator<undefined, PlacedUnit[]> =>
  sortYielding(unitsOn(states), (a, b) => byPlacementOrder(b.unit, a.unit) || byMachine(a, b))

const byPriority = (a: PlacedUnit, b: PlacedUnit): number =>
  byPlacementOrder(a.unit, b.unit) || byMachine(a, b)

const byMachine = (a: PlacedUnit, b: PlacedUnit): number =>
  a.state.machine.id < b.state.machine.id ? -1 : 1

const unitsOn = (states: Iterable<MachineState>): PlacedUnit[] =>
  [...states].flatMap((state) => [...state.units.values()].map((unit) => ({ unit, state })))
