/**
 * Finds the best machine for a unit without checking every machine. Machines that tie on the unit's first ranking
 * criterion form a group (unrelated to `Group=`). The groups are searched from best to worst, until a machine accepts
 * the unit. The result is the same as if all machines were tried in the order of `rankingFor`.
 */
import { matchesMachineId, isMachineId, type MachineId } from '../../base/ids.ts'
import type { Capacity } from '../../base/units/resources.ts'
import { isTiedByVolume } from './constraints/drain.ts'
import { choosesHome, drainingMachinesFor } from './constraints/group.ts'
import { isUnsuitable, obstacleForWholeGroup } from './constraints/list.ts'
import { BitSet } from './index/bit-set.ts'
import { rankingFor, acceptsFirstFit } from './ranking.ts'
import type { MachineState } from './scheduler-view.ts'
import type { SchedulerState } from './scheduler-state.ts'
import type { SchedulerUnit } from './types.ts'

/**
 * A unit with `MachineOf=` is tried only on the machines of its peer (the unit that `MachineOf=` names),
 * unless the peer is on more machines than this.
 */
const peerMachinesMax = 64

type Accept = (state: MachineState) => boolean
/** Splits a set of machines into groups, the best first. */
type Grouping = (among: BitSet) => Iterable<BitSet>

/** The best ready machine for which `accept` returns true. `accept` must not change anything. */
export function bestMachineFor(
  unit: SchedulerUnit,
  cluster: SchedulerState,
  accept: Accept,
): MachineState | undefined {
  const requested = requestedMachines(unit, cluster) ?? volumeMachinesFor(unit, cluster)
  if (requested !== undefined) {
    const ranked = requested.length > 1 ? requested.toSorted(rankingFor(unit, cluster)) : requested
    return ranked.find(accept)
  }
  const { machineTable } = cluster
  const eligible = machineTable.metadataIndex.eligible(unit.rules)
  if (acceptsFirstFit(unit) && machineTable.lastResortMachines === undefined)
    return machineTable.first(eligible, accept)
  const chooseIn = (among: BitSet): MachineState | undefined =>
    unit.rules.strategy === 'pack'
      ? fullestMachine(unit, cluster, among, accept)
      : machineTable.first(among, accept)
  return searchGroups(groupingsOf(unit, cluster), eligible ?? machineTable.all, chooseIn)
}

/**
 * For a unit with `MachineID=`, `MachineOf=` or `Group=`: the ready machines that this key allows. All other
 * machines refuse the unit, because of that key or their metadata. Undefined if all machines must be searched.
 */
export function requestedMachines(
  unit: SchedulerUnit,
  cluster: SchedulerState,
): MachineState[] | undefined {
  const { machineId, machineOf } = unit.rules
  const [peer] = machineOf
  if (machineId === undefined && peer === undefined) return homesOfGroup(unit, cluster)
  const machineIds = peer === undefined ? noMachines : cluster.machinesOf(peer)
  if (machineId === undefined && machineIds.size > peerMachinesMax) return undefined
  const ids = machineId === undefined ? machineIds : idsOf(machineId, cluster)
  return readyAmong(ids, cluster)
}

function readyAmong(ids: Iterable<MachineId>, { machines }: SchedulerState): MachineState[] {
  const states: MachineState[] = []
  for (const id of ids) {
    const state = machines.get(id)
    if (state?.machine.status === 'ready') states.push(state)
  }
  return states
}

/**
 * The machines that the unit's `Group=` is on. Undefined if the unit has no group, or if the group has no machine yet
 * and this unit can choose one.
 */
function homesOfGroup(unit: SchedulerUnit, cluster: SchedulerState): MachineState[] | undefined {
  const { group } = unit.rules
  if (group === undefined) return undefined
  const homes = cluster.groups.homesOf(group)
  if (homes.length === 0)
    return unit.endedOnMachine === undefined ? undefined : drainingMachinesFor(unit, group, cluster)
  return homes.flatMap((id) => cluster.machines.get(id) ?? [])
}

