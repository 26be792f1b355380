/**
 * The interface through which the rest of a node uses the store. A member serves requests from its own Raft
 * log and store. A worker forwards them to members. Controllers, the agent, the boot service and the API use
 * this interface and nothing below it.
 */
import type { MemberId, Revision, Term } from '../../base/ids.ts'
import type {
  ApplyResult,
  EventBatch,
  LeaseId,
  LeaseListing,
  RangeRequest,
  RangeResult,
  Transaction,
} from '../../core/store/types.ts'

export type TransactionResult = Extract<ApplyResult, { kind: 'transaction' }>

export type Consistency =
  /** ReadIndex: at least as new as every write acknowledged before the call. */
  | 'linearizable'
  /**
   * Reads the local replica's copy of the store. A worker reads from whichever member it asks. `revision` says
   * how new that copy is.
   */
  | 'local'

export interface StoreAccess {
  /**
   * Commits and applies a transaction, and forwards it to the leader if necessary. A transaction with a `term` is valid
   * only on the leader of that term, and is never forwarded. Rejects with JGD_NO_QUORUM or JGD_NOT_LEADER (nothing
   * happened), JGD_STALE_TERM, JGD_OVERLOADED, JGD_TOO_LARGE, JGD_STORE_FULL, or JGD_OUTCOME_UNKNOWN (the transaction
   * may still happen).
   */
  transact(transaction: Transaction): Promise<TransactionResult>
  /** Rejects with JGD_COMPACTED, or with JGD_NO_QUORUM if the read is linearizable and no quorum answers. */
  range(request: RangeRequest, consistency: Consistency): Promise<RangeResult>
  /**
   * Yields every change in the range from `fromRevision` on, in order, without gap or duplicate, in
   * whole revisions. A batch without events only says which revision the watch has reached. A bounded queue
   * holds the changes for a slow reader. When the queue is full, the reader gets the next changes
   * from the store's history. Ends when `signal` aborts. Rejects with JGD_COMPACTED when the history
   * no longer goes back far enough (the error's details have `compactRevision`, the oldest revision that is
   * kept): list again and watch from there.
   */
  watch(request: WatchRequest, signal: AbortSignal): AsyncIterable<EventBatch>
  /** Without `id`, the lease gets a random one. Rejects like `transact`, or with JGD_CONFLICT if `id` is taken. */
  leaseGrant(ttlMs: number, id?: LeaseId): Promise<LeaseId>
  leaseRevoke(id: LeaseId): Promise<void>
  /**
   * Needs a leader with a quorum, but writes no log entry. Resolves to false when the lease no longer
   * exists.
   */
  leaseKeepAlive(id: LeaseId): Promise<boolean>
  /** Asks the leader, like `leaseKeepAlive`. Resolves to undefined when the lease no longer exists. */
  leaseTimeToLive(query: LeaseQuery): Promise<LeaseTimeToLive | undefined>
  /** Leases with ids greater than `after`; pass '' for the first page. Linearizable. */
  leaseList(after: LeaseId): Promise<LeaseListing>
  compact(revision: Revision): Promise<void>
  /**
   * Returns which member serves this node's requests, and how current that member is. Rejects with JGD_UNREACHABLE on
   * a partitioned worker.
   */
  view(): Promise<MemberView>
}

export interface LeaseQuery {
  readonly id: LeaseId
  /** If true, the lease is renewed before it is read. */
  readonly renew: boolean
  readonly withKeys: boolean
}

export interface LeaseTimeToLive {
  /** The TTL with which the lease was granted. */
  readonly ttlMs: number
  readonly leftMs: number
  /** Empty without `withKeys`. */
  readonly keys: readonly string[]
  /** True if the lease has more keys than fit into one response. */
  readonly more: boolean
}

export interface WatchRequest {
  readonly key: string
  readonly rangeEnd?: string
  readonly fromRevision: Revision
  /** The caller needs only `core/records/summaries.ts`. A batch may then have the events of several revisions, in their order. */
  readonly isSummary?: boolean
}

/**
 * How full the store is. User keys may fill the quota minus the reserve; Jangada's own records may fill the
 * whole quota.
 */
export interface QuotaUsage {
  readonly usedBytes: number
  readonly quotaBytes: number
  readonly reserveBytes: number
}

/**
 * A member's view of its role, its leader and the voters. A worker returns the view of the member
 * that it asks, but with the role `worker` and without a member id.
 */
export interface MemberView {
  readonly memberId: MemberId | undefined
  readonly role: 'leader' | 'candidate' | 'follower' | 'learner' | 'worker'
  readonly term: Term
  readonly leader: MemberId | undefined
  /** Milliseconds since this node last knew of a live leader; 0 on a leader with a quorum. */
  readonly staleForMs: number
  readonly hasQuorum: boolean
  readonly revision: Revision
  /** Members whose votes count, including those that are being removed. Every other member is a learner. */
  readonly voters: readonly MemberId[]
  /** The leader's machine; undefined when no leader is known. */
  readonly leaderMachine: string | undefined
  /** Undefined when no member answers. */
  readonly quotaUsage?: QuotaUsage
}
