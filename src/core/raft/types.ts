/**
 * The types of the consensus core: inputs (`Input`), effects (`Effect`), messages between members
 * (`Message`), and stored state (`Entry`, `HardState`, `SnapshotRef`).
 *
 * The core is a pure state machine. It never uses disk, network or clock. A driver passes inputs to
 * it, takes the effects, and carries them out in the given order.
 */
import type { Index, MemberId, Term } from '../../base/ids.ts'

declare const brand: unique symbol
type Branded<T, B extends string> = T & { readonly [brand]: B }

/**
 * Chosen by the caller of `propose` and `changeMembers`. The effect that reports the outcome carries the same id.
 */
export type ProposalId = Branded<number, 'ProposalId'>
/** Chosen by the caller of `readIndex`; never used twice in the life of one `Raft` object. */
export type ReadId = Branded<number, 'ReadId'>
/** Identifies one `append` effect. Tokens grow by one; durability is reported in their order. */
export type AppendToken = Branded<number, 'AppendToken'>
/**
 * Identifies one period in which a leader replicates to one member. The period lasts as long as the leader tracks
 * that member. Replication messages and their responses contain the session. So the leader can
 * ignore responses from before a member was removed and added again.
 */
export type Session = Branded<number, 'Session'>

// ---------------------------------------------------------------- members

/**
 * The members of a Raft group. All lists are sorted in ascending order and contain no id twice.
 *
 * Invariants: `outgoing` is empty exactly when the configuration is not joint; `learners` shares no
 * id with `voters` or `outgoing`; `learnersNext` is a subset of `outgoing` and is empty unless
 * joint; `autoLeave` is false unless joint.
 */
export interface ConfState {
  readonly voters: readonly MemberId[]
  /** The voters from before a joint change. Elections and commits need a majority of both `outgoing` and `voters`. */
  readonly outgoing: readonly MemberId[]
  readonly learners: readonly MemberId[]
  /** Voters of `outgoing` that become learners when the joint configuration is left. */
  readonly learnersNext: readonly MemberId[]
  /** Whether the leader leaves the joint configuration automatically, as soon as it has applied that configuration. */
  readonly autoLeave: boolean
}

export interface MemberStep {
  /**
   * `update` changes nothing. It exists only because etcd's Raft test scripts, which this core also runs, contain it.
   */
  readonly kind: 'addVoter' | 'addLearner' | 'remove' | 'update'
  readonly id: MemberId
}

/**
 * A change of membership. It takes effect, on each member, when its entry is applied.
 * `simple` may change at most one voter; anything more goes through a joint configuration.
 */
export type MemberChange =
  | { readonly kind: 'simple'; readonly steps: readonly MemberStep[] }
  | {
      readonly kind: 'enterJoint'
      readonly steps: readonly MemberStep[]
      readonly autoLeave: boolean
    }
  | { readonly kind: 'leaveJoint' }

// ---------------------------------------------------------------- stored state

/** One position of the log. `data` is opaque to the core and may be empty. */
export type Entry = NormalEntry | ConfigEntry

export interface NormalEntry {
  readonly kind: 'normal'
  readonly index: Index
  readonly term: Term
  readonly data: Uint8Array
}

export interface ConfigEntry {
  readonly kind: 'config'
  readonly index: Index
  readonly term: Term
  readonly change: MemberChange
}

/** The state that must survive a crash, besides the entries. */
export interface HardState {
  readonly term: Term
  /** The member that this member voted for in `term`; `noMember` when it has not voted. */
  readonly vote: MemberId
  /**
   * The commit index. Invariant: it is never written before the entry or snapshot that it refers to.
   */
  readonly commit: Index
}

/** Identifies a snapshot. The driver keeps the bytes of the snapshot; the core never sees them. */
export interface SnapshotRef {
  /** The last index the snapshot covers. */
  readonly index: Index
  readonly term: Term
  /** The configuration as of `index`. */
  readonly config: ConfState
}

/**
 * The state that a member starts with after a restart. A new member of an existing cluster starts
 * with `emptyRestoredState`. The first member starts with a snapshot at index 1 or higher whose
 * configuration names it as the only voter.
 */
