/**
 * A key with a lease lives for at least the lease's TTL, counted from when the last acknowledged keep-alive was sent,
 * even if the leader changes. Once keep-alives stop, the key is eventually deleted.
 */
import type { LeaseHolders } from '../actors/lease-holders.ts'
import { keyOf } from '../committed-records.ts'
import type { SimulatedCluster } from '../cluster.ts'
import { assertHolds, type Invariant } from './invariant.ts'

const name = 'leases'
/** The leader's clock may run 1.2 % faster than the simulation's true time. */
const clockErrorMax = 0.012

export function leases({ records, time }: SimulatedCluster, holders: LeaseHolders): Invariant {
  return {
    name,
    revision: (batch) => {
      for (const event of batch.events) {
        if (event.kind !== 'delete') continue
        const lease = holders.leaseOf(keyOf(event))
        if (lease === undefined) continue
        const keptMs = time.nowMs - lease.lastKeepAliveMs
        const text = `${keyOf(event)} was deleted ${keptMs} ms after the last keep-alive of its lease of ${lease.ttlMs} ms`
        assertHolds(keptMs >= lease.ttlMs * (1 - clockErrorMax), name, text)
      }
    },
    atEnd: () => {
      for (const key of holders.abandoned) {
        assertHolds(
          records.get(key) === undefined,
          name,
          `${key} still exists, although its lease has no more keep-alives`,
        )
      }
    },
  }
}
