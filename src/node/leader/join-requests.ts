/**
 * Limits the number of records that join requests create. Any host on a boot link can get nonces for invented
 * machines, and each request writes a pending admission and a used nonce.
 *
 * The leader deletes the oldest records. It does not refuse new requests, because a flood would then lock out real
 * machines. A real machine repeats its request every few seconds, which writes its admission record again.
 */
import { admissions, nonces } from '../../core/records/keyspace.ts'
import type { Stored } from '../../core/records/record.ts'
import type { AdmissionRecord, NonceRecord } from '../../core/records/schemas/trust.ts'
import type { KeyValue } from '../../core/store/types.ts'
import { reportAction } from '../cluster-state/events.ts'
import { listRecords } from '../cluster-state/follow.ts'
import { unchanged } from '../cluster-state/record-access.ts'
import type { ControllerContext, LeaderTerm } from './context.ts'
import { timeSlicedReader } from '../cluster-state/record-access.ts'

/** Enough for a row of racks that is switched on at once. */
const pendingAdmissionsMax = 1024
/** A nonce that may still be valid keeps its record even beyond this limit, so that it cannot be redeemed twice. */
const usedNoncesMax = 16_384
const deletionsInFlightMax = 64

type Written = Pick<KeyValue, 'key' | 'modRevision'>

/** Resolves with the keys of the used nonces that waiting machines still need. The caller must not delete them. */
export async function limitJoinRequests(
  context: ControllerContext,
  leaderTerm: LeaderTerm,
  hasNonceExpired: (key: string) => boolean,
): Promise<ReadonlySet<string>> {
  const reader = timeSlicedReader(context)
  const pending = (await listRecords(reader, admissions, 'local')).filter(
    ({ value }) => value.state === 'pending',
  )
  const used = await listRecords(reader, nonces, 'local')
  const needed = noncesOfWaitingMachines(pending, used)
  const otherNonces = used.filter(({ key }) => !needed.has(key))
  const oldNonces = allButNewest(otherNonces, usedNoncesMax).filter(({ key }) =>
    hasNonceExpired(key),
  )
  await deleteUnchanged(context, leaderTerm, oldNonces)
  const oldRequests = allButNewest(pending, pendingAdmissionsMax)
  const count = await deleteUnchanged(context, leaderTerm, oldRequests)
  if (count === 0) return needed
  const message =
    `more than ${pendingAdmissionsMax} machines wait for admission, so the ${count} oldest requests were deleted. ` +
    'Machines that still wait ask again. Next: check which hosts are on the boot links: jangada machines --pending'
  await reportAction(context, { kind: 'machine.requests-deleted', severity: 'warning', message })
  return needed
}

/**
 * The last nonce that each waiting machine has redeemed with its key. If the machine's admission record is deleted,
 * only the nonce's record lets it ask again with an expired nonce (`core/trust/redemption.ts`).
 */
function noncesOfWaitingMachines(
  pending: readonly Stored<AdmissionRecord>[],
  used: readonly Stored<NonceRecord>[],
): ReadonlySet<string> {
  const keyHashes = new Map(pending.map(({ value }) => [value.machineId, value.keyHash]))
  const own = used.filter(({ value }) => keyHashes.get(value.machineId) === value.keyHash)
  return new Set(new Map(oldestFirst(own).map(({ key, value }) => [value.machineId, key])).values())
}

/** Orders by revision, which no wrong clock can change. */
const oldestFirst = <T extends Written>(records: readonly T[]): readonly T[] =>
  records.toSorted((a, b) => a.modRevision - b.modRevision)

const allButNewest = (records: readonly Written[], count: number): readonly Written[] =>
  records.length <= count ? [] : oldestFirst(records).slice(0, -count)

/**
 * Resolves with the number of deletions. Each deletion has its own transaction. So if one record has changed
 * meanwhile, for example by an approval, the others are still deleted.
 */
async function deleteUnchanged(
  { store }: ControllerContext,
  { term }: LeaderTerm,
  records: readonly Written[],
): Promise<number> {
  let count = 0
  for (let at = 0; at < records.length; at += deletionsInFlightMax) {
    const results = await Promise.all(
      records.slice(at, at + deletionsInFlightMax).map((record) =>
        store.transact({
          compare: [unchanged(record.key, record)],
          then: [{ kind: 'delete', key: record.key }],
          otherwise: [],
          term,
        }),
      ),
    )
    count += results.filter(({ succeeded }) => succeeded).length
  }
  return count
}
