/** The store calls that a member serves for other machines. */
import { setNewest } from '../../../base/collections/set-newest.ts'
import { memoize } from '../../../base/collections/memoize.ts'
import { JangadaError } from '../../../base/errors.ts'
import { isMachineId } from '../../../base/ids.ts'
import type { EventBatch, ApplyResult, Command, RangeRequest } from '../../../core/store/types.ts'
import { TokenBucket } from '../../../base/concurrency/token-bucket.ts'
import {
  costOf,
  mayRead,
  mayWatch,
  mayWrite,
  withKnownRecordFields,
  writeBudgets,
  type WriteCost,
} from '../../../core/records/worker-access.ts'
import { type Clock, sleep, type Timer } from '../../../ports/clock.ts'
import type { PeerIdentity } from '../../../ports/network/streams.ts'
import { handle, type Handler, handleStreaming } from '../../wire/handlers.ts'
import { withOutcomeUnknown, notLeaderError } from '../errors.ts'
import {
  decodeProposal,
  leaseKeepAliveCall,
  leaseListCall,
  leaseTimeToLiveCall,
  proposeCall,
  rangeCall,
  viewCall,
  watchCall,
} from './calls.ts'
import type { MemberStore } from './member-store.ts'
import { ServedSummaries } from './served-summaries.ts'
import type { WatchRequest } from '../store-access.ts'

/**
 * If the caller has seen a newer revision than this member has, the member waits up to this long to catch up. After
 * that, it rejects the call.
 */
const catchUpMs = 500
const catchUpStepMs = 10
/** Longer than any election. A member that has not heard from a leader for this long is cut off. */
const leaderSilentMs = 2000
/** The same for a member that has just stalled. It is probably overloaded, and moving its watches would add to that. */
const leaderSilentAfterStallMs = 10_000
const stallMsMin = 250
const leaderCheckMs = 1000
/** The maximum number of write budgets in memory. Each worker has three, so this is enough for 20,000 workers. */
const budgetsMax = 60_000

export interface StoreHandlersOptions {
  /** Throws JGD_UNREACHABLE while no member runs on this machine. */
  readonly requireStore: () => MemberStore
  readonly clock: Clock
  /** A restricted worker may only read and write what `core/records/worker-access.ts` allows. */
  readonly isRestrictedWorker: (peer: PeerIdentity) => boolean
}

export function storeHandlers({
  requireStore,
  clock,
  isRestrictedWorker,
}: StoreHandlersOptions): readonly Handler[] {
  const workerWrites = new WorkerWrites(clock)
  const watchesOf = memoize((local: MemberStore) => new ServedWatches(local, clock))
  return [
    handle(proposeCall, async ({ command: bytes, isContinuation }, { peer }) => {
      const proposed = decodeProposal(bytes)
      const local = requireStore()
      const isWorker = isRestrictedWorker(peer)
      const conflict = isWorker
        ? workerWrites.check(local, peer.machineId, proposed, bytes.length)
        : undefined
      if (conflict !== undefined) return conflict
      const command = isWorker ? withKnownRecordFields(proposed) : proposed
      // Only the leader accepts the command. Another member refuses it and does not forward it: if
      // members disagreed about the leader, they could forward it in a loop.
      const { result } = await withOutcomeUnknown(local.proposeHere(command, isContinuation))
      if (result === undefined) throw new JangadaError('JGD_INTERNAL', 'the command has no result')
      return result
    }),
    handle(rangeCall, async (call, { peer }) => {
      const local = requireStore()
      await waitForRevision(clock, local, call.atLeast)
      if (isRestrictedWorker(peer)) checkWorkerRead(local, peer.machineId, call.request)
      const result = await local.range(call.request, call.consistency)
      if (call.request.isSummary !== true) return result
      return { ...result, items: result.items.map(watchesOf(local).summaries.summarize) }
    }),
    handle(leaseKeepAliveCall, async ({ id }) => ({
      alive: await requireStore().leaseKeepAlive(id),
    })),
    handle(leaseTimeToLiveCall, async (query) => ({
      lease: (await requireStore().leaseTimeToLive(query)) ?? null,
    })),
    handle(leaseListCall, ({ after }) => requireStore().leaseList(after)),
    handle(viewCall, () => requireStore().view()),
    handleStreaming(watchCall, (request, { peer }, signal) => {
      const local = requireStore()
      if (isRestrictedWorker(peer)) checkWorkerRead(local, peer.machineId, request, mayWatch)
      return watchesOf(local).watch(peer.machineId, request, signal)
    }),
  ]
}

async function waitForRevision(
  clock: Clock,
  { member }: MemberStore,
  revision: number,
): Promise<void> {
  const deadlineMs = clock.monotonicMs() + catchUpMs
  while (member.store.revision < revision) {
    if (clock.monotonicMs() >= deadlineMs) {
      throw new JangadaError('JGD_UNREACHABLE', 'this member is behind; ask another member')
    }
    await sleep(clock, catchUpStepMs)
  }
}

