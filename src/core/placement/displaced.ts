/**
 * A placement is *displaced* when a rolling update moves its unit: the machine does not meet the rules of the new file,
 * or has too many replicas (`crowding.ts`). The old container keeps running there, and keeps the reservation of the old
 * file. All rules other than capacity treat the unit as gone from the machine. The unit is placed like a new one.
 * The displaced placement is removed last. See docs/decisions/placement.md.
 */
import type { MachineId, UnitName } from '../../base/ids.ts'
import type { Displacement, SchedulerPlacement, SchedulerUnit } from './types.ts'

type PlacementRef = Pick<SchedulerPlacement, 'unit' | 'machine'>

export class DisplacedPlacements {
  /** Invariant: no inner map is empty. */
  readonly #byUnit = new Map<UnitName, Map<MachineId, Displacement>>()

  get isEmpty(): boolean {
    return this.#byUnit.size === 0
  }

  set({ unit, machine }: PlacementRef, stage: Displacement): void {
    const stages = this.#byUnit.get(unit) ?? new Map<MachineId, Displacement>()
    this.#byUnit.set(unit, stages.set(machine, stage))
  }

  delete({ unit, machine }: PlacementRef): void {
    const stages = this.#byUnit.get(unit)
    if (stages?.delete(machine) === true && stages.size === 0) this.#byUnit.delete(unit)
  }

  /** Whether the unit must not get a new machine yet. */
  isJustDisplaced({ name }: SchedulerUnit): boolean {
    const stages = this.isEmpty ? undefined : this.#byUnit.get(name)
    return stages?.values().every((stage) => stage === 'begun') === true
  }

  /** Whether the placement is displaced and not about to be removed. In a paused update, that can last for days. */
  keepsRunning({ unit, machine }: PlacementRef): boolean {
    const stage = this.#byUnit.get(unit)?.get(machine)
    return stage === 'begun' || stage === 'replacing'
  }

  *[Symbol.iterator](): Generator<PlacementRef & { readonly displaced: Displacement }> {
    for (const [unit, stages] of this.#byUnit) {
      for (const [machine, displaced] of stages) yield { unit, machine, displaced }
    }
  }
}
