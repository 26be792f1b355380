/**
 * A placement is *displaced* when its machine may no longer run the unit: the machine does not meet the rules of a new
 * file, has lost a label, does not suit another unit of the group, or has too many replicas (`crowding.ts`).
 * The old container keeps running there, and keeps the reservation of the old
 * file. All rules other than capacity treat the unit as gone from the machine. The unit is placed like a new one.
 * The displaced placement is removed last. See docs/decisions/placement.md.
 */
import type { MachineId, UnitName } from '../../base/ids.ts'
import { isRestrictedLabel } from '../../base/machines/restricted-label.ts'
import type { Displacement, SchedulerMachine, SchedulerPlacement, SchedulerUnit } from './types.ts'

type PlacementRef = Pick<SchedulerPlacement, 'unit' | 'machine'>

/**
 * Whether the machine's labels rule the unit out, and its container may wait there for a replacement. A restricted label
 * withdraws trust, so a unit that names one leaves at once.
 */
export function isDisplacedByLabels(
  { rules }: SchedulerUnit,
  { metadata }: SchedulerMachine,
): boolean {
  const required = Object.entries(rules.metadata)
  const isRuledOut =
    required.some(([key, values]) => !values.some((value) => metadata[key] === value)) ||
    rules.excludedMetadata.some(({ key, value }) => metadata[key] === value)
  return (
    isRuledOut &&
    !required.some(([key]) => isRestrictedLabel(key)) &&
    !rules.excludedMetadata.some(({ key }) => isRestrictedLabel(key))
  )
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

  /** Whether the placement is displaced and not about to be removed. In a paused update, that can last for days. */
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
