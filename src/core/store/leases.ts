/**
 * The existing leases and the keys that are attached to them. For their deadlines, see
 * `lease-deadlines.ts`.
 */
import { assert } from '../../base/assert.ts'
import { OrderedMap } from './ordered-map.ts'
import type { Lease, LeaseId } from './types.ts'

export interface LeaseState extends Lease {
  /** The revocation has begun: no more keys may be attached. */
  revoking: boolean
  /** Ordered, so that every member deletes the same keys first. */
  readonly keys: OrderedMap<true>
}

/** Invariant: if an existing key is attached to a lease, that lease is in this collection and has the key in `keys`. */
export class Leases {
  readonly #leases = new OrderedMap<LeaseState>()

  get size(): number {
    return this.#leases.size
  }

  get(id: LeaseId): LeaseState | undefined {
    return this.#leases.get(id)
  }

  /** Returns true when keys can be attached to the lease. */
  isUsable(id: LeaseId): boolean {
    return this.#leases.get(id)?.revoking === false
  }

  add(id: LeaseId, ttlMs: number, revoking = false): void {
    assert(this.#leases.get(id) === undefined, 'a lease is granted once')
    this.#leases.set(id, { id, ttlMs, revoking, keys: new OrderedMap() })
  }

  remove(id: LeaseId): void {
    assert(this.#leases.get(id)?.keys.size === 0, 'a lease is removed only after its last key')
    this.#leases.delete(id)
  }

  /** Moves `key` from one lease to another. Undefined means no lease. */
  move(key: string, from: LeaseId | undefined, to: LeaseId | undefined): void {
    if (from === to) return
    if (from !== undefined) this.#leases.get(from)?.keys.delete(key)
    if (to === undefined) return
    const lease = this.#leases.get(to)
    assert(lease !== undefined, 'the lease of a key exists')
    lease.keys.set(key, true)
  }

  /** Visits the leases with ids after `after`, in order, until `visit` returns false. */
  scan(after: LeaseId, visit: (lease: LeaseState) => boolean): void {
    this.#leases.scan(`${after}\0`, undefined, (_, lease) => visit(lease))
  }
}
