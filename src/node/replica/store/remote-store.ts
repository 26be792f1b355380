/**
 * `StoreAccess` on a worker. It sends requests to one member at a time, and fails over to the next if that
 * member does not respond. Reads are monotonic: a member rejects the request if its copy is behind the newest
 * revision that this machine has seen.
 */
import { isJangadaError, JangadaError } from '../../../base/errors.ts'
import { type Revision, revision } from '../../../base/ids.ts'
import { members } from '../../../core/records/keyspace.ts'
import type {
  ApplyResult,
  Command,
  EventBatch,
  LeaseId,
  LeaseListing,
  RangeRequest,
  RangeResult,
} from '../../../core/store/types.ts'
import { type Clock, sleep } from '../../../ports/clock.ts'
import type { Entropy } from '../../../ports/entropy.ts'
import type { CallStream } from '../../wire/call-stream.ts'
import type { Call, Sent } from '../../wire/calls.ts'
import type { PeerConnections } from '../../wire/peer-connections.ts'
import {
  encodeProposal,
  leaseKeepAliveCall,
  leaseListCall,
  leaseTimeToLiveCall,
  proposeCall,
  rangeCall,
  viewCall,
  watchCall,
} from './calls.ts'
import { StoreWrites } from './writes.ts'
import { withOutcomeUnknown, isKeyRefusal, noMemberError } from '../errors.ts'
import type {
  Consistency,
  LeaseQuery,
  LeaseTimeToLive,
  MemberView,
  WatchRequest,
  StoreAccess,
} from '../store-access.ts'

/**
 * How long a call is retried, on one member after another. `retryForMsWhenCutOff` applies instead if the previous call
 * could not reach any member.
 */
const retryForMs = 4000
const retryForMsWhenCutOff = 300
const retryMs = 50
/** After a member fails to respond, it is tried last for this long. */
const avoidMs = 5000
/** Watches return to the first member at most this often, and only after this long without a failed request. */
const returnEveryMs = 30_000

export interface RemoteStoreOptions {
  readonly connections: PeerConnections
  readonly clock: Clock
  readonly entropy: Entropy
  /** The machines of the members, in the order in which to try them. Called for each request. */
  readonly peers: () => readonly string[]
}

type Access = 'read' | 'write'

export class RemoteStore extends StoreWrites implements StoreAccess {
  readonly #options: RemoteStoreOptions
  #newestRevision: Revision = revision(0)
  /** The members that responded most recently. Only the leader accepts writes, and reads must not follow them there. */
  readonly #preferred = new Map<Access, string>()
  /** True if no member could be reached at the last attempt. The next call then gives up sooner. */
  #isCutOff = false
  /** Members that failed recently. Each is tried last until the time stored here. At most one entry per member. */
  readonly #avoided = new Map<string, number>()
  /** The member that serves each open watch. After an abort, the watch chooses a member again. */
  readonly #watches = new Map<AbortController, string>()
  #returnDueMs: number

  constructor(options: RemoteStoreOptions) {
    super(options.entropy)
    this.#options = options
    this.#returnDueMs = options.clock.monotonicMs() + returnEveryMs
  }

  /** The newest revision that any member has reported. */
  get newestRevision(): Revision {
    return this.#newestRevision
  }

  /**
   * Notes a revision that was seen through another store. Responses from older revisions are not accepted
   * from now on.
   */
  raiseNewestRevision(at: Revision): void {
    this.#newestRevision = laterRevision(this.#newestRevision, at)
  }

