/**
 * The leader's writes bypass the store's quota. So a request for more replicas, which is small itself, must have space
 * for the records that the leader will write for them.
 */
import { keyOverheadBytes } from '../../core/store/quota.ts'
import type { StoreContext } from '../cluster-state/record-access.ts'
import { storeFullError } from '../replica/store/quota-gate.ts'

/** An estimate for the three records of a replica: its unit, its placement and its state. */
const replicaBytes = 3 * (keyOverheadBytes + 400)

/** Rejects with JGD_STORE_FULL. */
export async function requireSpaceForReplicas(
  { store }: StoreContext,
  added: number,
): Promise<void> {
  const usage = added > 0 ? (await store.view()).quotaUsage : undefined
  if (usage === undefined || usage.usedBytes + added * replicaBytes <= usage.quotaBytes) return
  const neededKiB = Math.ceil((added * replicaBytes) / 1024)
  throw storeFullError(usage, `, and the new replicas need about ${neededKiB} KiB`)
}
