/**
 * The deadlines of leases. Keep-alives are not in the log. Only the leader keeps deadlines, on its
 * own monotonic clock, and it proposes to revoke each expired lease. A new leader resets every lease to its
 * full TTL, because it does not know of earlier keep-alives.
 *
 * Pure: times are arguments, in milliseconds of one monotonic clock.
 */
import { assert } from '../../base/assert.ts'
import type { LeaseId } from './types.ts'

interface HeapEntry {
  readonly id: LeaseId
  /**
   * When to check the lease next; never after its deadline. A keep-alive moves the deadline and leaves this time
   * unchanged.
   */
  readonly wakeAtMs: number
}

interface ActiveLease {
  readonly ttlMs: number
  deadlineMs: number
}

/** Forgotten leases leave stale heap entries. The heap is rebuilt when they outnumber the leases by more than this. */
const staleEntriesMax = 64

export class LeaseDeadlines {
  readonly #leases = new Map<LeaseId, ActiveLease>()
  /** A binary heap by `wakeAtMs`. Invariant: it holds every running lease at least once. */
  #heap: HeapEntry[] = []

  /** Returns true after `grant` or `expireNow`, until `forget` is called. */
  has(id: LeaseId): boolean {
    return this.#leases.has(id)
  }

  grant(id: LeaseId, ttlMs: number, nowMs: number): void {
    assert(ttlMs > 0, 'the TTL of a lease is positive')
    const deadlineMs = nowMs + ttlMs
    this.#leases.set(id, { ttlMs, deadlineMs })
    this.#push({ id, wakeAtMs: deadlineMs })
  }

  /** Returns false when the lease is unknown here, or has already expired. */
  keepAlive(id: LeaseId, nowMs: number): boolean {
    const lease = this.#leases.get(id)
    if (lease === undefined || lease.deadlineMs <= nowMs) return false
    lease.deadlineMs = Math.max(lease.deadlineMs, nowMs + lease.ttlMs)
    return true
  }

  /** 0 when the lease is unknown here, or has expired. */
  leftMs(id: LeaseId, nowMs: number): number {
    return Math.max(0, (this.#leases.get(id)?.deadlineMs ?? nowMs) - nowMs)
  }

  /** Expires a lease immediately, even one that is unknown here. It can no longer be kept alive. */
  expireNow(id: LeaseId, nowMs: number): void {
    const lease = this.#leases.get(id)
    if (lease === undefined) this.#leases.set(id, { ttlMs: 1, deadlineMs: nowMs })
    else lease.deadlineMs = Math.min(lease.deadlineMs, nowMs)
    this.#push({ id, wakeAtMs: nowMs })
  }

  /** Removes a lease that was revoked. The lease may be unknown. */
  forget(id: LeaseId): void {
    this.#leases.delete(id)
    if (this.#heap.length > 2 * this.#leases.size + staleEntriesMax) this.#rebuild()
  }

  /** Removes the heap entries of forgotten leases. They would otherwise stay until their deadlines. */
  #rebuild(): void {
    this.#heap = []
    for (const [id, { deadlineMs }] of this.#leases) this.#push({ id, wakeAtMs: deadlineMs })
  }

  /** Returns at most `limit` expired leases. A lease is returned again until `forget` is called for it. */
  expired(nowMs: number, limit: number): LeaseId[] {
    const ids: LeaseId[] = []
    const toRequeue: HeapEntry[] = []
    while (ids.length < limit) {
      const top = this.#heap[0]
      if (top === undefined || top.wakeAtMs > nowMs) break
      this.#pop()
      const lease = this.#leases.get(top.id)
      if (lease === undefined) continue
      if (lease.deadlineMs > nowMs) {
        toRequeue.push({ id: top.id, wakeAtMs: lease.deadlineMs })
        continue
      }
      // After `expireNow`, a lease may be in the heap twice. Return it once.
      if (ids.includes(top.id)) continue
      ids.push(top.id)
      toRequeue.push({ id: top.id, wakeAtMs: lease.deadlineMs })
    }
    for (const entry of toRequeue) this.#push(entry)
    return ids
  }

  /** The length of the heap. It has entries for all leases, and for some that were forgotten. */
  get heapLength(): number {
    return this.#heap.length
  }

  /** When to call `expired` next; undefined if the heap is empty. The time may be too early, but is never too late. */
  nextWakeMs(): number | undefined {
    return this.#heap[0]?.wakeAtMs
  }

  #push(entry: HeapEntry): void {
    const heap = this.#heap
    let at = heap.length
    heap.push(entry)
    while (at > 0) {
      const parent = (at - 1) >>> 1
      if (heap[parent]!.wakeAtMs <= entry.wakeAtMs) break
      heap[at] = heap[parent]!
      at = parent
    }
    heap[at] = entry
  }

  #pop(): void {
    const heap = this.#heap
    const last = heap.pop()
    if (last === undefined || heap.length === 0) return
    let at = 0
    for (;;) {
      let child = 2 * at + 1
      if (child >= heap.length) break
      if (child + 1 < heap.length && heap[child + 1]!.wakeAtMs < heap[child]!.wakeAtMs) child += 1
      if (heap[child]!.wakeAtMs >= last.wakeAtMs) break
      heap[at] = heap[child]!
      at = child
    }
    heap[at] = last
  }
}