export interface RestoredState {
  readonly hardState: HardState
  /** The snapshot the state machine has been restored from; index 0 when there is none. */
  readonly snapshot: SnapshotRef
  /**
   * The entries that the log still contains, without gaps, up to its end. They may begin at or
   * before `snapshot.index` (those entries help slow followers), but never after
   * `snapshot.index + 1`.
   */
  readonly entries: readonly Entry[]
}

// ---------------------------------------------------------------- messages between members

/** Every message contains its sender, its receiver and the sender's term. */
interface Envelope {
  readonly from: MemberId
  readonly to: MemberId
  readonly term: Term
}

export interface AppendMessage extends Envelope {
  readonly kind: 'append'
  readonly session: Session
  /**
   * The index of the entry before `entries`. The follower accepts `entries` only if it has that
   * entry.
   */
  readonly prevIndex: Index
  readonly prevTerm: Term
  readonly entries: readonly Entry[]
  readonly commit: Index
}

/** The follower's log is durable and equal to the leader's log up to and including `match`. */
export interface AppendAccepted extends Envelope {
  readonly kind: 'appendAccepted'
  readonly session: Session
  readonly match: Index
}

/** The follower did not have the entry at `rejected` with the leader's term. */
export interface AppendRejected extends Envelope {
  readonly kind: 'appendRejected'
  readonly session: Session
  /** `prevIndex` of the rejected append. */
  readonly rejected: Index
  /**
   * The last entry that both logs share is at or before `hintIndex`. The follower's entry at
   * `hintIndex` has the term `hintTerm`.
   */
  readonly hintIndex: Index
  readonly hintTerm: Term
}

export interface HeartbeatMessage extends Envelope {
  readonly kind: 'heartbeat'
  readonly session: Session
  /** The commit index, but at most the last index that this follower has acknowledged. */
  readonly commit: Index
  /**
   * The number of the newest read round: a round of heartbeats that confirms leadership for linearizable reads. 0
   * before the first round. The response echoes the number.
   */
  readonly readRound: number
}

export interface HeartbeatResponse extends Envelope {
  readonly kind: 'heartbeatResponse'
  readonly session: Session
  readonly readRound: number
}

/**
 * The receiver's driver first receives and checks all bytes of the snapshot. Only then does it pass this message to
 * the core. If the core accepts the snapshot, it returns an `append` effect with the field `snapshot` set.
 */
export interface SnapshotMessage extends Envelope {
  readonly kind: 'snapshot'
  readonly session: Session
  readonly snapshot: SnapshotRef
}

/**
 * The sender's commit index and the term of that entry. Vote messages contain them, because without
 * a leader no other message spreads the commit index. Without these fields, some members might not learn that a
 * membership change is committed. The election could then deadlock, with all members waiting for each other's votes.
 */
interface Committed {
  readonly commit: Index
  readonly commitTerm: Term
}

/** Asks for a vote in `term`. */
export interface VoteRequest extends Envelope, Committed {
  readonly kind: 'voteRequest'
  readonly lastIndex: Index
  readonly lastTerm: Term
  /**
   * Whether the leader itself asked for this election. Voters then respond even if they have just heard from
   * the leader.
   */
  readonly transfer: boolean
}

export interface VoteResponse extends Envelope, Committed {
  readonly kind: 'voteResponse'
  readonly granted: boolean
}

/**
 * Asks whether the receiver would vote for the sender in `term`. The sender has not entered that
 * term yet.
 */
export interface PreVoteRequest extends Envelope, Committed {
  readonly kind: 'preVoteRequest'
  readonly lastIndex: Index
  readonly lastTerm: Term
}

/**
 * `term` is the term of the request when the vote is granted, and the sender's own term when it is
 * refused.
 */
export interface PreVoteResponse extends Envelope, Committed {
  readonly kind: 'preVoteResponse'
  readonly granted: boolean
}

/** Tells a leader or candidate of an older term that its term is over. */
export interface NewerTerm extends Envelope {
  readonly kind: 'newerTerm'
}

/** Tells the target of a leadership transfer to start an election immediately. */
export interface TimeoutNow extends Envelope {
  readonly kind: 'timeoutNow'
}

