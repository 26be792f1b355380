/**
 * Preemption: when a machine lacks capacity for a unit with a high `Priority=`, finds the units that may be removed to
 * make room. Preemption only frees capacity. It never overrides a placement rule, and it requires a difference in
 * priority of at least `preemptionGap`.
 */
import type { UnitName } from '../../base/ids.ts'
import type { Availability } from './availability.ts'
import { rankingFor } from './ranking.ts'
import type { MachineState } from './scheduler-view.ts'
import type { SchedulerState } from './scheduler-state.ts'
import { isSameTemplate } from './templates.ts'
import { reservesNothing } from '../../base/units/resources.ts'
import { willHaveCapacity, capacityObstacle } from './constraints/capacity.ts'
import { obstacleBesidesCapacity } from './constraints/list.ts'
import type { SchedulerUnit } from './types.ts'

/**
 * A unit is preempted only if its priority is lower by at least this much (as in Nomad), so that units of
 * similar priority do not preempt each other.
 */
export const preemptionGap = 10

export interface Preemption {
  readonly state: MachineState
  /** In the order in which they leave. */
  readonly victims: readonly SchedulerUnit[]
}

/**
 * Finds the preemption among `candidates` whose victims have the lowest priority. On a tie, fewer victims win. Returns
 * undefined if no preemption would help. Returns `waits` if capacity will become free without a preemption, or if units
 * that cannot leave now may leave later. Global units are never preempted, because no other machine could run them. The
 * units of a group are never preempted either, because they cannot move one by one.
 */
export function* preemptionFor(
  unit: SchedulerUnit,
  cluster: SchedulerState,
  available: Availability,
  candidates: readonly MachineState[],
): Generator<undefined, Preemption | 'waits' | undefined> {
  let best: Preemption | undefined
  let mayFreeLater = false
  for (const state of candidates) {
    yield undefined
    if (state.units.has(unit.name)) continue
    if (obstacleBesidesCapacity(unit, state, cluster) !== undefined) continue
    // Units that are already leaving this machine will free enough capacity. The unit waits for that, and no other unit
    // is preempted.
    if (willHaveCapacity(unit, state, cluster)) return 'waits'
    const victims = victimsOn(unit, state, cluster, available)
    if (victims === 'waits') mayFreeLater = true
    if (victims === 'waits' || victims === undefined) continue
    const found = { state, victims }
    if (best === undefined || compare(unit, cluster, found, best) < 0) best = found
  }
  return best ?? (mayFreeLater ? 'waits' : undefined)
}

/**
 * The fewest units of the lowest priority whose removal frees enough capacity. Returns undefined if the unit would not
 * fit even if they were all removed. Returns `waits` if some units that cannot leave now may leave later.
 */
function victimsOn(
  unit: SchedulerUnit,
  state: MachineState,
  cluster: SchedulerState,
  available: Availability,
): SchedulerUnit[] | 'waits' | undefined {
  const fits = (leaving: readonly SchedulerUnit[]): boolean =>
    capacityObstacle(unit, state, cluster, leaving) === undefined
  const peers = peersOf(unit, state)
  const lowerPriority = [...state.units.values()]
    .filter(({ rules, name, needs }) => {
      // Removing this unit would free nothing.
      if (reservesNothing(needs)) return false
      const isPeer = peers.has(name)
      const canLeaveAlone = !rules.global && rules.group === undefined
      return canLeaveAlone && !isPeer && rules.priority <= unit.rules.priority - preemptionGap
    })
    .filter(
      (other) => highestRelatedPriority(other, cluster) <= unit.rules.priority - preemptionGap,
    )
    .toSorted((a, b) => a.rules.priority - b.rules.priority || (a.name < b.name ? -1 : 1))
  const removable = lowerPriority
    .filter((other) => available.canSpare(other))
    .filter((other, at, all) => isFirstOfTemplate(other, all.slice(0, at)))
  const leaving: SchedulerUnit[] = []
  for (const other of removable) {
    if (fits(leaving)) break
    leaving.push(other)
  }
  if (!fits(leaving)) return removable.length < lowerPriority.length ? 'waits' : undefined
  // Spare a victim if the other victims free enough capacity without it.
  for (const other of leaving.toReversed()) {
    const withoutOther = leaving.filter((unitToLeave) => unitToLeave !== other)
    if (fits(withoutOther)) leaving.splice(leaving.indexOf(other), 1)
  }
  return leaving
}

/**
 * The units that `unit` follows on this machine (`MachineOf=`), directly or through other units. If one of
 * them left, `unit` would have to leave too.
 */
function peersOf(unit: SchedulerUnit, state: MachineState): ReadonlySet<string> {
  const peers = new Set<string>(unit.rules.machineOf)
  for (const name of peers) {
    for (const further of state.units.get(name as UnitName)?.rules.machineOf ?? [])
      peers.add(further)
  }
  return peers
}

/**
 * The highest priority among a potential victim, the units that would have to leave with it
 * (`MachineOf=`), and the units that it keeps away (`Replaces=`). After the preemption, all of these may need
 * a machine. If one of them outranked the preempting unit, it would preempt that unit in turn, in an endless
 * loop.
 */
function highestRelatedPriority(unit: SchedulerUnit, cluster: SchedulerState): number {
  let highest = unit.rules.priority
  const names = new Set([unit.name])
  for (const name of names) {
    const other = cluster.unit(name)
    if (other?.wanted === true) highest = Math.max(highest, other.rules.priority)
    for (const next of cluster.colocatedDependents.dependentsOf(name)) names.add(next)
    for (const next of cluster.replacesRelation.victimsOf(name)) names.add(next)
  }
  return highest
}

/** Only one instance of a template with `MinAvailable=` is preempted at a time. */
const isFirstOfTemplate = (
  { name, rules }: SchedulerUnit,
  earlierUnits: readonly SchedulerUnit[],
): boolean =>
  rules.minAvailable === 0 || !earlierUnits.some((other) => isSameTemplate(other.name, name))

function compare(
  unit: SchedulerUnit,
  cluster: SchedulerState,
  a: Preemption,
  b: Preemption,
): number {
  return (
    highestPriority(a) - highestPriority(b) ||
    a.victims.length - b.victims.length ||
    rankingFor(unit, cluster)(a.state, b.state)
  )
}

const highestPriority = ({ victims }: Preemption): number =>
  Math.max(...victims.map(({ rules }) => rules.priority))
