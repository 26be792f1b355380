/**
 * Ranks the machines that may run a unit. The criteria, in this order:
 * - the fewest recent failures of the unit
 * - no shortage of memory or disk
 * - the fewest instances of its template (`Spread=`)
 * - the highest sum of preference weights (`Prefer=`)
 * - the emptiest machine or, with `Strategy=pack`, the fullest
 * - the machine id that sorts first
 */
import type { SchedulerView, MachineState } from './scheduler-view.ts'
import type { SchedulerMachine, SchedulerUnit } from './types.ts'
import {
  eachMachine,
  type PlacementRules,
  spreadValueOf,
} from '../../base/units/placement-rules.ts'

/**
 * Whether the first machine that fits can be taken: neither the unit's rules nor its failures affect the ranking. If
 * machine conditions do not affect the ranking either, machines are ranked only by their number of units. `LoadOrder`
 * has the machines in that order, so the first machine that may run the unit is the best.
 */
export const acceptsFirstFit = ({ rules, crashes }: SchedulerUnit): boolean =>
  rules.spread.length === 0 &&
  rules.prefer.length === 0 &&
  rules.strategy === 'spread' &&
  crashes === undefined

/** Negative when `a` is the better machine. */
type Comparison = (a: MachineState, b: MachineState) => number

/** Returns zero only for the same machine. Valid until `cluster` changes. */
export function rankingFor(unit: SchedulerUnit, cluster: SchedulerView): Comparison {
  const compareScore = scoreComparisonFor(unit, cluster)
  return (a, b) =>
    compareScore(a, b) || (a.machine.id < b.machine.id ? -1 : a.machine.id > b.machine.id ? 1 : 0)
}

/** A template may have thousands of instances, so they are counted once and not for each machine. */
export const spreadCountsOf = ({ name, rules }: SchedulerUnit, cluster: SchedulerView) =>
  rules.spread.map((label) => ({ label, counts: cluster.instanceCounts(name, label) }))

/** Like `rankingFor`, but returns zero for machines that are equally good. */
export function scoreComparisonFor(unit: SchedulerUnit, cluster: SchedulerView): Comparison {
  const { prefer, strategy } = unit.rules
  const countsByLabel = spreadCountsOf(unit, cluster)
  return (a, b) => {
    const failures = failuresOn(unit, a) - failuresOn(unit, b)
    if (failures !== 0) return failures
    const conditionOrder = compareConditions(a.machine, b.machine)
    if (conditionOrder !== 0) return conditionOrder
    for (const { label, counts } of countsByLabel) {
      const unitsWithSameLabel = ({ machine }: MachineState): number =>
        counts.get(spreadValueOf(machine, label)) ?? 0
      const difference = unitsWithSameLabel(a) - unitsWithSameLabel(b)
      if (difference !== 0) return difference
    }
    const preference = preferenceWeight(prefer, b.machine) - preferenceWeight(prefer, a.machine)
    if (preference !== 0) return preference
    if (strategy === 'pack') {
      const shareDifference = reservedShareOf(b) - reservedShareOf(a)
      if (shareDifference !== 0) return shareDifference
      return b.units.size - a.units.size
    }
    return a.units.size - b.units.size
  }
}

/** The sum of the weights of the preferences that the machine meets. */
export const preferenceWeight = (
  prefer: PlacementRules['prefer'],
  { metadata }: SchedulerMachine,
): number =>
  prefer.reduce((sum, { key, value, weight }) => sum + (metadata[key] === value ? weight : 0), 0)

const failuresOn = ({ crashes }: SchedulerUnit, { machine }: MachineState): number =>
  crashes?.failedOn.get(machine.id) ?? 0

/** The reserved share of the machine's scarcest resource. */
export function reservedShareOf({ machine: { capacity }, reserved }: MachineState): number {
  const share = (used: number, total: number): number => (total === 0 ? 0 : used / total)
  return Math.max(
    share(reserved.memoryBytes, capacity.memoryBytes),
    share(reserved.nanoCpus, capacity.nanoCpus),
  )
}

const countText = (count: number, noun: string): string =>
  `${count} ${noun}${count === 1 ? '' : 's'}`

/** Describes the machine's ranking for the unit in one line. */
export function describeRanking(
  unit: SchedulerUnit,
  countsByLabel: ReturnType<typeof spreadCountsOf>,
  state: MachineState,
): string {
  const spread = countsByLabel.map(({ label: key, counts }) => {
    const value = state.machine.metadata[key]
    const withLabel = value === undefined ? `without ${key}` : `with ${key}=${value}`
    const where = key === eachMachine ? 'here' : withLabel
    return `${countText(counts.get(spreadValueOf(state.machine, key)) ?? 0, 'instance')} of its template ${where}`
  })
  const weight = preferenceWeight(unit.rules.prefer, state.machine)
  const reservedShare =
    unit.rules.strategy === 'pack' ? [`${Math.round(reservedShareOf(state) * 100)} % reserved`] : []
  const failures = failuresOn(unit, state)
  return [
    ...(failures === 0
      ? []
      : [`it failed here ${failures === 1 ? 'once' : `${failures} times`} recently`]),
    ...lastResortConditionsOf(state.machine),
    ...spread,
    ...(unit.rules.prefer.length === 0
      ? []
      : [`the matching preferences have a weight of ${weight}`]),
    ...reservedShare,
    countText(state.units.size, 'unit'),
  ].join(', ')
}

/**
 * Negative when `a` is the better machine. A machine with a condition such as `DiskPressure` is the last
 * choice. Such a machine still accepts a unit that no other machine may run, so the unit does not have to
 * wait until an operator has solved the problem.
 */
export const compareConditions = (a: SchedulerMachine, b: SchedulerMachine): number =>
  Number(a.lastResortConditions !== undefined) - Number(b.lastResortConditions !== undefined)

/** The conditions that make the machine the last resort, such as `DiskPressure`. */
export const lastResortConditionsOf = ({
  lastResortConditions = [],
}: SchedulerMachine): readonly string[] => lastResortConditions