/** A follower asks the leader for a read index. */
export interface ReadRequest extends Envelope {
  readonly kind: 'readRequest'
  readonly readId: ReadId
  /**
   * A random number that each `Raft` object chooses. It ensures that a restarted member never accepts a response to
   * a request from before its restart.
   */
  readonly nonce: number
}

export interface ReadResponse extends Envelope {
  readonly kind: 'readResponse'
  readonly readId: ReadId
  readonly nonce: number
  readonly index: Index
}

export type Message =
  | AppendMessage
  | AppendAccepted
  | AppendRejected
  | HeartbeatMessage
  | HeartbeatResponse
  | SnapshotMessage
  | VoteRequest
  | VoteResponse
  | PreVoteRequest
  | PreVoteResponse
  | NewerTerm
  | TimeoutNow
  | ReadRequest
  | ReadResponse

export type MessageKind = Message['kind']

// ---------------------------------------------------------------- inputs

export interface Proposal {
  readonly proposalId: ProposalId
  readonly data: Uint8Array
}

/**
 * `nowMs` is the caller's monotonic clock; it never goes back. After a stall, the driver must pass
 * the waiting messages first and the tick after them. Otherwise the tick treats the other members
 * as silent.
 */
export type Input =
  | { readonly kind: 'tick'; readonly nowMs: number }
  /**
   * On the leader, with `delayCommitIndex`: sends the commit index to members that have not
   * received it yet.
   */
  | { readonly kind: 'sendCommitIndex' }
  | { readonly kind: 'receive'; readonly message: Message; readonly nowMs: number }
  /**
   * Each proposal is accepted or dropped on its own. The accepted proposals go to each follower in
   * one append message. A driver collects the proposals of one turn of its event loop.
   */
  | { readonly kind: 'propose'; readonly proposals: readonly Proposal[] }
  | {
      readonly kind: 'changeMembers'
      readonly proposalId: ProposalId
      readonly change: MemberChange
    }
  /**
   * Requests a linearizable read. With `nowMs`, the heartbeats for this read are recorded as sent at that time, which
   * postpones the next periodic heartbeats.
   */
  | { readonly kind: 'readIndex'; readonly readId: ReadId; readonly nowMs?: number }
  | { readonly kind: 'transfer'; readonly to: MemberId }
  /** Starts an election now, without waiting for the timeout. */
  | { readonly kind: 'campaign' }
  /** Forgets the current leader without changing the term. Only followers and learners do this. */
  | { readonly kind: 'forgetLeader' }
  /**
   * The append with this `token` and all earlier appends are durable. For an append with a
   * snapshot, this also means that the state machine has been restored from the snapshot.
   */
  | { readonly kind: 'appended'; readonly token: AppendToken }
  /**
   * The state machine has applied all entries up to `upto`. Configuration entries take effect here.
   */
  | { readonly kind: 'applied'; readonly upto: Index }
  /**
   * `snapshot` is durable here and may be sent to other members. Entries up to and including `upto`
   * are dropped from memory. Invariant: `upto` <= `snapshot.index` <= applied.
   */
  | { readonly kind: 'compacted'; readonly snapshot: SnapshotRef; readonly upto: Index }
  /**
   * The `sendSnapshot` effect for the member `to` ended. `ok` is true when the bytes and the
   * message arrived.
   */
  | { readonly kind: 'snapshotSent'; readonly to: MemberId; readonly ok: boolean }
  /** A message to `id` was lost, for instance because its connection broke. */
  | { readonly kind: 'unreachable'; readonly id: MemberId }
  /**
   * Makes the timers slower or faster, according to the measured event loop delay and round-trip
   * time.
   */
  | ({ readonly kind: 'setTimers' } & Timers)

export type Timers = Pick<
  RaftConfig,
  'electionTimeoutMs' | 'electionJitterMs' | 'voteRefusalMs' | 'heartbeatMs'
>

// ---------------------------------------------------------------- effects

/** Why a proposal or member change did not enter the log. */
export type DropReason =
  | 'notLeader'
  /** Leadership is being transferred. */
  | 'transferring'
  /**
   * `maxUncommittedBytes` would be exceeded: proposals arrive faster than the cluster commits them.
   */
  | 'uncommittedLimit'
  /** `data` is longer than `maxEntryBytes`. */
  | 'tooLarge'
  /** This leader is no longer in the configuration. */
  | 'removed'
  /** An earlier member change has not been applied yet. */
  | 'memberChangePending'
  /** The change is invalid for the current configuration. */
  | 'memberChangeInvalid'

