/**
 * Keys that are admitted, but whose machine is in no list. A machine is in that state between `join` and the start of its
 * node. Root on a voter can also leave such a key behind, to come back later.
 */
import { isMachineId } from '../../../base/ids.ts'
import { admissions } from '../../../core/records/keyspace.ts'
import { keySummaries } from '../../../core/records/summaries.ts'
import { isApproved } from '../../../core/trust/admission.ts'
import type { ClusterRecords } from '../../cluster-state/cluster-records.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { readLocalRecord, type RecordReader } from '../../cluster-state/record-access.ts'
import type { UnregisteredMachine } from '../response-schemas.ts'

/** Reads the admissions as a handshake does, which needs only a record's key and a few of its fields. */
export async function listUnregistered(
  store: RecordReader,
  { machines }: Pick<ClusterRecords, 'machines'>,
): Promise<UnregisteredMachine[]> {
  const rows: UnregisteredMachine[] = []
  for (const { key, value } of await listRecords(store, keySummaries, 'local')) {
    const [id] = keySummaries.partsOf(key)
    const isListed = (machines.get(id)?.status ?? 'left') !== 'left'
    if (isListed || !isMachineId(id) || !isApproved(value)) continue
    const { name = id, address = '' } = (await readLocalRecord(store, admissions, id))?.value ?? {}
    rows.push({ id, name, address, keyHash: value.keyHash, mayVote: value.roleCeiling === 'voter' })
  }
  return rows
}
