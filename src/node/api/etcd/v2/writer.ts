/**
 * Commits the changes of `changes.ts`, and retries when a change from another machine was committed first. Each file or
 * directory with a TTL has its own lease.
 */
import { assert } from '../../../../base/assert.ts'
import { isJangadaError } from '../../../../base/errors.ts'
import type { Revision } from '../../../../base/ids.ts'
import { KeyedQueues } from '../../../../base/concurrency/keyed-queues.ts'
import { pathText, sweepKey } from '../../../../core/records/etcd-v2-keys.ts'
import type { LeaseId } from '../../../../core/store/types.ts'
import { releaseLease, sweepDirectory } from '../../../cluster-state/etcd-v2-sweep.ts'
import { waitForLocalCopy, type StoreContext } from '../../../cluster-state/record-access.ts'
import { decideDeletion, decideWrite, type Write } from './changes.ts'
import { timeoutError } from './errors.ts'
import {
  isDirectory,
  readNode,
  removalEvent,
  type StoredNode,
  type V2Event,
  writeEvent,
} from './nodes.ts'
import type { KeysRequest } from './request.ts'
import { Tree } from './tree.ts'

/** No new attempt begins once the request is this old. etcd gives up after the same time. */
const requestTimeoutMs = 7000
/**
 * Even with `ttl=0`, a lease must last until its key is written. This minimum is the interval at which etcd looks for
 * expired keys.
 */
const leaseTtlMsMin = 500

export interface Outcome {
  readonly event: V2Event
  readonly revision: Revision
}

export class Writer {
  readonly #context: StoreContext
  /** Requests for one path run one at a time. Otherwise all but one would conflict and retry. */
  readonly #turns = new KeyedQueues()

  constructor(context: StoreContext) {
    this.#context = context
  }

  /**
   * Resolves when this machine's copy of the store has the change, so that the client's next GET finds it. Rejects with
   * `V2Error`, or with the errors of `StoreAccess.transact`.
   */
  async change(request: KeysRequest, signal: AbortSignal): Promise<Outcome> {
    const { store, clock } = this.#context
    const deadlineMs = clock.monotonicMs() + requestTimeoutMs
    const outcome = await this.#turns.run(pathText(request.path), async () => {
      while (clock.monotonicMs() < deadlineMs && !signal.aborted) {
        const committed = await this.#attempt(request)
        if (committed !== undefined) return committed
      }
      throw timeoutError()
    })
    await waitForLocalCopy(store, outcome.revision)
    return outcome
  }

  /** Returns undefined if the change was not committed. The caller must then try again. */
  async #attempt(request: KeysRequest): Promise<Outcome | undefined> {
    try {
      // Read linearizably: a refused request commits no transaction, so no guard would detect a stale read.
      const tree = await Tree.latest(this.#context.store, 'linearizable')
      return await (request.method === 'DELETE'
        ? this.#delete(tree, request)
        : this.#write(tree, request))
    } catch (error) {
      if (isJangadaError(error, 'JGD_LEASE_UNKNOWN') || isJangadaError(error, 'JGD_COMPACTED'))
        return undefined
      throw error
    }
  }

  async #write(tree: Tree, request: KeysRequest): Promise<Outcome | undefined> {
    const { store, clock } = this.#context
    const write = await decideWrite(tree, request, clock.wallMs())
    const { action, previous, created } = write
    if (created !== undefined && (await tree.hasAny({ key: sweepKey(created) }))) {
      await sweepDirectory(store, created)
      return undefined
    }
    const lease =
      request.ttl === undefined ? undefined : await this.#leaseFor(request.ttl, previous)
    const node = await this.#commit(write, lease)
    const oldLease = previous?.item.lease
    if (lease !== oldLease) await releaseLease(store, node === undefined ? lease : oldLease)
    if (node === undefined) return undefined
    return {
      event: writeEvent(action, node, previous, clock.wallMs()),
      revision: node.item.modRevision,
    }
  }

  /** Undefined if a guard has failed. */
  async #commit(
    { compare, then, key, value }: Write,
    lease: LeaseId | undefined,
  ): Promise<StoredNode | undefined> {
    const { succeeded, results } = await this.#context.store.transact({
      compare,
      then: [
        ...then,
        { kind: 'put', key, value, ...(lease !== undefined && { lease }) },
        { kind: 'range', range: { key, keysOnly: true } },
      ],
      otherwise: [],
    })
    if (!succeeded) return undefined
    const read = results.at(-1)
    assert(
      read?.kind === 'range' && read.result.items[0] !== undefined,
      'a transaction reads its own write',
    )
    return readNode({ ...read.result.items[0], value })
  }

  /**
   * Reuses the key's lease if the client writes the same TTL again, as fleet's sidekick units and locks do. This saves
   * two Raft log entries.
   */
  async #leaseFor(ttlSeconds: number, previous: StoredNode | undefined): Promise<LeaseId> {
    const { store } = this.#context
    const lease = previous?.ttl?.seconds === ttlSeconds ? previous.item.lease : undefined
    // A keep-alive fails during a leader change. Then grant a new lease instead, because a grant waits for the next
    // leader.
    if (lease !== undefined && (await store.leaseKeepAlive(lease).catch(ignoreStoreError)))
      return lease
    return store.leaseGrant(Math.max(leaseTtlMsMin, 1000 * ttlSeconds))
  }

  async #delete(tree: Tree, request: KeysRequest): Promise<Outcome | undefined> {
    const { store, clock } = this.#context
    const { action, previous, compare, then } = await decideDeletion(tree, request)
    const { succeeded, revision } = await store.transact({ compare, then, otherwise: [] })
    if (!succeeded) return undefined
    await releaseLease(store, previous.item.lease)
    // Delete the directory's contents now, to free the space. If that fails, the leader deletes them later.
    if (isDirectory(previous)) await sweepDirectory(store, previous.path).catch(ignoreStoreError)
    return { event: removalEvent(action, previous, revision, clock.wallMs()), revision }
  }
}

function ignoreStoreError(error: unknown): undefined {
  if (!isJangadaError(error)) throw error
}
