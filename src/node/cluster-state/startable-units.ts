/** The unit files that decide which secrets, credentials, files and images a machine may read. */
import { placements } from '../../core/records/keyspace.ts'
import type { PlacementRecord, UnitRecord } from '../../core/records/schemas/unit.ts'
import { listRecords } from './follow.ts'
import { type RecordReader } from './record-access.ts'
import { readUnit } from './units.ts'

/** A displaced placement grants no access, because the machine may no longer start the unit. */
export const grantsAccess = (placement: PlacementRecord | undefined): boolean =>
  placement !== undefined && placement.displaced === undefined

/** The units that the machine may start, from a linearizable read of its placements. */
export async function* startableUnits(
  store: RecordReader,
  machine: string,
): AsyncGenerator<UnitRecord> {
  const placed = await listRecords(store, placements, 'linearizable', { under: [machine] })
  for (const { value } of placed.filter((each) => grantsAccess(each.value))) {
    const unit = await readUnit(store, value.unit, { machine })
    if (unit !== undefined) yield unit.value
  }
}
