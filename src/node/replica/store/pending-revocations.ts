/**
 * Tracks the lease revocations that this member has proposed, until they are applied. A command identifies its
 * lease only by id, and a client may grant that id again as soon as the lease is gone, so a second revocation could end
 * the new lease. The leader therefore proposes an expiry, or the next part of a revocation, only while no other
 * revocation of the id is pending.
 */
import { isJangadaError } from '../../../base/errors.ts'
import type { Index, Term } from '../../../base/ids.ts'
import type { ApplyResult, LeaseId, LeaseRevokeCommand } from '../../../core/store/types.ts'
import { droppedProposalError, unknownOutcomeError } from '../errors.ts'
import type { Member } from '../member/member.ts'
import type { Committed } from '../member/proposals.ts'

export class PendingRevocations {
  readonly #member: Member
  /** The unsettled proposals for each lease, the oldest first. Invariant: no list is empty. */
  readonly #proposals = new Map<LeaseId, readonly Promise<Committed>[]>()
  /**
   * The last log index at the time of the latest revocation timeout. That revocation can still take effect until the
   * store has applied this index.
   */
  #timedOut: { readonly term: Term; readonly lastIndex: Index } | undefined

  constructor(member: Member) {
    this.#member = member
  }

  /**
   * Whether a revocation of the lease may be pending. After a timeout, this is true for all leases until the store has
   * applied every entry that was in the log at the time of the timeout.
   */
  mayInclude(id: LeaseId): boolean {
    if (this.#proposals.has(id)) return true
    const { leadership, store } = this.#member
    // A timeout in an earlier term is irrelevant: a leader applies that term's entries before it starts its
    // controllers.
    return this.#timedOut?.term === leadership.term && store.appliedIndex < this.#timedOut.lastIndex
  }

  /** Rejects like `Member.propose`. */
  async propose(command: LeaseRevokeCommand): Promise<Committed> {
    const { id } = command
    const proposal = this.#member.propose(command)
    this.#proposals.set(id, [...(this.#proposals.get(id) ?? []), proposal])
    try {
      return await proposal
    } catch (error) {
      if (isJangadaError(error, 'JGD_OUTCOME_UNKNOWN')) {
        const { term, lastIndex } = this.#member.status()
        this.#timedOut = { term, lastIndex }
      }
      throw error
    } finally {
      const others = this.#proposals.get(id)?.filter((each) => each !== proposal) ?? []
      if (others.length === 0) this.#proposals.delete(id)
      else this.#proposals.set(id, others)
    }
  }

  /**
   * Continues a lease's revocation by deleting the next batch of its keys. Never begins a new revocation. If the
   * revocation is already complete, the result is the refusal `leaseUnknown`. Rejects like `Member.propose` and
   * `Member.barrier`.
   */
  async continue(id: LeaseId): Promise<ApplyResult | undefined> {
    // Confirm leadership first: a deposed leader might not have the command that began the revocation.
    if (this.#member.leadership.role === 'leader') await this.#member.barrier()
    const { leadership, store } = this.#member
    const { role, term } = leadership
    // The entries of earlier terms must be applied first: they may contain revocations that this class does not track.
    if (role !== 'leader' || store.appliedTerm !== term) throw droppedProposalError('notLeader')
    if (!store.isRevoking(id)) {
      return { kind: 'refused', reason: 'leaseUnknown', revision: store.revision }
    }
    const pending = this.#proposals.get(id)?.at(-1)
    if (pending === undefined && this.mayInclude(id)) {
      throw unknownOutcomeError('the revocation of a lease has timed out')
    }
    const { result } = await (pending ?? this.propose({ kind: 'leaseRevoke', id, term }))
    if (result?.kind === 'refused' && result.reason === 'staleTerm') {
      throw droppedProposalError('notLeader')
    }
    return result
  }
}
