/** Reads the BMCs of the cluster, with the machine that each belongs to. */
import { bmcName } from '../../base/machines/bmc.ts'
import { usableUuid } from '../../base/machines/identity.ts'
import { type BmcOwner, findBmcOwners } from '../../core/power/bmc-owners.ts'
import { admissions, bmcs, machines } from '../../core/records/keyspace.ts'
import type { BmcRecord } from '../../core/records/schemas/power.ts'
import { isApproved } from '../../core/trust/admission.ts'
import { listRecords } from '../cluster-state/follow.ts'
import type { RecordReader } from '../cluster-state/record-access.ts'

export interface Bmc extends Partial<BmcOwner> {
  readonly name: string
  readonly record: BmcRecord
}

/** Reads this node's copy, so it needs no quorum. `added` replaces the BMC with its name, as if it were stored. */
export async function readBmcs(store: RecordReader, added?: BmcRecord): Promise<Bmc[]> {
  const stored = (await listRecords(store, bmcs, 'local')).map(({ value }) => value)
  const all = added === undefined ? stored : [...stored, added]
  const byName = new Map(all.map((record) => [bmcName(record.address), record]))
  if (byName.size === 0) return []
  const records = await listRecords(store, machines, 'local')
  const moved = new Set(records.flatMap(({ value }) => (value.hasLeftBoard ? value.id : [])))
  const claimants = (await listRecords(store, admissions, 'local')).flatMap(({ value }) => {
    // A machine can change what it reports later, but not what it was admitted with.
    const uuid = usableUuid((value.admittedHardware ?? value).uuid)
    if (uuid === undefined) return []
    const id = value.machineId
    return { id, uuid, isAdmitted: isApproved(value), hasLeftBoard: moved.has(id) }
  })
  const owners = findBmcOwners([...byName.values()], claimants)
  return [...byName].map(([name, record]) => ({ name, record, ...owners.get(record) }))
}

export const bmcOf = (all: readonly Bmc[], id: string): Bmc | undefined =>
  all.find(({ machine }) => machine === id)
