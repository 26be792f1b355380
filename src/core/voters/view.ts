/** The input for the leader's decision about voters, and the step that results from it. */
import type { MachineId, MemberId } from '../../base/ids.ts'

/** Whether an operator wants a machine to vote. With `auto` the cluster decides. */
export type VotingPreference = 'auto' | 'voter' | 'worker'

export interface VoterMachine {
  readonly id: MachineId
  /** The machine's name in messages. */
  readonly name: string
  readonly status: 'ready' | 'lost' | 'left'
  /** When the caller first saw the machine in this status, on the caller's monotonic clock. */
  readonly sinceMs: number
  /** The machine's role ceiling and its disk allow it to vote. This can change while it runs a member. */
  readonly mayVote: boolean
  /** The machine's version can run a member, and the machine is not switched off. */
  readonly canStartMember: boolean
  /**
   * The leader has just asked the machine to start a member, or the machine's last member failed. The machine is not
   * asked again until the back-off ends, but still counts as a possible voter.
   */
  readonly inBackoff: boolean
  /** The state directory of the machine survives a restart. */
  readonly durable: boolean
  /** The machine's short losses add up to `flappingVoterLostMsMin`. */
  readonly flaps: boolean
  /** The failure domain of the machine; its own id if none is known. */
  readonly domain: string
  readonly preference: VotingPreference
  /**
   * The id of the member that the machine says it is running, or 0 for none. Undefined if the machine has not reported
   * yet.
   */
  readonly reportedMemberId: number | undefined
}

export interface VoterMember {
  readonly id: MemberId
  readonly machine: MachineId
  /**
   * The member's log is so close to the leader's log that the member can vote without delaying the others.
   */
  readonly caughtUp: boolean
  /** The member is behind and has accepted no entries for a while, although its machine is alive. */
  readonly stalled: boolean
  /** The last index that the member is known to hold; 0 if unknown. */
  readonly match: number
}

export interface VotersView {
  readonly nowMs: number
  /** The member id of the leader. */
  readonly self: MemberId
  /** The desired number of voters: 1, 3, 5 or 7. */
  readonly desiredVoterCount: number
  readonly voters: readonly MemberId[]
  /** The previous voters, while a change of the voters is in progress. Otherwise empty. */
  readonly outgoing: readonly MemberId[]
  readonly learners: readonly MemberId[]
  /** The members that have a record in the store, including those that are not in the Raft configuration. */
  readonly members: readonly VoterMember[]
  readonly machines: readonly VoterMachine[]
}

export type VotersStep =
  /** `why` is empty if nothing has to change. */
  | { readonly kind: 'none'; readonly why: string }
  /** Start a new member on this machine, as a learner. */
  | { readonly kind: 'addLearner'; readonly machine: MachineId; readonly why: string }
  /**
   * One membership change: the members in `add` become voters, those in `demote` become learners, and those in `remove`
   * are removed.
   */
  | {
      readonly kind: 'change'
      readonly add: readonly MemberId[]
      readonly demote: readonly MemberId[]
      readonly remove: readonly MemberId[]
      readonly why: string
    }
  /** Transfer the leadership to `to`, because the leader is about to lose its vote. */
  | { readonly kind: 'transfer'; readonly to: MemberId; readonly why: string }
  /** Delete the record of a member that is not in the configuration. */
  | { readonly kind: 'deleteRecord'; readonly member: MemberId }

/** A voter whose machine is lost for this long is replaced, if another machine can take its place. */
export const voterReplaceAfterMs = 600_000
/** A voter that flaps is never lost for that long. A steady machine takes its vote when its losses add up to this. */
export const flappingVoterLostMsMin = 120_000
/**
 * A learner whose machine is lost for this long is removed. This is sooner than for a voter, because a learner has no
 * vote. Its machine starts a new learner when it is back.
 */
export const learnerReplaceAfterMs = 10_000
/** The number of learners that are kept ready to vote, besides those that a current change needs. */
export const standbysMax = 2

/** The number of votes in a majority. */
export const majorityOf = (voters: number): number => Math.floor(voters / 2) + 1

/**
 * The number of voters for `n` machines. It is odd, because an even number does not help: four voters
 * tolerate one failure, as three do.
 */
export const largestOdd = (n: number): number => (n % 2 === 1 ? n : Math.max(1, n - 1))
