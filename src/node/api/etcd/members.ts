/** Describes the cluster as the members of an etcd cluster. */
import { machines, members } from '../../../core/records/keyspace.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { readLocalRecord } from '../../cluster-state/record-access.ts'
import type { EtcdClient, EtcdContext } from './exchange.ts'

/**
 * The release of etcd whose behaviour the APIs follow. Clients parse the version, so it has no suffix that identifies
 * Jangada. Clients also infer known bugs from it: kube-apiserver relies on the progress reports of watches only since
 * 3.4.31, in which a report follows all earlier events, and also comes for a watch without events.
 */
export const etcdVersion = { etcdserver: '3.4.31', etcdcluster: '3.4.0' } as const

export interface EtcdMember {
  readonly id: bigint
  readonly name: string
  /** Always empty, because Jangada's peer port does not speak etcd's peer protocol. */
  readonly peerUrls: readonly string[]
  readonly clientUrls: readonly string[]
  readonly isLearner: boolean
}

/**
 * Folds the id of a cluster or a machine into 64 bits. Both halves are used, because all ids derived from MAC
 * addresses have the same first half.
 */
export const etcdId = (id: string): bigint =>
  BigInt(`0x${id.slice(0, 16)}`) ^ BigInt(`0x${id.slice(16)}`)

/**
 * Clients replace their endpoints with the URLs in this list, so the list contains only URLs that the client can reach.
 * The node that the client has connected to comes first. With `etcd=tls`, the machines of the other members follow.
 * Needs no quorum.
 */
export async function listMembers(
  { store }: Pick<EtcdContext, 'store'>,
  client: EtcdClient,
): Promise<readonly EtcdMember[]> {
  const records = client.mode === 'tls' ? await listRecords(store, members, 'local') : []
  const ids = new Set([client.machineId, ...records.map(({ value }) => value.machineId)])
  const port = client.url.slice(client.url.lastIndexOf(':') + 1)
  const listed: EtcdMember[] = []
  for (const id of ids) {
    const machine = (await readLocalRecord(store, machines, id))?.value
    const url =
      id === client.machineId ? client.url : machine && `https://${machine.address}:${port}`
    if (url === undefined) continue
    const name = machine?.name ?? id
    // Report no member as a learner. Clients avoid learners, because etcd learners refuse most requests, but every
    // Jangada node answers all requests.
    listed.push({ id: etcdId(id), name, peerUrls: [], clientUrls: [url], isLearner: false })
  }
  return listed
}
