/**
 * Finds the units that may still be on a machine according to the store: units with a state record for that machine,
 * and leaving units (their placement was removed, but the machine is still stopping them).
 */
import { type MachineId, type UnitName, unitName } from '../../base/ids.ts'
import { leavingUnits, states } from '../../core/records/keyspace.ts'
import type { UnitStateRecord } from '../../core/records/schemas/unit.ts'
import { listRecords } from '../cluster-state/follow.ts'
import type { StoreAccess } from '../replica/store-access.ts'

/**
 * The last unit states that the previous agent reported. The read is linearizable, because the local replica
 * might not have them yet.
 */
export async function readReportedStates(
  store: StoreAccess,
  machine: MachineId,
): Promise<ReadonlyMap<UnitName, UnitStateRecord>> {
  const found = await listRecords(store, states, 'linearizable', { under: [machine] })
  return new Map(found.map(({ value }) => [unitName(value.unit), value]))
}

export async function readStoredUnitNames(
  store: StoreAccess,
  machine: MachineId,
): Promise<string[]> {
  const reported = await listRecords(store, states, 'local', { under: [machine] })
  const leavingRecords = await listRecords(store, leavingUnits, 'local', { under: [machine] })
  return [...reported, ...leavingRecords].map(({ value }) => value.unit)
}

/**
 * Units whose placements were removed. The agent reports a unit as gone once nothing of the unit is left on
 * the machine. Otherwise a unit that was placed and removed between two reconciliations would never be
 * reported, and the leader would wait for that report.
 */
export class RemovedPlacements {
  readonly #units = new Set<UnitName>()

  add(unit: UnitName): void {
    this.#units.add(unit)
  }

  /**
   * Returns the units that are completely gone from the machine, and forgets them, so that each is reported
   * once. `unitsWithState` contains the units that still have a state to report.
   */
  removeGoneUnits(
    placed: ReadonlyMap<UnitName, unknown>,
    unitsWithState: ReadonlyMap<UnitName, unknown>,
  ): readonly UnitName[] {
    const goneUnits = [...this.#units].filter(
      (unit) => !placed.has(unit) && !unitsWithState.has(unit),
    )
    for (const unit of this.#units) {
      if (placed.has(unit) || !unitsWithState.has(unit)) this.#units.delete(unit)
    }
    return goneUnits
  }
}
