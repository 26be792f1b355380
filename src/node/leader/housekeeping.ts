/**
 * Keeps the store small: deletes old events, old records of used boot nonces, expired tokens, crash records that no longer have an
 * effect, old revisions of units, old removed machines, unused secrets of projects, the contents of removed etcd v2 directories, and
 * old history. It also revokes the keys of machines whose removal was interrupted, and limits the number of machines that
 * wait for admission.
 */
import { type Revision, revision } from '../../base/ids.ts'
import {
  admissions,
  crashes,
  events,
  machines,
  nonces,
  projects,
  secrets,
  tokens,
  units,
} from '../../core/records/keyspace.ts'
import type { Stored } from '../../core/records/record.ts'
import { rangesToDelete } from '../../core/records/latest.ts'
import { isObsolete } from '../../core/placement/constraints/crash-loop.ts'
import { type Operation } from '../../core/store/types.ts'
import { hasObsoleteKeyRequest } from '../../core/trust/admission.ts'
import { sweepDirectories } from '../cluster-state/etcd-v2-sweep.ts'
import { listRecords } from '../cluster-state/follow.ts'
import { findForgettable, findUnrevoked, revocationOf } from '../cluster-state/left-machines.ts'
import { readLocalRecord, unchanged } from '../cluster-state/record-access.ts'
import {
  findUnusedSecrets,
  secretsOfRevisions,
  withDeletions,
} from '../workloads/projects/secrets.ts'
import type { ControllerContext, LeaderTerm } from './context.ts'
import { periodic } from './runner.ts'
import { limitJoinRequests } from './join-requests.ts'
import { timeSlicedReader } from '../cluster-state/record-access.ts'

const roundEveryMs = 60_000
/**
 * The maximum number of events. Beyond it the oldest events are deleted, in the order in which they were
 * written. They are not deleted by date: a leader whose clock is a year ahead would delete all of them.
 */
export const eventsMax = 10_000
/** The maximum number of events about refused requests, which are counted separately. */
export const refusalEventsMax = 1000
/**
 * The number of rounds for which old revisions are kept before they are compacted, so that a watcher that was
 * disconnected for a while can still catch up.
 */
const historyRounds = 10
/**
 * How long a redeemed nonce is kept, on this leader's monotonic clock, from when the leader first saw the
 * nonce. A new leader restarts this period.
 */
const noncesKeptMs = 24 * 3_600_000
/** A redeemed nonce counts as expired after this time, measured like `noncesKeptMs`. Nonces are valid for 10 min. */
const nonceExpiredMs = 30 * 60_000
/** For this long, the holder of an expired token is told that it has expired, and not that it is unknown. */
const expiredTokensKeptMs = 24 * 3_600_000
/**
 * How long a machine that has left gets to stop its units before its key is revoked. Without a limit, a compromised
 * worker could keep its key by reporting a unit forever. The time is measured like `noncesKeptMs`, and begins after the
 * drain.
 */
const stopUnitsMsMax = 3_600_000
/**
 * A client stores a project's secrets before the request that uses them, which may be refused or never come. They wait
 * this long for it. The time is measured like `noncesKeptMs`, and begins again when a client stores the secret again.
 */
const unusedSecretsKeptMs = 3_600_000
/** The maximum number of delete operations for events and nonces per round. An operation can delete a range of events. */
const deletionsPerRound = 300
const crashesPerRound = 100
const tokensPerRound = 100
const machinesPerRound = 100
/** The maximum number of events deleted per round. */
const eventsPerRound = 4000

const versionOf = ({ key, modRevision }: Stored<unknown>): string => `${key} ${modRevision}`

export class Housekeeping {
  readonly #context: ControllerContext
  readonly #leaderTerm: LeaderTerm
  /** The store's revision in each of the last rounds, oldest first. */
  #revisions: Revision[] = []
  /** When this leader first saw each nonce, by key, on its monotonic clock. */
  #noncesSeen: ReadonlyMap<string, number> = new Map()
  /** The same for tokens. */
  #tokensSeen: ReadonlyMap<string, number> = new Map()
  /** The same for the secrets of projects that no revision has, by `versionOf`. */
  #secretsSeen: ReadonlyMap<string, number> = new Map()
  /** The next round checks the crash records from this key on. */
  #nextCrashKey = crashes.range.key
  /** The next round looks for removed directories from this key on; undefined: from the first key. */
  #nextSweepKey: string | undefined
  /**
   * The machines that had left but still had valid keys in the last round, by id. `sinceMs` is the monotonic time at
   * which each was first found.
   */
  #unrevoked: ReadonlyMap<string, { readonly sinceMs: number; readonly hasUnits: boolean }> =
    new Map()