/**
 * A group must move if one of its waiting units has a volume on another machine. Returns that machine, or undefined
 * if no machine with the volume may run the whole group.
 */
export function newHomeAtVolume(group: string, cluster: SchedulerState): MachineId | undefined {
  const homes = cluster.groups.homesOf(group)
  for (const unit of cluster.groups.membersOf(group)) {
    if (!cluster.needsMachine(unit)) continue
    const holders = volumeMachinesFor(unit, cluster) ?? []
    if (holders.some(({ machine }) => homes.includes(machine.id))) continue
    const found = holders
      .toSorted(rankingFor(unit, cluster))
      .find(
        (state) =>
          (!state.units.has(unit.name) || isTiedByVolume(unit, state.machine, cluster)) &&
          obstacleForWholeGroup(unit, state, cluster) === undefined,
      )
    if (found !== undefined) return found.machine.id
  }
  return undefined
}

/** Whether a waiting unit can run only if its whole group moves. */
export function needsNewHome(unit: SchedulerUnit, cluster: SchedulerState): boolean {
  if (unit.rules.group === undefined || !choosesHome(unit)) return false
  const homes = cluster.groups.homesOf(unit.rules.group)
  return homes.length > 0 && homes.every((id) => isUnsuitable(unit, id, cluster))
}

/** The best machine that may run the unit with all of its group, wherever the group is now. */
export const bestHomeFor = (unit: SchedulerUnit, cluster: SchedulerState): MachineId | undefined =>
  bestMachineFor(
    { ...unit, rules: { ...unit.rules, group: undefined } },
    cluster,
    (state) =>
      !state.units.has(unit.name) && obstacleForWholeGroup(unit, state, cluster) === undefined,
  )?.machine.id

/** For a full id: that machine, even if it does not exist. For a short id: all machines that it matches. */
function idsOf(requested: string, { machines }: SchedulerState): Iterable<MachineId> {
  return isMachineId(requested)
    ? [requested]
    : machines.keys().filter((id) => matchesMachineId(requested, id))
}

/** For a unit with a volume that exists already: the ready machines that have the volume. */
function volumeMachinesFor(
  { needs, rules }: SchedulerUnit,
  cluster: SchedulerState,
): MachineState[] | undefined {
  if (rules.global) return undefined
  for (const volume of needs.volumes ?? []) {
    const holders = cluster.volumes.holdersOf(volume)
    if (holders.size === 0) continue
    return readyAmong(holders.keys(), cluster)
  }
  return undefined
}

const noMachines: ReadonlySet<MachineId> = new Set()

function searchGroups(
  [grouping, ...finer]: readonly Grouping[],
  among: BitSet,
  chooseIn: (among: BitSet) => MachineState | undefined,
): MachineState | undefined {
  if (grouping === undefined) return chooseIn(among)
  for (const group of grouping(among)) {
    const found = group.isEmpty ? undefined : searchGroups(finer, group, chooseIn)
    if (found !== undefined) return found
  }
  return undefined
}

function groupingsOf(unit: SchedulerUnit, cluster: SchedulerState): Grouping[] {
  const { rules, crashes } = unit
  const { metadataIndex } = cluster.machineTable
  const groupings: Grouping[] = []
  if (crashes !== undefined && crashes.failedOn.size > 0) {
    groupings.push((among) => byFailures(cluster, crashes.failedOn, among))
  }
  // Machines with a condition such as `DiskPressure` are chosen only when no other machine may run the unit.
  const { lastResortMachines } = cluster.machineTable
  if (lastResortMachines !== undefined) {
    groupings.push((among) => [among.without(lastResortMachines), among.and(lastResortMachines)])
  }
  for (const label of rules.spread) {
    groupings.push((among) => byInstanceCount(unit, cluster, label, among))
  }
  if (rules.prefer.length > 0) {
    groupings.push((among) =>
      metadataIndex
        .groupsByPreference(rules.prefer)
        .values()
        .map((group) => group.and(among)),
    )
  }
  return groupings
}

