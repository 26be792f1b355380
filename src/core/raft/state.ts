/**
 * The state of one member in memory, and the few operations that all parts of the core share. The
 * parts (`election`, `replication`, `reads`, `membership`, `transfer`) are functions that take this
 * state.
 */
import { assert, assertPresent } from '../../base/assert.ts'
import { noMember, type Index, type MemberId, type Term } from '../../base/ids.ts'
import { isLearner, isVoter, memberIds } from './config.ts'
import { RaftLog } from './log.ts'
import { Progress } from './progress.ts'
import { Reads } from './reads-table.ts'
import type {
  ConfState,
  Effect,
  HardState,
  Message,
  RaftConfig,
  RandomIntegers,
  RestoredState,
  Role,
  Session,
  SnapshotMessage,
  TraceSink,
} from './types.ts'

export class RaftState {
  readonly id: MemberId
  readonly options: RaftConfig
  readonly random: RandomIntegers
  readonly log: RaftLog

  /** Invariant: never decreases. */
  term: Term
  /** Invariant: within one term it changes at most once, from `noMember`. */
  vote: MemberId
  role: Role = 'follower'
  /**
   * The leader of this term, or `noMember` when unknown. Invariant: equal to `id` exactly when the
   * role is leader.
   */
  leader: MemberId = noMember

  /** The configuration as of the last applied configuration entry or snapshot. */
  config: ConfState
  /** The progress of each member in `memberIds(config)`. Only a leader keeps it up to date. */
  progress = new Map<MemberId, Progress>()
  /** The vote responses in this member's current campaign: true for a granted vote. */
  votes = new Map<MemberId, boolean>()
  /** No membership change enters the log until all entries up to this index are applied. */
  pendingConfigIndex = 0 as Index
  /** The member that leadership is being transferred to; `noMember` when there is no transfer. */
  transferTarget: MemberId = noMember
  /** The size in bytes of the uncommitted entries from this leader's term. Invariant: >= 0. */
  uncommittedBytes = 0
  readonly reads: Reads

  /**
   * The caller's clock, as of the last input that contained the time. Invariant: never decreases.
   */
  nowMs = 0
  electionTimeoutMs: number
  electionJitterMs: number
  voteRefusalMs: number
  heartbeatMs: number
  /**
   * The randomized timeout that the election timer currently uses. Invariant: in [electionTimeoutMs, 2 x
   * electionTimeoutMs - 1].
   */
  randomizedTimeoutMs = 0
  /** When the election timer was last restarted. On a leader, when the current quorum check interval began. */
  electionSinceMs = 0
  /**
   * When the current heartbeat interval began. A pre-candidate uses this timer to repeat its pre-vote requests.
   */
  heartbeatSinceMs = 0

  /** Messages that can be sent immediately, because they do not depend on a write. */
  outbox: (Message | { readonly snapshotMessage: SnapshotMessage })[] = []
  /**
   * Messages to other members or to this member itself that must wait until the current state is
   * durable.
   */
  afterAppend: Message[] = []
  /** Effects that are neither messages nor writes. */
  otherEffects: Effect[] = []

  #lastSession = 0

  constructor(options: RaftConfig, restored: RestoredState, random: RandomIntegers) {
    this.id = options.id
    this.options = options
    this.random = random
    this.log = new RaftLog(restored, options)
    this.term = restored.hardState.term
    this.vote = restored.hardState.vote
    this.config = restored.snapshot.config
    this.electionTimeoutMs = options.electionTimeoutMs
    this.voteRefusalMs = options.voteRefusalMs
    this.electionJitterMs = options.electionJitterMs ?? options.electionTimeoutMs
    this.heartbeatMs = options.heartbeatMs
    this.reads = new Reads(options.maxPendingReads, random.integer(0, 0xffff_ffff))
    const lastTerm = restored.entries.at(-1)?.term ?? 0
    assert(this.term >= lastTerm, 'no entry is of a later term than the hard state')
  }

  get hardState(): HardState {
    return { term: this.term, vote: this.vote, commit: this.log.committed }
  }

  get isLearner(): boolean {
    return isLearner(this.config, this.id)
  }

  /**
   * Whether this member may campaign: it is a voter, and its state machine is not being replaced by
   * a snapshot.
   */
  get promotable(): boolean {
    return isVoter(this.config, this.id) && !this.log.restoring
  }

  /** The ids of all members except this one, in ascending order. */
  get others(): readonly MemberId[] {
    return memberIds(this.config).filter((id) => id !== this.id)
  }

  get electionElapsedMs(): number {
    return this.nowMs - this.electionSinceMs
  }

  trace(level: Parameters<TraceSink>[0], line: () => string): void {
    this.options.trace?.(level, line())
  }

  send(message: Message): void {
    assert(message.to !== this.id && message.to !== noMember, 'a member sends no message to itself')
    assert(message.from === this.id, 'messages name their sender')
    this.outbox.push(message)
  }

  /**
   * Queues `message` until the current state is durable, because a crash must not undo a vote or acknowledgement that
   * was sent. The receiver may be this member itself.
   */
  sendOnceDurable(message: Message): void {
    assert(message.to !== noMember, 'a message has a receiver')
    assert(message.from === this.id, 'messages name their sender')
    this.afterAppend.push(message)
  }

  advanceTo(nowMs: number): void {
    assert(Number.isFinite(nowMs) && nowMs >= this.nowMs, 'the monotonic clock never goes back')
    this.nowMs = nowMs
  }

  restartElectionTimer(): void {
    this.electionSinceMs = this.nowMs
  }

  drawElectionTimeout(): void {
    const timeout = this.electionTimeoutMs
    this.randomizedTimeoutMs = this.random.integer(timeout, timeout + this.electionJitterMs - 1)
    assert(
      this.randomizedTimeoutMs >= timeout,
      'the randomized timeout is not below the election timeout',
    )
  }

  newSession(): Session {
    this.#lastSession += 1
    return this.#lastSession as Session
  }

  /** Creates the progress of a member whose log is still unknown. */
  newProgress(id: MemberId, next: Index): Progress {
    const self = id === this.id
    // This member's own `match` covers only entries that are synced to disk, just like the `match` of a follower.
    const match = self ? this.log.durable : (0 as Index)
    const learner = isLearner(this.config, id)
    const from = Math.max(next, match + 1) as Index
    return new Progress(id, this.newSession(), learner, match, from, this.options)
  }

  progressOf(id: MemberId): Progress {
    return assertPresent(this.progress.get(id), `the progress of member ${id}`)
  }

  check(): void {
    assert((this.role === 'leader') === (this.leader === this.id), 'a leader is its own leader')
    assert(
      this.role === 'leader' || this.transferTarget === noMember,
      'only a leader transfers leadership',
    )
    assert(this.uncommittedBytes >= 0, 'the uncommitted bytes are not negative')
    assert(this.progress.size === memberIds(this.config).length, 'each member is tracked once')
  }
}