  async range(request: RangeRequest, consistency: Consistency): Promise<RangeResult> {
    const result = await this.#callMembers(rangeCall, {
      request,
      consistency,
      atLeast: this.#newestRevision,
    })
    return this.#recordRevision(result)
  }

  async *watch(request: WatchRequest, signal: AbortSignal): AsyncGenerator<EventBatch> {
    let { fromRevision } = request
    while (!signal.aborted) {
      const found = await this.#connectToAny(signal)
      if (found === undefined || signal.aborted) return
      const { calls, machine } = found
      // Avoid `AbortSignal.any`: a composite signal is never freed while its source signals are alive.
      const moved = new AbortController()
      const stop = (): void => moved.abort()
      signal.addEventListener('abort', stop, { once: true })
      this.#watches.set(moved, machine)
      try {
        for await (const batch of calls.streamingCall(
          watchCall,
          { ...request, fromRevision },
          moved.signal,
        )) {
          this.#newestRevision = laterRevision(this.#newestRevision, batch.revision)
          fromRevision = revision(batch.revision + 1)
          yield batch
        }
        if (!moved.signal.aborted) return
      } catch (error) {
        // The connection broke or the member is behind. Another member continues from the same
        // revision.
        if (!isTransient(error)) throw error
        this.#avoid(machine)
        await sleep(this.#options.clock, retryMs, signal)
      } finally {
        this.#watches.delete(moved)
        signal.removeEventListener('abort', stop)
      }
    }
  }

  /**
   * Moves reads and watches to the first of `peers`, if that is due. A failure or a change of the members leaves them on
   * another connection, which then needs pings. Call this regularly while the cluster has a leader. Never rejects.
   */
  async returnToFirstMember(): Promise<void> {
    const { clock, connections, peers } = this.#options
    if (clock.monotonicMs() < this.#returnDueMs) return
    this.#returnDueMs = clock.monotonicMs() + returnEveryMs
    const [first] = peers()
    if (first === undefined || this.#watches.values().every((each) => each === first)) return
    try {
      // A member that is behind or cut off would accept a watch, and deliver nothing. It cannot answer this read.
      const calls = await connections.callStreamTo(first)
      await calls.call(rangeCall, {
        request: { ...members.range, limit: 1 },
        consistency: 'linearizable',
        atLeast: this.#newestRevision,
      })
    } catch {
      return
    }
    this.#preferred.set('read', first)
    for (const [watch, machine] of this.#watches) if (machine !== first) watch.abort()
  }

  async leaseKeepAlive(id: LeaseId): Promise<boolean> {
    return (await this.#callMembers(leaseKeepAliveCall, { id })).alive
  }

  async leaseTimeToLive(query: LeaseQuery): Promise<LeaseTimeToLive | undefined> {
    return (await this.#callMembers(leaseTimeToLiveCall, query)).lease ?? undefined
  }

  leaseList(after: LeaseId): Promise<LeaseListing> {
    return this.#callMembers(leaseListCall, { after })
  }

  async view(): Promise<MemberView> {
    const view = await this.#callMembers(viewCall, {})
    return { ...view, memberId: undefined, role: 'worker' }
  }

  protected override async propose(command: Command, isContinuation = false): Promise<ApplyResult> {
    const request = encodeProposal(command, isContinuation)
    const result = await withOutcomeUnknown(this.#callMembers(proposeCall, request))
    // From now on, a member rejects this machine's reads until it has applied this write.
    if ('revision' in result) this.raiseNewestRevision(result.revision)
    return result
  }

  #recordRevision(result: RangeResult): RangeResult {
    this.#newestRevision = laterRevision(this.#newestRevision, result.revision)
    return result
  }

  /** Asks members in turn. A write whose outcome is unknown is never repeated. */
  async #callMembers<Request, Response>(
    call: Call<Request, Response>,
    request: Sent<Request>,
  ): Promise<Response> {
    const { clock } = this.#options
    const deadlineMs = clock.monotonicMs() + (this.#isCutOff ? retryForMsWhenCutOff : retryForMs)
    const access = call.name === proposeCall.name ? 'write' : 'read'
    let lastError: unknown
    let isConnected = false
    for (;;) {
      isConnected = false
      for (const machine of this.#membersInOrder(access)) {
        try {
          const calls = await this.#options.connections.callStreamTo(machine)
          isConnected = true
          const response = await calls.call(call, request)
          this.#preferred.set(access, machine)
          this.#isCutOff = false
          return response
        } catch (error) {
          if (isConnected || !isKeyRefusal(lastError)) lastError = error
          const isOutcomeUnknown = isJangadaError(error, 'JGD_OUTCOME_UNKNOWN')
          if (isTransient(error) && !isJangadaError(error, 'JGD_NOT_LEADER')) this.#avoid(machine)
          if (!isTransient(error) || (isOutcomeUnknown && access === 'write')) throw error
        }
      }
      if (this.#options.connections.isClosed) {
        throw new JangadaError('JGD_SHUTTING_DOWN', 'this node is stopping')
      }
      if (clock.monotonicMs() >= deadlineMs) break
      await sleep(clock, retryMs)
    }
    this.#isCutOff = !isConnected
    if (isJangadaError(lastError, 'JGD_NO_QUORUM')) throw lastError
    throw noMemberError(lastError)
  }

  /**
   * Connects to a member, preferably the member that responded most recently. Rejects with JGD_UNREACHABLE when none
   * can be reached.
   */
  async connect(): Promise<CallStream> {
    const connected = await this.#tryMembers()
    if ('calls' in connected) return connected.calls
    throw noMemberError(connected.failure)
  }

  async #connectToAny(
    signal: AbortSignal,
  ): Promise<{ readonly calls: CallStream; readonly machine: string } | undefined> {
    while (!signal.aborted) {
      const connected = await this.#tryMembers()
      if ('calls' in connected) return connected
      await sleep(this.#options.clock, retryMs, signal)
    }
    return undefined
  }

  async #tryMembers(): Promise<
    { readonly calls: CallStream; readonly machine: string } | { readonly failure: unknown }
  > {
    let failure: unknown
    for (const machine of this.#membersInOrder('read')) {
      try {
        const calls = await this.#options.connections.callStreamTo(machine)
        this.#preferred.set('read', machine)
        return { calls, machine }
      } catch (error) {
        if (!isTransient(error)) throw error
        if (!isKeyRefusal(failure)) failure = error
        this.#avoid(machine)
      }
    }
    return { failure }
  }

  #avoid(machine: string): void {
    for (const [access, each] of this.#preferred)
      if (each === machine) this.#preferred.delete(access)
    const nowMs = this.#options.clock.monotonicMs()
    for (const [other, untilMs] of this.#avoided) if (untilMs <= nowMs) this.#avoided.delete(other)
    this.#avoided.set(machine, nowMs + avoidMs)
    this.#returnDueMs = nowMs + returnEveryMs
  }

  /**
   * The members in the order in which to ask them. The member that answered most recently comes first, and
   * members that failed recently come last.
   */
  #membersInOrder(access: Access): readonly string[] {
    const nowMs = this.#options.clock.monotonicMs()
    const rank = (machine: string): number => {
      if (machine === this.#preferred.get(access)) return 0
      return (this.#avoided.get(machine) ?? 0) > nowMs ? 2 : 1
    }
    return this.#options.peers().toSorted((a, b) => rank(a) - rank(b))
  }
}

const laterRevision = (a: Revision, b: Revision): Revision => (a > b ? a : b)

/** Returns true when another member may succeed. */
const isTransient = (error: unknown): boolean =>
  isJangadaError(error, 'JGD_UNREACHABLE') ||
  isJangadaError(error, 'JGD_OUTCOME_UNKNOWN') ||
  isJangadaError(error, 'JGD_NOT_LEADER') ||
  isJangadaError(error, 'JGD_NO_QUORUM') ||
  isJangadaError(error, 'JGD_SHUTTING_DOWN')
