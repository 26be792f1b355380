/**
 * Finds units for which another machine ranks higher than their current one. This happens when machines join,
 * or come back empty. Running units never move for this reason by themselves: an operator lists the moves
 * with `jangada unit rebalance`, and starts them with `--apply`.
 */
import type { MachineId, UnitName } from '../../base/ids.ts'
import type { Capacity } from '../../base/units/resources.ts'
import { describeRanking, scoreComparisonFor, spreadCountsOf } from './ranking.ts'
import type { MachineState } from './scheduler-view.ts'
import { schedulerStateYielding, type SchedulerState } from './scheduler-state.ts'
import { withoutLeavingPlacements } from './leaving-placements.ts'
import { obstacleOf } from './constraints/list.ts'
import { victimsOf } from './constraints/replaces.ts'
import type { SchedulerUnit, Snapshot } from './types.ts'

export interface Move {
  readonly unit: UnitName
  readonly from: MachineId
  readonly to: MachineId
  /** A text for the operator that compares the ranking of the new machine with that of the current one. */
  readonly why: string
}

/**
 * The maximum number of machine checks, across all units. To get more moves, call again once the returned moves are done.
 */
const machineChecksMax = 2_000_000

/**
 * At most `max` moves, planned one after the other. Each one gives the unit a machine that ranks higher.
 * These units stay where they are: global units, instances of jobs, groups, units that have `MachineOf=` or are named
 * in one, units that must never run twice, and units that would have to replace another one. Yields after each unit,
 * so that the caller can let the event loop run.
 */
export function* planRebalanceYielding(
  snapshot: Snapshot,
  max: number,
): Generator<undefined, Move[]> {
  const cluster = yield* schedulerStateYielding(withoutLeavingPlacements(snapshot))
  const moves: Move[] = []
  let checksLeft = machineChecksMax
  for (const unit of movableUnits(snapshot, cluster)) {
    if (moves.length >= max || checksLeft <= 0) break
    checksLeft -= cluster.candidates.length
    const move = findBetterMachine(unit, cluster)
    if (move !== undefined) moves.push(move)
    yield undefined
  }
  return moves
}

/** The units that may move: those on the fullest machines first, and within a machine by ascending priority. */
function movableUnits(snapshot: Snapshot, cluster: SchedulerState): SchedulerUnit[] {
  const followedUnits = new Set(snapshot.units.flatMap(({ rules }) => rules.machineOf))
  const countUnitsOnSameMachine = ({ name }: SchedulerUnit): number => {
    const [machine] = cluster.machinesOf(name)
    return machine === undefined ? 0 : (cluster.machines.get(machine)?.units.size ?? 0)
  }
  const mustStay = ({
    name,
    wanted,
    rules,
    endedOnMachine,
    isJobInstance,
  }: SchedulerUnit): boolean =>
    !wanted ||
    isJobInstance === true ||
    endedOnMachine !== undefined ||
    rules.global ||
    rules.group !== undefined ||
    rules.fencing === 'stop' ||
    rules.machineOf.length > 0 ||
    followedUnits.has(name)
  return snapshot.units
    .filter((unit) => !mustStay(unit) && cluster.machinesOf(unit.name).size === 1)
    .map((unit) => ({ unit, unitCount: countUnitsOnSameMachine(unit) }))
    .toSorted(
      (a, b) =>
        b.unitCount - a.unitCount ||
        a.unit.rules.priority - b.unit.rules.priority ||
        (a.unit.name < b.unit.name ? -1 : 1),
    )
    .map(({ unit }) => unit)
}

/** Also places the unit on its new machine in `cluster`. */
function findBetterMachine(unit: SchedulerUnit, cluster: SchedulerState): Move | undefined {
  const [from] = cluster.machinesOf(unit.name)
  const current = from === undefined ? undefined : cluster.machines.get(from)
  if (
    from === undefined ||
    current?.machine.status !== 'ready' ||
    current.machine.drain !== 'none'
  ) {
    return undefined
  }
  cluster.remove(unit, from, { freesCapacity: true })
  const compareScore = scoreComparisonFor(unit, cluster)
  const isPacked = unit.rules.strategy === 'pack'
  let best: MachineState = current
  for (const state of cluster.candidates) {
    if (state === current || compareScore(state, best) >= 0) continue
    if (isPacked && packedShare(state) <= packedShare(current)) continue
    const mayRun = obstacleOf(unit, state, cluster) === undefined
    if (mayRun && victimsOf(unit, state, cluster).length === 0) best = state
  }
  const to = best.machine.id
  const spread = spreadCountsOf(unit, cluster)
  const why = `new machine: ${describeRanking(unit, spread, best)}; current machine: ${describeRanking(unit, spread, current)}`
  cluster.place(unit, best)
  return to === from ? undefined : { unit: unit.name, from, to, why }
}

/**
 * The share of the machine that units with `Strategy=pack` reserve. If they reserve nothing, the result is their count,
 * scaled to be smaller than any real share. A unit with `Strategy=pack` moves only to a machine with a larger share.
 * Other units are left out of the share. Otherwise a packed unit would move towards units with `Strategy=spread`, which
 * would move away from it, without end.
 */
function packedShare({ units, machine: { capacity } }: MachineState): number {
  const packed = [...units.values()].filter(({ rules }) => rules.strategy === 'pack')
  const share = (resource: keyof Capacity): number =>
    packed.reduce((sum, { needs }) => sum + needs[resource], 0) / Math.max(1, capacity[resource])
  return (
    Math.max(share('memoryBytes'), share('nanoCpus')) || packed.length / Number.MAX_SAFE_INTEGER
  )
}
