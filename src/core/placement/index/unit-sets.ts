/**
 * Sorts units into sets by what a plan has to do with them, so that each step of the plan checks only the relevant
 * units. A unit is *wanted* when it should be on a machine.
 */
import { WaitingUnits } from '../order.ts'
import type { SchedulerUnit } from '../types.ts'

const flags = {
  needingMachine: 1,
  /** Set only together with `needingMachine`: the unit is still on a machine, but cannot stay there. */
  placed: 2,
  globals: 4,
  onSeveralMachines: 8,
  unwanted: 16,
  withMinAvailable: 32,
} as const
const sets = ['globals', 'onSeveralMachines', 'unwanted', 'withMinAvailable'] as const

export class UnitSets {
  /**
   * Wanted units, not global, without a ready machine where they can stay. Units that have ended are not
   * included.
   */
  readonly needingMachine = new WaitingUnits()
  /** Wanted global units. */
  readonly globals = new Set<SchedulerUnit>()
  /** Wanted units, not global, that are on more than one machine. */
  readonly onSeveralMachines = new Set<SchedulerUnit>()
  /** Units that are placed but not wanted. */
  readonly unwanted = new Set<SchedulerUnit>()
  /** Placed units with `MinAvailable=`. */
  readonly withMinAvailable = new Set<SchedulerUnit>()

  /**
   * Puts a unit into the sets that match its current state. `machineCount`: the number of machines that the
   * unit is on. `canStay`: the unit needs no other machine. `previousFlags`: the last result for this unit; 0
   * at first, and after `forget`.
   */
  update(
    unit: SchedulerUnit,
    { machineCount, canStay }: { readonly machineCount: number; readonly canStay: boolean },
    previousFlags: number,
  ): number {
    const { wanted, rules } = unit
    const isGlobal = rules.global
    const needsMachine = wanted && !isGlobal && !canStay
    const newFlags =
      (needsMachine ? flags.needingMachine : 0) |
      (needsMachine && machineCount > 0 ? flags.placed : 0) |
      (wanted && isGlobal ? flags.globals : 0) |
      (wanted && !isGlobal && machineCount > 1 ? flags.onSeveralMachines : 0) |
      (!wanted && machineCount > 0 ? flags.unwanted : 0) |
      (rules.minAvailable > 0 && machineCount > 0 ? flags.withMinAvailable : 0)
    if (newFlags === previousFlags) return newFlags
    if (((newFlags ^ previousFlags) & (flags.needingMachine | flags.placed)) !== 0) {
      if (needsMachine) this.needingMachine.add(unit, machineCount === 0)
      else this.needingMachine.delete(unit)
    }
    for (const set of sets) {
      if (((newFlags ^ previousFlags) & flags[set]) === 0) continue
      if ((newFlags & flags[set]) !== 0) this[set].add(unit)
      else this[set].delete(unit)
    }
    return newFlags
  }

  forget(unit: SchedulerUnit): void {
    this.needingMachine.delete(unit)
    for (const set of sets) this[set].delete(unit)
  }
}
