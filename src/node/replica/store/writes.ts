/** The writes of `StoreAccess`, which are the same on a member and on a worker. */
import { assert } from '../../../base/assert.ts'
import { toHex } from '../../../base/encoding/bytes.ts'
import { JangadaError } from '../../../base/errors.ts'
import type { Revision } from '../../../base/ids.ts'
import type { ApplyResult, Command, LeaseId, Transaction } from '../../../core/store/types.ts'
import type { Entropy } from '../../../ports/entropy.ts'
import { refusedCommandError } from '../errors.ts'
import type { TransactionResult } from '../store-access.ts'

const leaseIdBytes = 12

export abstract class StoreWrites {
  readonly #entropy: Entropy

  constructor(entropy: Entropy) {
    this.#entropy = entropy
  }

  /**
   * Commits and applies one command through the leader. Rejects like `StoreAccess.transact`. Revoking a lease can take
   * several commands, and `isContinuation` marks all but the first: see `PendingRevocations.continue`.
   */
  protected abstract propose(command: Command, isContinuation?: boolean): Promise<ApplyResult>

  async transact(transaction: Transaction): Promise<TransactionResult> {
    const result = await this.propose({ kind: 'transaction', transaction })
    if (result.kind === 'refused') throw refusedCommandError(result.reason)
    assert(result.kind === 'transaction', 'the result of a transaction is a transaction result')
    return result
  }

  async leaseGrant(ttlMs: number, id = toHex(this.#entropy.bytes(leaseIdBytes))): Promise<LeaseId> {
    const result = await this.propose({ kind: 'leaseGrant', id, ttlMs })
    if (result.kind === 'refused') throw refusedCommandError(result.reason)
    return id
  }

  async leaseRevoke(id: LeaseId): Promise<void> {
    // Each command deletes a limited number of keys.
    for (let hasBegun = false; ; hasBegun = true) {
      const result = await this.propose({ kind: 'leaseRevoke', id, term: undefined }, hasBegun)
      // Once a revocation has begun, the leader also continues it on its own, and may finish before this loop does.
      if (result.kind === 'refused' && result.reason === 'leaseUnknown' && hasBegun) return
      if (result.kind === 'refused') throw refusedCommandError(result.reason)
      if (result.kind !== 'leaseRevoked')
        throw new JangadaError('JGD_INTERNAL', 'the result of a revocation has another kind')
      if (result.left === 0) return
    }
  }

  async compact(revision: Revision): Promise<void> {
    const result = await this.propose({ kind: 'compact', revision })
    if (result.kind === 'refused') throw refusedCommandError(result.reason)
  }
}
