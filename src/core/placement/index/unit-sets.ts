/**
 * Sorts units into sets by what a plan has to do with them, so that each step of the plan checks only the relevant
 * units. A unit is *wanted* when it should be on a machine.
 */
import { type QueuedUnit, type QueueEntry, WaitingUnits } from '../order.ts'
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
const queueFlags = flags.needingMachine | flags.placed
const sets = ['globals', 'onSeveralMachines', 'unwanted', 'withMinAvailable'] as const

/** A unit, with fields that record which sets it is in. The fields save `UnitSets` a lookup on each change. */
export interface UnitSetMember<T> extends QueuedUnit {
  /** The `flags` of the sets that the unit is in; 0 at first. */
  unitSetFlags: number
  /** Defined exactly while the unit is in `needingMachine`. */
  queueEntry: QueueEntry<T> | undefined
}

export class UnitSets<T extends UnitSetMember<T>> {
  /**
   * Wanted non-global units that have no ready machine where they can stay. Units that have ended are not included.
   */
  readonly needingMachine = new WaitingUnits<T>()
  /** Wanted global units. */
  readonly globals = new Set<SchedulerUnit>()
  /** Wanted non-global units that are on more than one machine. */
  readonly onSeveralMachines = new Set<SchedulerUnit>()
  /** Units that are placed but not wanted. */
  readonly unwanted = new Set<SchedulerUnit>()
  /** Placed units with `MinAvailable=`. */
  readonly withMinAvailable = new Set<SchedulerUnit>()

  /**
   * Puts a unit into the sets that match its current state. `machineCount`: the number of machines that the
   * unit is on. `canStay`: the unit needs no other machine.
   */
  update(
    member: T,
    { machineCount, canStay }: { readonly machineCount: number; readonly canStay: boolean },
  ): void {
    const { unit } = member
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
    this.#setFlags(member, newFlags)
  }

  forget(member: T): void {
    this.#setFlags(member, 0)
  }

  #setFlags(member: T, newFlags: number): void {
    const { unit } = member
    const changed = newFlags ^ member.unitSetFlags
    member.unitSetFlags = newFlags
    if ((changed & queueFlags) !== 0) {
      if (member.queueEntry !== undefined) this.needingMachine.delete(member.queueEntry)
      member.queueEntry =
        (newFlags & flags.needingMachine) === 0
          ? undefined
          : this.needingMachine.add(member, (newFlags & flags.placed) === 0)
    }
    if ((changed & ~queueFlags) === 0) return
    for (const set of sets) {
      if ((changed & flags[set]) === 0) continue
      if ((newFlags & flags[set]) !== 0) this[set].add(unit)
      else this[set].delete(unit)
    }
  }
}
