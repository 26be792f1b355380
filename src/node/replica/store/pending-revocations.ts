/** Tracks the revocations of leases that this member has proposed, until they are applied. */
import { isJangadaError } from '../../../base/errors.ts'
import type { Index, Term } from '../../../base/ids.ts'
import type { LeaseId, LeaseRevokeCommand } from '../../../core/store/types.ts'
import type { Member } from '../member/member.ts'
import type { Committed } from '../member/proposals.ts'

export class PendingRevocations {
  readonly #member: Member
  /** The number of unsettled proposals for each lease. Invariant: no count is 0. */
  readonly #counts = new Map<LeaseId, number>()
  /** The end of the log when a revocation last timed out. Its entry may still be applied, up to this index. */
  #timedOut: { readonly term: Term; readonly lastIndex: Index } | undefined

  constructor(member: Member) {
    this.#member = member
  }

  /** After a timeout, this is true for all leases until the store has caught up with the log of that moment. */
  mayInclude(id: LeaseId): boolean {
    if (this.#counts.has(id)) return true
    const { leadership, store } = this.#member
    // A leader applies the entries of earlier terms before it starts its controllers.
    return this.#timedOut?.term === leadership.term && store.appliedIndex < this.#timedOut.lastIndex
  }

  /** Rejects like `Member.propose`. */
  async propose(command: LeaseRevokeCommand): Promise<Committed> {
    this.#count(command.id, 1)
    try {
      return await this.#member.propose(command)
    } catch (error) {
      if (isJangadaError(error, 'JGD_OUTCOME_UNKNOWN')) {
        const { term, lastIndex } = this.#member.status()
        this.#timedOut = { term, lastIndex }
      }
      throw error
    } finally {
      this.#count(command.id, -1)
    }
  }

  #count(id: LeaseId, change: number): void {
    const count = (this.#counts.get(id) ?? 0) + change
    if (count === 0) this.#counts.delete(id)
    else this.#counts.set(id, count)
  }
}
