/**
 * A placement is *displaced* when its machine may no longer run the unit: the machine does not meet the rules of a new
 * file, has lost a label, does not suit another unit of the group, or has too many replicas (`crowding.ts`).
 * The old container keeps running there, and keeps the reservation of the old
 * file. All rules other than capacity treat the unit as gone from the machine. The unit is placed like a new one.
 * The displaced placement is removed last. See docs/decisions/placement.md.
 */
import type { MachineId, UnitName } from '../../base/ids.ts'
import {
  type LabelRequirement,
  restrictedRequirementsOf,
  unmeetableRequirement,
} from '../../base/machines/restricted-label.ts'
import type { Displacement, SchedulerPlacement, SchedulerUnit } from './types.ts'

type PlacementRef = Pick<SchedulerPlacement, 'unit' | 'machine'>

/** The size of a placement's `restrictedLabels`, as JSON. A plan writes hundreds of placements in one transaction. */
const restrictedLabelsCharactersMax = 1024

/**
 * What a placement records of its file's rules. A restricted label withdraws trust, so no container waits on a machine
 * that breaks these, whatever a newer file says.
 */
export function restrictedLabelsOf(rules: SchedulerUnit['rules']): LabelRequirement[] {
  const requirements = restrictedRequirementsOf(rules)
  const isTooLong = JSON.stringify(requirements).length > restrictedLabelsCharactersMax
  return isTooLong ? [unmeetableRequirement] : requirements
}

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

  stagesOf({ name }: SchedulerUnit): Displacement[] {
    return [...(this.#byUnit.get(name)?.values() ?? [])]
  }

  has({ unit, machine }: PlacementRef): boolean {
    return this.#byUnit.get(unit)?.has(machine) === true
  }

  /** Whether the unit must not get a new machine yet. */
  isJustDisplaced({ name }: SchedulerUnit): boolean {
    const stages = this.isEmpty ? undefined : this.#byUnit.get(name)
    return stages?.values().every((stage) => stage === 'begun') === true
  }

  /** Whether the placement is displaced and not about to be removed. Without a replacement, that can last for days. */
  keepsRunning({ unit, machine }: PlacementRef): boolean {
    const stage = this.#byUnit.get(unit)?.get(machine)
    return stage === 'begun' || stage === 'replacing' || stage === 'unchanged'
  }

  *[Symbol.iterator](): Generator<PlacementRef & { readonly displaced: Displacement }> {
    for (const [unit, stages] of this.#byUnit) {
      for (const [machine, displaced] of stages) yield { unit, machine, displaced }
    }
  }
}