export type Role = 'follower' | 'preCandidate' | 'candidate' | 'leader'

export interface AppendEffect {
  readonly kind: 'append'
  readonly token: AppendToken
  /** Present when the hard state has changed since the previous append. Write it after `entries`. */
  readonly hardState?: HardState
  /** Present when earlier appends contained entries at or after this index. The driver must discard those entries. */
  readonly truncateFrom?: Index
  /**
   * Consecutive entries. The first one is at `truncateFrom`, or follows the last entry of the earlier `append` effects.
   */
  readonly entries: readonly Entry[]
  /** Replaces the whole log and the state machine. `entries`, if any, follow the snapshot. */
  readonly snapshot?: SnapshotRef
  /**
   * Whether the driver must sync this append to disk. False when only the commit index changed, or
   * when the append is empty and only waits for earlier appends.
   */
  readonly mustSync: boolean
  /**
   * Messages that the driver may send only after this append is durable. The list may be empty. Once the append is
   * durable, the driver also reports `appended`.
   */
  readonly whenDurable: readonly Message[]
}

/**
 * The driver carries out effects in order. `send` does not wait for any write. For `sendSnapshot`
 * the driver sends the bytes of `message.snapshot` to `message.to`, then sends the message, then
 * reports `snapshotSent`.
 */
export type Effect =
  | { readonly kind: 'send'; readonly message: Message }
  | { readonly kind: 'sendSnapshot'; readonly message: SnapshotMessage }
  | AppendEffect
  /** Consecutive committed entries. The driver applies them and reports `applied` in order. */
  | { readonly kind: 'apply'; readonly entries: readonly Entry[] }
  /** The read is linearizable once the state machine has applied `index`. */
  | { readonly kind: 'readReady'; readonly readId: ReadId; readonly index: Index }
  /** The read was not confirmed. The caller may ask again with a new id. */
  | { readonly kind: 'readFailed'; readonly readId: ReadId }
  /**
   * The proposal has this position in the leader's log. It is committed when an entry with this
   * index and this term is applied. It is lost when an entry with this index and another term is
   * applied.
   */
  | {
      readonly kind: 'proposalAppended'
      readonly proposalId: ProposalId
      readonly index: Index
      readonly term: Term
    }
  | {
      readonly kind: 'proposalDropped'
      readonly proposalId: ProposalId
      readonly reason: DropReason
    }
  | {
      readonly kind: 'roleChanged'
      readonly role: Role
      readonly leader: MemberId
      readonly term: Term
    }
  /** An applied entry or a snapshot changed this member's active configuration. */
  | { readonly kind: 'configChanged'; readonly config: ConfState; readonly index: Index }

// ---------------------------------------------------------------- configuration

/** A uniform integer in [min, max]; `ports/Entropy` and `SeededRandom` both implement this interface. */
export interface RandomIntegers {
  integer(min: number, max: number): number
}

/** Receives log lines about the core's decisions, in etcd's wording. Absent in normal operation. */
export type TraceSink = (level: 'debug' | 'info' | 'warn' | 'error', line: string) => void

