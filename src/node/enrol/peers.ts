/** The addresses at which the cluster can be found: the peer addresses of its Raft members. */
import { machines, members } from '../../core/records/keyspace.ts'
import { peerAddressOf } from '../../core/records/schemas/cluster.ts'
import { listRecords } from '../cluster-state/follow.ts'
import { readLocalRecord, type RecordReader } from '../cluster-state/record-access.ts'
import type { Peer } from './messages.ts'

/** Reads this node's own copy: a slightly stale list is good enough to find the cluster. */
export async function readPeersOf(store: RecordReader): Promise<Peer[]> {
  const found = await listRecords(store, members, 'local')
  return Promise.all(
    found.map(async ({ value: { machineId, address } }) => {
      const machine = await readLocalRecord(store, machines, machineId)
      return { machineId, address: peerAddressOf({ address }, machine?.value) }
    }),
  )
}
