/**
 * The store of a machine that may become a member, or stop being one. It uses the local replica
 * once the replica has caught up, and other members otherwise.
 */
import { type Revision, revision } from '../../../base/ids.ts'
import type {
  EventBatch,
  LeaseId,
  LeaseListing,
  RangeRequest,
  RangeResult,
  Transaction,
} from '../../../core/store/types.ts'
import type { MemberStore } from './member-store.ts'
import type { RemoteStore } from './remote-store.ts'
import type {
  Consistency,
  LeaseQuery,
  LeaseTimeToLive,
  MemberView,
  StoreAccess,
  TransactionResult,
  WatchRequest,
} from '../store-access.ts'

export class SwitchingStore implements StoreAccess {
  readonly #localStore: () => MemberStore | undefined
  readonly #remote: RemoteStore
  /**
   * The member on this machine, once its copy has caught up with the revisions that other members
   * reported.
   */
  #caughtUp: MemberStore | undefined
  /** The watches that other members serve. They move to the local replica when it has caught up. */
  readonly #remoteWatches = new Set<AbortController>()

  constructor(localStore: () => MemberStore | undefined, remote: RemoteStore) {
    this.#localStore = localStore
    this.#remote = remote
  }

  /**
   * Returns the store to use now. A new member may be far behind, so its copy is not used until it
   * has caught up.
   */
  #current(): StoreAccess {
    const local = this.#localStore()
    if (local !== undefined && local === this.#caughtUp) return local
    this.#releaseLocal()
    if (local === undefined) return this.#remote
    const { leadership, store } = local.member
    if (leadership.role === 'learner' || store.revision < this.#remote.newestRevision)
      return this.#remote
    this.#caughtUp = local
    for (const watch of this.#remoteWatches) watch.abort()
    return local
  }

  /**
   * Drops the reference to a local member that is gone. Later reads, through other members, never return a revision
   * older than the local member's last revision.
   */
  #releaseLocal(): void {
    if (this.#caughtUp === undefined) return
    this.#remote.raiseNewestRevision(this.#caughtUp.member.store.revision)
    this.#caughtUp = undefined
  }

  /**
   * Call this whenever the local replica has applied entries. As soon as the replica has caught up, it takes over the
   * watches that other members were serving.
   */
  onEntriesApplied(): void {
    this.#current()
  }

  transact(transaction: Transaction): Promise<TransactionResult> {
    return this.#current().transact(transaction)
  }

  range(request: RangeRequest, consistency: Consistency): Promise<RangeResult> {
    return this.#current().range(request, consistency)
  }

  /**
   * A watch that began on another member moves to the local replica as soon as the replica has caught up. Otherwise
   * losing the other machine would interrupt the watch, even though this machine has the data itself.
   */
  async *watch(request: WatchRequest, signal: AbortSignal): AsyncGenerator<EventBatch> {
    let { fromRevision } = request
    while (!signal.aborted) {
      const current = this.#current()
      if (current !== this.#remote) {
        yield* current.watch({ ...request, fromRevision }, signal)
        return
      }
      // Avoid `AbortSignal.any`: a composite signal is never freed while its source signals are alive.
      const switched = new AbortController()
      const stop = (): void => switched.abort()
      signal.addEventListener('abort', stop, { once: true })
      this.#remoteWatches.add(switched)
      try {
        for await (const batch of current.watch({ ...request, fromRevision }, switched.signal)) {
          yield batch
          fromRevision = revision(batch.revision + 1)
        }
      } finally {
        this.#remoteWatches.delete(switched)
        signal.removeEventListener('abort', stop)
      }
      if (!switched.signal.aborted) return
    }
  }

  leaseGrant(ttlMs: number, id?: LeaseId): Promise<LeaseId> {
    return this.#current().leaseGrant(ttlMs, id)
  }

  leaseRevoke(id: LeaseId): Promise<void> {
    return this.#current().leaseRevoke(id)
  }

  leaseKeepAlive(id: LeaseId): Promise<boolean> {
    return this.#current().leaseKeepAlive(id)
  }

  leaseTimeToLive(query: LeaseQuery): Promise<LeaseTimeToLive | undefined> {
    return this.#current().leaseTimeToLive(query)
  }

  leaseList(after: LeaseId): Promise<LeaseListing> {
    return this.#current().leaseList(after)
  }

  compact(below: Revision): Promise<void> {
    return this.#current().compact(below)
  }

  view(): Promise<MemberView> {
    return this.#current().view()
  }
}