/** Despite their names, the `…Ms` fields may use any unit of time, as long as `nowMs` uses the same one. */
export interface RaftConfig {
  readonly id: MemberId
  /** The shortest election timeout. Must exceed `heartbeatMs`. */
  readonly electionTimeoutMs: number
  /** A random time below this one is added to each election timeout. Default: `electionTimeoutMs`, as in etcd. */
  readonly electionJitterMs?: number
  /**
   * With `checkQuorum`, a voter refuses candidates for this long after it heard from a leader. At most
   * `electionTimeoutMs`; etcd's test scripts expect the two to be equal. It can be shorter than the election timeout,
   * because the candidate has already gone a whole timeout without hearing from the leader. If this voter has not
   * heard from the leader recently either, the leader has probably failed.
   */
  readonly voteRefusalMs: number
  readonly heartbeatMs: number
  /** Whether a member first asks if it could win an election, and only then starts one. */
  readonly preVote: boolean
  /**
   * In every heartbeat interval, a pre-candidate repeats its request to the voters that have not responded.
   * Voters that have just heard from a leader ignore the request, but may be willing to respond well before
   * the pre-candidate's next election timeout. Disabled for external test scripts, which expect one request per
   * campaign.
   */
  readonly repeatPreVote: boolean
  /**
   * A leader that does not hear from a quorum for an election timeout steps down. Voters ignore
   * candidates while they hear from a leader.
   */
  readonly checkQuorum: boolean
  /** `leaseBased` trusts clocks. Only external test scripts use it. */
  readonly readOnly: 'safe' | 'leaseBased'
  /** A leader that is no longer a voter steps down once it has applied that change. */
  readonly stepDownOnRemoval: boolean
  /**
   * Allows a member change while another one is not applied yet. Only external test scripts use
   * this.
   */
  readonly disableMemberChangeValidation: boolean
  /**
   * Entries may be applied in the same batch of effects that writes them. Enable this only if the driver finishes each
   * append before it applies entries.
   */
  readonly applyBeforeDurable: boolean
  /**
   * The leader sends a new commit index with the next append or heartbeat, or on `sendCommitIndex`,
   * instead of in a separate append. Under load, separate appends would be half of all messages. The
   * leader still sends committed changes of membership immediately. Disabled for external test scripts, which expect an
   * append for every new commit index.
   */
  readonly delayCommitIndex: boolean
  /**
   * The leader sends no heartbeats to a member that is receiving and acknowledging appends, because those
   * messages already show each side that the other is alive. Disabled for external test scripts, which expect all
   * members to get a heartbeat at the same time.
   */
  readonly skipHeartbeatsWhileAppending: boolean
  /** The limit for the `data` of one proposal. */
  readonly maxEntryBytes: number
  /** The limit for the entries in one append message, in bytes. A single entry may exceed it. */
  readonly maxAppendBytes: number
  /** The limit for the number of append messages in flight to one follower. */
  readonly maxInflightMessages: number
  /**
   * The limit for the entries in flight to one follower, in bytes. The message that exceeds the limit is
   * still sent.
   */
  readonly maxInflightBytes: number
  /**
   * The limit for the entries that were proposed here and are not committed yet, in bytes. A single entry may exceed
   * it.
   */
  readonly maxUncommittedBytes: number
  /**
   * The limit for the entries that were returned in `apply` effects and are not applied yet, in bytes. A single entry
   * may exceed it.
   */
  readonly maxApplyingBytes: number
  /** The limit for the number of pending reads on this member. Further reads fail immediately. */
  readonly maxPendingReads: number
  /** How long a follower waits for its leader to confirm a read. Safety does not depend on it. */
  readonly forwardedReadTimeoutMs: number
  readonly trace?: TraceSink
}

// ---------------------------------------------------------------- status

export type ProgressState = 'probe' | 'replicate' | 'snapshot'

export interface ProgressStatus {
  readonly id: MemberId
  readonly state: ProgressState
  readonly match: Index
  readonly next: Index
  readonly learner: boolean
  readonly paused: boolean
  readonly recentlyActive: boolean
  readonly pendingSnapshot: Index
  readonly inflightMessages: number
  readonly inflightBytes: number
  readonly inflightFull: boolean
}

export interface RaftStatus {
  readonly id: MemberId
  readonly role: Role
  readonly term: Term
  readonly vote: MemberId
  /** `noMember` when unknown. */
  readonly leader: MemberId
  readonly commit: Index
  readonly applied: Index
  /** The oldest index whose entry is still in memory; `lastIndex + 1` if no entry is in memory. */
  readonly firstIndex: Index
  readonly lastIndex: Index
  /** The last index known to be durable here. */
  readonly durableIndex: Index
  /**
   * True until a received snapshot is durable and the state machine is restored from it. Nothing is applied meanwhile.
   */
  readonly isRestoring: boolean
  readonly config: ConfState
  readonly transferTarget: MemberId
  /** One per tracked member, ascending; empty unless leader. */
  readonly progress: readonly ProgressStatus[]
  readonly uncommittedBytes: number
  readonly pendingReads: number
}
