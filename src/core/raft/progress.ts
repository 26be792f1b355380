/**
 * The leader's view of one member's log. It also controls how fast the leader may send to that
 * member.
 *
 *   probe      one message at a time, until the leader knows where the logs agree
 *   replicate  messages without waiting for responses, up to the inflight bounds
 *   snapshot   no messages until the snapshot has arrived or failed
 *
 * All transitions between the states are methods of this class.
 */
import { assert, assertNever } from '../../base/assert.ts'
import type { Index, MemberId } from '../../base/ids.ts'
import { Inflights } from './inflights.ts'
import type { ProgressState, ProgressStatus, RaftConfig, Session } from './types.ts'

export class Progress {
  readonly id: MemberId
  /**
   * Lets the leader recognise stale responses, sent before the member was removed and added again (see `Session`).
   * Invariant: within one leader term, no two `Progress` objects have the same session.
   */
  readonly session: Session
  readonly inflights: Inflights
  learner: boolean
  /** Whether the leader has heard from the member since the last quorum check. */
  recentlyActive = false
  /**
   * When the leader last sent an append, last sent a heartbeat, and last received a response to either.
   */
  appendAtMs = -Infinity
  heartbeatAtMs = -Infinity
  answeredAtMs = -Infinity
  /** The newest round of heartbeats for linearizable reads (`reads.ts`) that this member has acknowledged. */
  ackedRound = 0

  #state: ProgressState = 'probe'
  /** The last index that the member reported durable. Invariant: 0 <= match < next. */
  #match: Index
  /** The first index of the next append. In `replicate` it is ahead of the acknowledged index. */
  #next: Index
  /**
   * The last index of the snapshot that is being sent. Invariant: 0 unless the state is `snapshot`.
   */
  #pendingSnapshot = 0 as Index
  /** While true, the leader sends no appends. A response to an append or a heartbeat ends the pause. */
  #paused = false
  /** The highest commit index sent to the member. Appends that are known to be lost do not count. */
  #sentCommit = 0 as Index

  constructor(
    id: MemberId,
    session: Session,
    learner: boolean,
    match: Index,
    next: Index,
    limits: Pick<RaftConfig, 'maxInflightMessages' | 'maxInflightBytes'>,
  ) {
    this.id = id
    this.session = session
    this.learner = learner
    this.#match = match
    this.#next = next
    this.inflights = new Inflights(limits.maxInflightMessages, limits.maxInflightBytes)
    this.#check()
  }

  get state(): ProgressState {
    return this.#state
  }
  get match(): Index {
    return this.#match
  }
  get next(): Index {
    return this.#next
  }
  get pendingSnapshot(): Index {
    return this.#pendingSnapshot
  }
  get paused(): boolean {
    return this.#state === 'snapshot' || this.#paused
  }

  becomeProbe(): void {
    const afterSnapshot = this.#state === 'snapshot' ? this.#pendingSnapshot + 1 : 0
    this.#enter('probe')
    this.#next = Math.max(this.#match + 1, afterSnapshot) as Index
    this.#capSentCommit()
    this.#check()
  }

  becomeReplicate(): void {
    this.#enter('replicate')
    this.#next = (this.#match + 1) as Index
    this.#check()
  }

  becomeSnapshot(snapshotIndex: Index): void {
    assert(snapshotIndex > this.#match, 'a snapshot goes only to a member that lacks its entries')
    this.#enter('snapshot')
    this.#pendingSnapshot = snapshotIndex
    this.#next = (snapshotIndex + 1) as Index
    this.#sentCommit = snapshotIndex
    this.#check()
  }

  /**
   * Ends the transfer of a snapshot. The index of a failed snapshot is forgotten, so that probing
   * starts after `match`.
   */
  endSnapshot(ok: boolean): void {
    assert(this.#state === 'snapshot', 'a snapshot was being sent')
    if (!ok) this.#pendingSnapshot = 0 as Index
    this.becomeProbe()
    // After a successful transfer, the member's response will report where its log ends. The leader waits for that
    // response or a heartbeat response, because until then it could only guess what to send. After a failure the
    // leader waits too, because the connection may be broken.
    this.#paused = true
  }

  /**
   * Records that an append was sent with `entries` entries of `bytes` bytes, starting at `next`.
   */
  recordSentEntries(entries: number, bytes: number): void {
    assert(!this.paused, 'nothing is sent to a paused member')
    switch (this.#state) {
      case 'replicate':
        if (entries > 0) {
          this.#next = (this.#next + entries) as Index
          this.inflights.add((this.#next - 1) as Index, bytes)
        }
        // When `inflights` is full, an empty append serves as a probe. After one probe the leader waits
        // for a response.
        this.#paused = this.inflights.full
        break
      case 'probe':
        if (entries > 0) this.#paused = true
        break
      case 'snapshot':
        assert(false, 'no append is sent during a snapshot')
        break
      default:
        assertNever(this.#state)
    }
    this.#check()
  }

  recordSentCommit(commit: Index): void {
    this.#sentCommit = commit
  }

  /** Whether the member's commit index could rise if the leader sent it `commit`. */
  canBumpCommit(commit: Index): boolean {
    return commit > this.#sentCommit && this.#sentCommit < this.#next - 1
  }

  /**
   * Records that the member has everything up to `match`. Returns false when this was known
   * already.
   */
  maybeUpdate(match: Index): boolean {
    if (match <= this.#match) return false
    this.#match = match
    this.#next = Math.max(this.#next, match + 1) as Index
    this.#paused = false
    this.#check()
    return true
  }

  /**
   * Handles the rejection of an append whose `prevIndex` was `rejected`. The last entry that both
   * logs share is at or before `hint`. Returns false for a stale rejection of an older append.
   */
  maybeDecrease(rejected: Index, hint: Index): boolean {
    if (this.#state === 'replicate') {
      if (rejected <= this.#match) return false
      this.#next = (this.#match + 1) as Index
    } else {
      if (this.#next - 1 !== rejected) return false
      this.#next = Math.max(Math.min(rejected, hint + 1), this.#match + 1) as Index
    }
    this.#capSentCommit()
    this.#paused = false
    this.#check()
    return true
  }

  recordResponse(nowMs: number): void {
    this.recentlyActive = true
    this.answeredAtMs = nowMs
  }

  /**
   * Unpauses appends after a heartbeat response: the connection works, so the leader may try another append.
   */
  resume(): void {
    this.#paused = false
  }

  status(): ProgressStatus {
    return {
      id: this.id,
      state: this.#state,
      match: this.#match,
      next: this.#next,
      learner: this.learner,
      paused: this.paused,
      recentlyActive: this.recentlyActive,
      pendingSnapshot: this.#pendingSnapshot,
      inflightMessages: this.inflights.count,
      inflightBytes: this.inflights.bytes,
      inflightFull: this.inflights.full,
    }
  }

  #enter(state: ProgressState): void {
    this.#state = state
    this.#paused = false
    this.#pendingSnapshot = 0 as Index
    this.inflights.reset()
  }

  #capSentCommit(): void {
    this.#sentCommit = Math.min(this.#sentCommit, this.#next - 1) as Index
  }

  #check(): void {
    assert(this.#match >= 0 && this.#match < this.#next, '0 <= match < next')
    assert(
      this.#state === 'snapshot' || this.#pendingSnapshot === 0,
      'a snapshot is pending only in the state "snapshot"',
    )
    assert(
      this.#state === 'replicate' || this.inflights.count === 0,
      'messages in flight are counted only in the state "replicate"',
    )
  }
}