  constructor(context: ControllerContext, leaderTerm: LeaderTerm) {
    this.#context = context
    this.#leaderTerm = leaderTerm
  }

  start(): void {
    const message = 'housekeeping failed; trying again later'
    periodic(this.#context, this.#leaderTerm, roundEveryMs, message, () => this.#round()).wakeAfter(
      roundEveryMs,
    )
  }

  async #round(): Promise<void> {
    const neededNonces = await limitJoinRequests(
      this.#context,
      this.#leaderTerm,
      (key) => this.#nonceAgeMs(key) >= nonceExpiredMs,
    )
    await this.#deleteOldRecords(neededNonces)
    await this.#deleteExpiredTokens()
    await this.#deleteUnusedSecrets()
    await this.#compactHistory()
    await this.#finishRemovals()
    await this.#forgetRemovedMachines()
    await this.#deleteObsoleteKeyRequests()
    this.#nextSweepKey = await sweepDirectories(this.#context.store, this.#nextSweepKey)
  }

  /**
   * Revokes the keys of machines that have left. Waits one round first, so that `jangada machine leave` on the leaving machine
   * can revoke the key itself: once the key is revoked, the command can send no more requests.
   */
  async #finishRemovals(): Promise<void> {
    const found = await findUnrevoked(timeSlicedReader(this.#context))
    const before = this.#unrevoked
    const nowMs = this.#context.clock.monotonicMs()
    this.#unrevoked = new Map(
      found.map(({ machine, remaining }) => {
        const { id } = machine.value
        const hasUnits = remaining !== 'none'
        return [id, { sinceMs: before.get(id)?.sinceMs ?? nowMs, hasUnits }]
      }),
    )
    for (const { machine, admission, remaining } of found) {
      const earlier = before.get(machine.value.id)
      if (earlier === undefined) continue
      const hasUnits = remaining !== 'none' || earlier.hasUnits
      if (hasUnits && nowMs < earlier.sinceMs + stopUnitsMsMax) continue
      await this.#context.store.transact({
        compare: [unchanged(machine.key, machine), unchanged(admission.key, admission)],
        then: revocationOf(this.#context, machine.value, remaining),
        otherwise: [],
        term: this.#leaderTerm.term,
      })
    }
  }

  async #forgetRemovedMachines(): Promise<void> {
    const found = await findForgettable(timeSlicedReader(this.#context))
    for (const machine of found.slice(0, machinesPerRound)) {
      await this.#context.store.transact({
        compare: [
          unchanged(machine.key, machine),
          unchanged(admissions.key(machine.value.id), undefined),
        ],
        then: [{ kind: 'delete', key: machine.key }],
        otherwise: [],
        term: this.#leaderTerm.term,
      })
    }
  }

  /**
   * Deletes admission requests for keys that their machines no longer have. A machine makes such a request when its
   * disk appears late or is damaged.
   */
  async #deleteObsoleteKeyRequests(): Promise<void> {
    const { store } = this.#context
    for (const stored of await listRecords(timeSlicedReader(this.#context), admissions, 'local')) {
      const { newKeyRequest, ...admission } = stored.value
      if (newKeyRequest === undefined) continue
      const machine = await readLocalRecord(store, machines, admission.machineId)
      if (!hasObsoleteKeyRequest(stored.value, machine?.value)) continue
      await store.transact({
        compare: [unchanged(stored.key, stored)],
        then: [admissions.put(admission, admission.machineId)],
        otherwise: [],
        term: this.#leaderTerm.term,
      })
    }
  }

  async #deleteOldRecords(neededNonces: ReadonlySet<string>): Promise<void> {
    const { store, clock } = this.#context
    const then: Operation[] = [...(await this.#deletionsOfEvents())]
    const redeemed = await store.range({ ...nonces.range, keysOnly: true }, 'local')
    for (const key of this.#oldNonces(redeemed.items.map((item) => item.key))) {
      if (then.length >= deletionsPerRound) break
      if (!neededNonces.has(key)) then.push({ kind: 'delete', key })
    }
    then.push(...(await this.#deletionsOfCrashes(clock.wallMs())))
    if (then.length === 0) return
    await store.transact({ compare: [], then, otherwise: [], term: this.#leaderTerm.term })
  }

  /**
   * This leader must have known a token for its whole lifetime, because to a wall clock that is ahead, valid tokens look
   * expired too. A token with a name stays, so that an operator can look up its permissions to replace it.
   */
  async #deleteExpiredTokens(): Promise<void> {
    const { store, clock } = this.#context
    const all = await listRecords(timeSlicedReader(this.#context), tokens, 'local')
    const nowMs = clock.monotonicMs()
    this.#tokensSeen = new Map(all.map(({ key }) => [key, this.#tokensSeen.get(key) ?? nowMs]))
    const expired = all.filter(({ key, value: { name, createdMs, expiresMs } }) => {
      if (name !== undefined || clock.wallMs() < expiresMs) return false
      const knownMs = nowMs - (this.#tokensSeen.get(key) ?? nowMs)
      return knownMs >= expiresMs - createdMs + expiredTokensKeptMs
    })
    if (expired.length === 0) return
    const then = expired
      .slice(0, tokensPerRound)
      .map(({ key }): Operation => ({ kind: 'delete', key }))
    await store.transact({ compare: [], then, otherwise: [], term: this.#leaderTerm.term })
  }

  async #deleteUnusedSecrets(): Promise<void> {
    const { store, clock } = this.#context
    const nowMs = clock.monotonicMs()
    const all = await listRecords(timeSlicedReader(this.#context), secrets, 'local')
    const seen = new Map<string, number>()
    for (const [name, own] of Map.groupBy(all, ({ value }) => value.project)) {
      if (name === undefined) continue
      const project = await readLocalRecord(store, projects, name)
      const kept = secretsOfRevisions(project?.value.history ?? [])
      const old = new Set<string>()
      for (const secret of own.filter(({ value }) => !kept.includes(value.name))) {
        const sinceMs = this.#secretsSeen.get(versionOf(secret)) ?? nowMs
        // An old secret that a unit or a job uses waits again, because the search for its users reads all units.
        if (nowMs - sinceMs >= unusedSecretsKeptMs) old.add(versionOf(secret))
        else seen.set(versionOf(secret), sinceMs)
      }
      if (old.size === 0) continue
      const unused = await findUnusedSecrets(this.#context, name, kept)
      const { compare, then } = withDeletions(
        { value: undefined, compare: [unchanged(projects.key(name), project)], then: [] },
        unused.filter((secret) => old.has(versionOf(secret))),
      )
      if (then.length === 0) continue
      await store.transact({ compare, then, otherwise: [], term: this.#leaderTerm.term })
    }
    this.#secretsSeen = seen
  }

  async #deletionsOfEvents(): Promise<Operation[]> {
    const { items } = await this.#context.store.range({ ...events.range, keysOnly: true }, 'local')
    const quotas = { refusals: refusalEventsMax, nonRefusals: eventsMax, routine: eventsMax / 2 }
    // A transaction with more deletions than allowed would be refused, in this round and in every later round.
    const old = rangesToDelete(items, quotas, eventsPerRound).slice(0, deletionsPerRound)
    return old.map(({ key, rangeEnd }) => ({ kind: 'delete', key, rangeEnd }))
  }

  /**
   * Nonces that were redeemed so long ago that they have expired on every node. Their age is measured on the
   * monotonic clock, not by the dates in their records: a leader whose wall clock is ahead would delete a
   * record while other nodes still accept the nonce, and a second machine could redeem the nonce.
   */
  #oldNonces(keys: readonly string[]): readonly string[] {
    const nowMs = this.#context.clock.monotonicMs()
    this.#noncesSeen = new Map(keys.map((key) => [key, this.#noncesSeen.get(key) ?? nowMs]))
    return keys.filter((key) => this.#nonceAgeMs(key) >= noncesKeptMs)
  }

  #nonceAgeMs(key: string): number {
    const seenMs = this.#noncesSeen.get(key)
    return seenMs === undefined ? 0 : this.#context.clock.monotonicMs() - seenMs
  }

  /**
   * Deletes crash records that no longer have an effect, and those of units that no longer exist. Each round
   * continues where the last round stopped, because the first records may stay for a long time.
   */
  async #deletionsOfCrashes(nowMs: number): Promise<Operation[]> {
    const { store } = this.#context
    const deletions: Operation[] = []
    const request = { ...crashes.range, key: this.#nextCrashKey, limit: crashesPerRound }
    const { items, more } = await store.range(request, 'local')
    const last = items.at(-1)
    this.#nextCrashKey = more && last !== undefined ? `${last.key}\0` : crashes.range.key
    for (const item of items) {
      const crash = crashes.read(item)?.value
      if (crash === undefined) continue
      const unit = await store.range({ key: units.key(crash.unit), keysOnly: true }, 'local')
      const hasExpired = !crash.startLimitHit && isObsolete(crash, nowMs)
      if (hasExpired || unit.items.length === 0) deletions.push({ kind: 'delete', key: item.key })
    }
    return deletions
  }

  async #compactHistory(): Promise<void> {
    const { store } = this.#context
    this.#revisions.push(store.member.store.revision)
    if (this.#revisions.length <= historyRounds) return
    const oldest = this.#revisions.shift() ?? revision(0)
    if (oldest > store.member.store.compactRevision) await store.compact(oldest)
  }
}
