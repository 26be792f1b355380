/** Checks the store's quota before a command enters the leader's log. */
import { JangadaError } from '../../../base/errors.ts'
import type { Revision } from '../../../base/ids.ts'
import { quotaLimit, isUserData } from '../../../core/records/keyspace.ts'
import {
  defaultQuotaBytes,
  quotaAllows,
  maxLeases,
  systemReserveBytes,
  usedBytes,
} from '../../../core/store/quota.ts'
import type { Store } from '../../../core/store/store.ts'
import type { Command } from '../../../core/store/types.ts'
import type { Clock } from '../../../ports/clock.ts'
import type { QuotaUsage } from '../store-access.ts'

const limitKey = quotaLimit.key('limit')

export class QuotaGate {
  readonly #store: () => Store
  readonly #clock: Clock
  /** The quota setting as it was last read. */
  #limit: { readonly at: Revision; readonly bytes: number } | undefined
  #refusedAtMs: number | undefined

  /** `store` is called each time, because a snapshot from the leader replaces the store. */
  constructor(store: () => Store, clock: Clock) {
    this.#store = store
    this.#clock = clock
  }

  /**
   * Throws JGD_STORE_FULL or JGD_TOO_MANY before anything is proposed. Commands that are already in progress are not
   * counted, so the store can end up above either limit.
   */
  check(command: Command): void {
    const store = this.#store()
    if (command.kind === 'leaseGrant' && store.size.leases >= maxLeases) {
      throw new JangadaError(
        'JGD_TOO_MANY',
        `the store has ${maxLeases} leases, which is the limit`,
        {
          hint: 'use one lease for many keys, and revoke unused leases: jangada kv lease --help',
        },
      )
    }
    const { quotaBytes } = this
    if (quotaAllows({ store, command, quotaBytes, isUserData })) return
    this.#refusedAtMs = this.#clock.monotonicMs()
    throw storeFullError(this.usage())
  }

  get quotaBytes(): number {
    const item = this.#store().get(limitKey)
    if (item === undefined) return defaultQuotaBytes
    if (this.#limit?.at !== item.modRevision) {
      const bytes = quotaLimit.read(item)?.value.bytes ?? defaultQuotaBytes
      this.#limit = { at: item.modRevision, bytes }
    }
    return this.#limit.bytes
  }

  usage(): QuotaUsage {
    const { quotaBytes } = this
    const reserveBytes = systemReserveBytes(quotaBytes)
    return { usedBytes: usedBytes(this.#store()), quotaBytes, reserveBytes }
  }

  /**
   * Milliseconds since this member last refused a write for lack of space; undefined if it never
   * did.
   */
  get sinceRefusalMs(): number | undefined {
    if (this.#refusedAtMs === undefined) return undefined
    return this.#clock.monotonicMs() - this.#refusedAtMs
  }
}

/** `need` says what does not fit, if it is more than the request itself. */
export function storeFullError(usage: QuotaUsage, need = ''): JangadaError {
  const { used, available } = quotaInMiB(usage)
  const message = `the store is full: ${used} of ${available} MiB are used${need}`
  return new JangadaError('JGD_STORE_FULL', message, {
    hint: 'delete keys (jangada kv rm --prefix), or raise the quota: jangada kv quota SIZE',
    details: usage,
  })
}

/**
 * Returns `used` and `available` in MiB. `available` is the quota minus the reserve for Jangada's own records. It is
 * the total that users may fill, not the space that is left.
 */
export function quotaInMiB({ usedBytes: used, quotaBytes, reserveBytes }: QuotaUsage): {
  readonly used: string
  readonly available: string
} {
  const text = (bytes: number): string => (bytes / 1_048_576).toFixed(1)
  return { used: text(used), available: text(quotaBytes - reserveBytes) }
}