/** Throws JGD_FORBIDDEN unless the worker may read the range. */
function checkWorkerRead(
  { member }: MemberStore,
  machine: string,
  range: Pick<RangeRequest, 'key' | 'rangeEnd' | 'revision'>,
  isAllowed = mayRead,
): void {
  if (isMachineId(machine) && isAllowed(machine, range, member.store)) return
  throw new JangadaError(
    'JGD_FORBIDDEN',
    `machine ${machine} was admitted as a worker and may not read "${range.key}"`,
  )
}

/** Checks the writes of workers, and holds them to their `writeBudgets`. */
class WorkerWrites {
  readonly #clock: Clock
  /** Keyed by machine and kind of write. Invariant: at most `budgetsMax`. */
  readonly #budgets = new Map<string, TokenBucket>()

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /**
   * Returns undefined if this member leads and the worker may write the command. Otherwise throws JGD_NOT_LEADER,
   * JGD_OVERLOADED or JGD_FORBIDDEN, with one exception. If a forbidden transaction would fail anyway, because a record
   * has changed since the worker read it, this method returns a failed transaction result.
   */
  check(
    { member }: MemberStore,
    machine: string,
    command: Command,
    bytes: number,
  ): ApplyResult | undefined {
    if (member.leadership.role !== 'leader') throw notLeaderError()
    if (isMachineId(machine) && mayWrite(machine, command, member.store)) {
      const { budget, tokens } = costOf(command, bytes)
      if (this.#budgetOf(machine, budget).take(this.#clock.monotonicMs(), tokens)) return undefined
      throw new JangadaError('JGD_OVERLOADED', `machine ${machine} writes too often`)
    }
    const { store } = member
    if (command.kind === 'transaction' && command.transaction.otherwise.length === 0) {
      const isOutdated = command.transaction.compare.some(
        ({ target, key, is, to }) =>
          target === 'modRevision' && is === '=' && to !== (store.get(key)?.modRevision ?? 0),
      )
      if (isOutdated) {
        return { kind: 'transaction', succeeded: false, revision: store.revision, results: [] }
      }
    }
    throw new JangadaError(
      'JGD_FORBIDDEN',
      `machine ${machine} was admitted as a worker and may not write these records`,
    )
  }

  #budgetOf(machine: string, kind: WriteCost['budget']): TokenBucket {
    const name = `${machine} ${kind}`
    const known = this.#budgets.get(name)
    if (known !== undefined) return known
    const { perSecond, burst } = writeBudgets[kind]
    const budget = new TokenBucket(perSecond, burst, this.#clock.monotonicMs())
    setNewest(this.#budgets, name, budget, budgetsMax)
    return budget
  }
}

/**
 * Ends all watches when this member has lost contact with the leader. A partitioned or removed member stops getting
 * changes, without any error. A client that watches through such a member would wait for ever, so the watch fails
 * with an error that makes the client try another member.
 */
class ServedWatches {
  readonly summaries: ServedSummaries
  readonly #store: MemberStore
  readonly #clock: Clock
  /** Each function ends one watch. They share a timer, because each worker has a dozen watches. */
  readonly #ends = new Set<() => void>()
  /** Invariant: it runs if and only if there is a watch. */
  #timer: Timer | undefined

  constructor(store: MemberStore, clock: Clock) {
    this.summaries = new ServedSummaries(store.member, clock)
    this.#store = store
    this.#clock = clock
  }

  async *watch(
    machine: string,
    request: WatchRequest,
    signal: AbortSignal,
  ): AsyncGenerator<EventBatch> {
    // A watch may begin at the revision after the newest one that the caller has seen.
    await waitForRevision(this.#clock, this.#store, request.fromRevision - 1)
    if (signal.aborted) return
    // Avoid `AbortSignal.any`: Node retains a composite signal and its listeners until it aborts.
    const ended = new AbortController()
    const end = (): void => ended.abort()
    signal.addEventListener('abort', end, { once: true })
    if (this.#ends.add(end).size === 1) this.#checkLater()
    try {
      if (request.isSummary === true) yield* this.summaries.watch(machine, request, ended.signal)
      else yield* this.#store.watch(request, ended.signal)
    } finally {
      this.#ends.delete(end)
      if (this.#ends.size === 0) this.#timer?.cancel()
      signal.removeEventListener('abort', end)
    }
    if (ended.signal.aborted && !signal.aborted)
      throw new JangadaError('JGD_UNREACHABLE', 'this member has no leader; ask another member')
  }

  #checkLater(): void {
    const dueMs = this.#clock.monotonicMs() + leaderCheckMs
    this.#timer = this.#clock.after(leaderCheckMs, () => {
      this.#checkLater()
      const hasStalled = this.#clock.monotonicMs() - dueMs >= stallMsMin
      const limitMs = hasStalled ? leaderSilentAfterStallMs : leaderSilentMs
      if (this.#store.member.staleForMs >= limitMs) for (const end of this.#ends) end()
    })
  }
}
