/** Reads the state of the certificates of host names, for the API. */
import {
  type CertificateFacts,
  type CertificateState,
  certificateStateOf,
  hostFactsOf,
} from '../../core/certificates/host-state.ts'
import * as keyspace from '../../core/records/keyspace.ts'
import type { RecordKind } from '../../core/records/record.ts'
import { acmeDirectoryOf, dnsChallengeOf } from '../../core/records/settings.ts'
import type { Clock } from '../../ports/clock.ts'
import { listRecords } from '../cluster-state/follow.ts'
import { type RecordReader, timeSlicedReader } from '../cluster-state/record-access.ts'

interface Context {
  readonly store: RecordReader
  readonly clock: Clock
}

/** Reads this node's copy. */
export async function readCertificateFacts(
  context: Context,
  hosts: readonly string[],
): Promise<CertificateFacts> {
  const store = timeSlicedReader(context)
  const read = async <T>(kind: RecordKind<T, readonly string[]>): Promise<T[]> =>
    (await listRecords(store, kind, 'local')).map(({ value }) => value)
  const [settings] = await read(keyspace.clusterSettings)
  return {
    hosts,
    nowMs: context.clock.wallMs(),
    directory: acmeDirectoryOf(settings),
    dns: dnsChallengeOf(settings),
    certificates: await read(keyspace.certificates),
    orders: await read(keyspace.acmeOrders),
    attempts: await read(keyspace.acmeAttempts),
  }
}

/** The state for each of `hosts`, from this node's copy. */
export async function readCertificateStates(
  context: Context,
  hosts: readonly string[],
): Promise<ReadonlyMap<string, CertificateState>> {
  if (hosts.length === 0) return new Map()
  const facts = await readCertificateFacts(context, hosts)
  return new Map(
    hostFactsOf(facts).map((each) => [each.host, certificateStateOf(each, facts.nowMs)]),
  )
}
