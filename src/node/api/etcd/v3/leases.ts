/** The service `Lease`. An etcd lease is an ordinary lease of the store, with a decimal number as its id. */
import { fromLatin1, toHex } from '../../../../base/encoding/bytes.ts'
import { isJangadaError } from '../../../../base/errors.ts'
import { type LeaseListing, maxLeaseTtlMs } from '../../../../core/store/types.ts'
import { sleep } from '../../../../ports/clock.ts'
import type { LeaseQuery, LeaseTimeToLive } from '../../../replica/store-access.ts'
import { type Call, currentHeader, type StreamCall } from './call.ts'
import { etcdError, invalidError } from './errors.ts'
import { leaseNumberOf } from './keys.ts'
import type * as messages from './messages.ts'
import type { Decoded, Init } from './schema.ts'

type LeaseRequest = Decoded<typeof messages.LeaseStatus>
type LeaseResponse = Init<Decoded<typeof messages.LeaseResponse>>

/** A shorter TTL is raised to this minimum. etcd has the same minimum with its default timeouts. */
const ttlSecondsMin = 2n
/**
 * Only the leader knows a lease's remaining time. Without a leader, a request waits this long for an election.
 */
const leaderWaitMs = 3000
const retryMs = 50

export async function leaseGrant(
  call: Call,
  request: Decoded<typeof messages.LeaseGrantRequest>,
): Promise<LeaseResponse> {
  const { store, entropy } = call.node.context
  const TTL = request.TTL < ttlSecondsMin ? ttlSecondsMin : request.TTL
  const ttlMs = Number(TTL) * 1000
  if (ttlMs > maxLeaseTtlMs) throw etcdError('ttlTooLarge')
  // A new id has 53 bits, because some clients keep it in a double.
  const newId = (): bigint => (BigInt(`0x${toHex(entropy.bytes(7))}`) >> 4n) | (1n << 52n)
  const ID = request.ID === 0n ? newId() : request.ID
  await store.leaseGrant(ttlMs, String(ID))
  return { header: await currentHeader(call), ID, TTL }
}

export async function leaseRevoke(
  { node, client }: Call,
  { ID }: LeaseRequest,
): Promise<Init<Decoded<typeof messages.HeaderResponse>>> {
  await node.context.store.leaseRevoke(String(ID))
  // Read linearizably, so that the header's revision and the next local read include the deletion of the lease's keys.
  const at = await node.revision('linearizable').catch(() => node.revision('local'))
  return { header: node.header(client, at) }
}

/** An unknown lease is not an error: its TTL is 0. */
export async function leaseKeepAlive(
  call: StreamCall<LeaseResponse>,
  requests: AsyncIterable<LeaseRequest>,
): Promise<void> {
  for await (const { ID } of requests) {
    const lease = await askLeader(call, { id: String(ID), renew: true, withKeys: false })
    await call.send({ header: await currentHeader(call), ID, TTL: toSeconds(lease?.ttlMs ?? 0) })
  }
}

/** An unknown lease is not an error: its TTL is -1. */
export async function leaseTimeToLive(
  call: Call,
  { ID, keys }: Decoded<typeof messages.LeaseTimeToLiveRequest>,
): Promise<Init<Decoded<typeof messages.LeaseTimeToLiveResponse>>> {
  const lease = await askLeader(call, { id: String(ID), renew: false, withKeys: keys })
  const header = await currentHeader(call)
  if (lease === undefined) return { header, ID, TTL: -1n }
  if (lease.more) throw invalidError('the lease has too many keys to list; ask without its keys')
  const grantedTTL = toSeconds(lease.ttlMs)
  return { header, ID, TTL: toSeconds(lease.leftMs), grantedTTL, keys: lease.keys.map(fromLatin1) }
}

export async function leaseLeases(
  call: Call,
): Promise<Init<Decoded<typeof messages.LeaseLeasesResponse>>> {
  const leases: LeaseRequest[] = []
  for (let after: string | undefined = ''; after !== undefined;) {
    const page: LeaseListing = await call.node.context.store.leaseList(after)
    leases.push(...page.leases.flatMap(({ id }) => leaseNumberOf(id) ?? []).map((ID) => ({ ID })))
    after = page.more ? page.leases.at(-1)?.id : undefined
  }
  return { header: await currentHeader(call), leases }
}

const toSeconds = (ms: number): bigint => BigInt(Math.floor(ms / 1000))

const transientCodes: ReadonlySet<string> = new Set([
  'JGD_NO_QUORUM',
  'JGD_NOT_LEADER',
  'JGD_UNREACHABLE',
  'JGD_OUTCOME_UNKNOWN',
  'JGD_SHUTTING_DOWN',
])

/** Repeats the query during a leader change, so that a client does not conclude that its lease is lost. */
async function askLeader(
  { node }: Pick<Call, 'node'>,
  query: LeaseQuery,
): Promise<LeaseTimeToLive | undefined> {
  const { store, clock } = node.context
  const deadlineMs = clock.monotonicMs() + leaderWaitMs
  for (;;) {
    try {
      return await store.leaseTimeToLive(query)
    } catch (error) {
      const isTransient = isJangadaError(error) && transientCodes.has(error.code)
      if (!isTransient || clock.monotonicMs() >= deadlineMs) throw error
      await sleep(clock, retryMs)
    }
  }
}
