/**
 * The quota limits how much space the live keys may take. This file decides which writes are
 * admitted when the quota is nearly used up.
 *
 * The quota is not part of applying a command. The leader checks the quota before it proposes a command, so
 * members with different versions or settings still reach the same state. The store may exceed the quota by the
 * size of the commands that are already in progress. Old revisions of keys are not counted: they have their own bounds
 * (`HistoryLimits`).
 */
import type { Store } from './store.ts'
import type { Command, Operation } from './types.ts'

/** With 256-byte values, about two million keys. */
export const defaultQuotaBytes = 1_073_741_824
/** A smaller quota would leave no space for the system's own records. */
export const quotaBytesMin = 1_048_576
/** The approximate memory overhead per key, excluding the key's characters and its value. */
export const keyOverheadBytes = 256
export const leaseOverheadBytes = 512
/** Bounded because a new leader reads all leases before it revokes the first expired one. */
export const maxLeases = 100_000
const reserveBytesMax = 64 * 1_048_576
/**
 * Even a full store admits a write of Jangada's own records if the write adds at most this many
 * bytes. Events and unit states are that small.
 */
const smallGrowthBytes = 8192

/** The bytes that stay free for the system's own keys when users' writes are already refused. */
export const systemReserveBytes = (quotaBytes: number): number =>
  Math.min(reserveBytesMax, Math.floor(quotaBytes / 8))

/** The bytes that count against the quota. They are the same on every member at one revision. */
export function usedBytes(store: Store): number {
  const { liveBytes, liveKeys, leases } = store.size
  return liveBytes + liveKeys * keyOverheadBytes + leases * leaseOverheadBytes
}

export interface QuotaInput {
  readonly store: Store
  readonly command: Command
  readonly quotaBytes: number
  /** Whether a key holds the data of users. All other keys are the system's. */
  readonly isUserData: (key: string) => boolean
}

/**
 * Returns whether a command may be proposed. These are always admitted: commands that do not grow the store, small
 * system writes (`smallGrowthBytes`), and the leader's own decisions, which carry its term.
 */
export function quotaAllows({ store, command, quotaBytes, isUserData }: QuotaInput): boolean {
  const used = usedBytes(store)
  const userQuotaBytes = quotaBytes - systemReserveBytes(quotaBytes)
  if (command.kind === 'leaseGrant') return used + leaseOverheadBytes <= userQuotaBytes
  if (command.kind !== 'transaction' || command.transaction.term !== undefined) return true
  const branches = [command.transaction.then, command.transaction.otherwise]
  const writesUserKeys = branches.some((branch) =>
    branch.some((operation) => operation.kind === 'put' && isUserData(operation.key)),
  )
  const limit = writesUserKeys ? userQuotaBytes : quotaBytes
  // Usually the store is far below the quota, so there is no need to read the items that a write replaces.
  if (used + Math.max(...branches.map(bytesPut)) <= limit) return true
  const growth = Math.max(...branches.map((branch) => growthOf(store, branch)))
  if (growth <= (writesUserKeys ? 0 : smallGrowthBytes)) return true
  return used + growth <= limit
}

const bytesPut = (operations: readonly Operation[]): number =>
  operations.reduce((sum, operation) => sum + (operation.kind === 'put' ? sizeOf(operation) : 0), 0)

const sizeOf = ({ key, value }: { readonly key: string; readonly value: Uint8Array }): number =>
  key.length + value.length + keyOverheadBytes

/**
 * Returns the number of bytes by which the operations grow the store. The space that a range
 * deletion frees is not counted.
 */
function growthOf(store: Store, operations: readonly Operation[]): number {
  let growth = 0
  const freed = new Set<string>()
  for (const operation of operations) {
    if (
      operation.kind === 'range' ||
      (operation.kind === 'delete' && operation.rangeEnd !== undefined)
    )
      continue
    if (operation.kind === 'put') growth += sizeOf(operation)
    // A key may be deleted many times in one transaction, but it frees its space once.
    if (freed.has(operation.key)) continue
    freed.add(operation.key)
    const currentItem = store.get(operation.key)
    if (currentItem !== undefined) growth -= sizeOf(currentItem)
  }
  return growth
}