function* byFailures(
  cluster: SchedulerState,
  failedOn: ReadonlyMap<MachineId, number>,
  among: BitSet,
): Generator<BitSet> {
  const withoutFailures = among.copy()
  const groups = new Map<number, BitSet>()
  for (const [id, failures] of failedOn) {
    const state = cluster.machines.get(id)
    const position = state === undefined ? -1 : cluster.machineTable.positionOf(state)
    if (position < 0 || failures === 0 || !among.has(position)) continue
    withoutFailures.delete(position)
    const group = groups.get(failures) ?? BitSet.empty(cluster.machineTable.size)
    group.add(position)
    groups.set(failures, group)
  }
  yield withoutFailures
  for (const [, group] of [...groups].toSorted(([a], [b]) => a - b)) yield group
}

function* byInstanceCount(
  unit: SchedulerUnit,
  cluster: SchedulerState,
  label: string,
  among: BitSet,
): Generator<BitSet> {
  const counts = cluster.instanceCounts(unit.name, label)
  const machinesByValue = cluster.machineTable.metadataIndex.valuesOf(label)
  // Most units find a machine in the first group, so the others are made only on demand.
  const withoutInstances = among.copy()
  for (const value of counts.keys()) withoutInstances.deleteAll(machinesByValue.get(value) ?? [])
  yield withoutInstances
  for (const count of [...new Set(counts.values())].toSorted((a, b) => a - b)) {
    const group = BitSet.empty(cluster.machineTable.size)
    for (const [value, each] of counts) {
      if (each === count) group.addAll(machinesByValue.get(value) ?? [])
    }
    yield group.and(among)
  }
}

/**
 * The machine with the highest share of its capacity reserved. In a tie, the machine with the most units wins.
 * Machines without enough capacity are skipped before `accept` is called.
 */
function fullestMachine(
  unit: SchedulerUnit,
  cluster: SchedulerState,
  among: BitSet,
  accept: Accept,
): MachineState | undefined {
  const { machineTable } = cluster
  const requested = requestedCapacity(unit, cluster)
  let best: MachineState | undefined
  machineTable.fullness.visitFullest(among, requested, (position, isFuller) => {
    const state = machineTable.at(position)
    if (!isFuller && best !== undefined && state.units.size <= best.units.size) return false
    if (!accept(state)) return false
    best = state
    return true
  })
  return best
}

/**
 * The free capacity that a machine must have. There is no minimum if the unit may take over capacity of a
 * unit that it replaces, or of its own earlier copy.
 */
function requestedCapacity(
  { name, needs, rules }: SchedulerUnit,
  cluster: SchedulerState,
): Capacity {
  const mayTakeOver = rules.replaces.length > 0 || cluster.leavingUnits.has(name)
  const minimum = (amount: number): number => (mayTakeOver || amount === 0 ? -Infinity : amount)
  return { memoryBytes: minimum(needs.memoryBytes), nanoCpus: minimum(needs.nanoCpus) }
}

/**
 * Returns the lost machine from which the unit must move. While a unit moves, it may be placed on two
 * machines, and both may be lost. In that case, prefers the machine that the unit is not already moving away
 * from, and breaks ties by the lowest id.
 */
export function lostMachineOf(
  { name }: SchedulerUnit,
  cluster: SchedulerState,
): MachineId | undefined {
  const machineIds = cluster.machinesOf(name)
  if (machineIds.size === 0) return undefined
  let first: MachineId | undefined
  const isBefore = (id: MachineId, other: MachineId): boolean => {
    const isMoving = cluster.movingPlacements.has(name, id)
    return isMoving === cluster.movingPlacements.has(name, other) ? id < other : !isMoving
  }
  for (const id of machineIds) {
    const isLost = cluster.machines.get(id)?.machine.status === 'lost'
    if (isLost && (first === undefined || isBefore(id, first))) first = id
  }
  return first
}
