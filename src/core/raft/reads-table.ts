/**
 * Pending linearizable reads. A leader serves a read once a quorum has acknowledged a heartbeat
 * that was sent after the read arrived. Each such heartbeat carries a round number. One round serves all
 * reads that arrived before it began. A round number is never used twice, so a late response never confirms a
 * newer read.
 *
 * Source: Ongaro's thesis, 6.4.
 */
import { assert } from '../../base/assert.ts'
import type { Index, MemberId } from '../../base/ids.ts'
import type { ReadId } from './types.ts'

export interface Read {
  readonly readId: ReadId
  /** The member that asked: this member, or a follower that sent a message. */
  readonly from: MemberId
  /** The nonce of the member that asked. It distinguishes reads with the same id from before and after a restart. */
  readonly nonce: number
}

interface ConfirmingRead extends Read {
  readonly round: number
  readonly index: Index
}

export class Reads {
  readonly #capacity: number
  /** This member's nonce, chosen at random each time it starts; see `ReadRequest.nonce`. */
  readonly nonce: number
  /** The newest round. Invariant: never decreases. */
  #round = 0
  /** Reads that this leader has to answer and that are not in a round yet. */
  #waiting: Read[] = []
  /** Reads that are in a round. Invariant: round numbers never decrease along the list. */
  #confirming: ConfirmingRead[] = []
  /** Reads that this follower sent to the leader, with the time of each request. */
  #forwarded = new Map<ReadId, number>()

  constructor(capacity: number, nonce: number) {
    assert(capacity > 0, 'the limit allows at least one read')
    this.#capacity = capacity
    this.nonce = nonce
  }

  get round(): number {
    return this.#round
  }
  get count(): number {
    return this.#waiting.length + this.#confirming.length + this.#forwarded.size
  }
  get full(): boolean {
    return this.count >= this.#capacity
  }
  get hasWaiting(): boolean {
    return this.#waiting.length > 0
  }

  add(read: Read): void {
    assert(!this.full, 'the number of reads is within the limit')
    this.#waiting.push(read)
  }

  /** Begins a new round with all waiting reads. They will be answered with the index `commit`. */
  beginRound(commit: Index): number {
    assert(this.#waiting.length > 0, 'a round has at least one read')
    this.#round += 1
    for (const read of this.#waiting) {
      this.#confirming.push({ ...read, round: this.#round, index: commit })
    }
    this.#waiting = []
    return this.#round
  }

  /** Removes and returns the waiting reads, for a leader that needs no round. */
  takeWaiting(): readonly Read[] {
    const reads = this.#waiting
    this.#waiting = []
    return reads
  }

  /**
   * Removes and returns the reads of `round` and of all earlier rounds, because a quorum has acknowledged
   * `round`.
   */
  confirm(round: number): readonly ConfirmingRead[] {
    assert(round <= this.#round, 'an acknowledged round has begun')
    const end = this.#confirming.findIndex((read) => read.round > round)
    return this.#confirming.splice(0, end < 0 ? this.#confirming.length : end)
  }

  forward(readId: ReadId, nowMs: number): void {
    assert(!this.full, 'the number of reads is within the limit')
    assert(!this.#forwarded.has(readId), 'a read id is used once')
    this.#forwarded.set(readId, nowMs)
  }

  /** Removes a forwarded read. Returns whether the read was still waiting. */
  removeForwarded(readId: ReadId): boolean {
    return this.#forwarded.delete(readId)
  }

  /** Removes and returns the forwarded reads that were sent at or before `sentUntilMs`. */
  expireForwarded(sentUntilMs: number): readonly ReadId[] {
    const expired: ReadId[] = []
    for (const [readId, sentMs] of this.#forwarded) {
      if (sentMs > sentUntilMs) break
      expired.push(readId)
    }
    for (const readId of expired) this.#forwarded.delete(readId)
    return expired
  }

  /**
   * Removes and returns all reads. They can no longer be answered, because this member has a new role or a different
   * leader.
   */
  removeAll(): { readonly waiting: readonly Read[]; readonly forwarded: readonly ReadId[] } {
    const abandoned = {
      waiting: [...this.#confirming, ...this.#waiting],
      forwarded: [...this.#forwarded.keys()],
    }
    this.#confirming = []
    this.#waiting = []
    this.#forwarded.clear()
    return abandoned
  }
}
