/** Describes the state of the quorum as text, as `jangada cluster quorum` prints it. */
import { majorityOf } from './view.ts'

export interface QuorumMember {
  readonly name: string
  /** The member has answered the leader recently. Always true for the leader itself. */
  readonly isReachable: boolean
  /** How long the member has not answered; 0 if it answers, or if the time is unknown. */
  readonly silentMs: number
  /** The age of the oldest write that the member does not hold yet; 0 if it holds all writes. */
  readonly lagMs: number
  /** Whether `lagMs` is only a lower bound. */
  readonly isAtLeast: boolean
}

export interface Quorum {
  readonly voters: number
  /** The number of votes in a majority. */
  readonly majority: number
  /** Voters that answer. */
  readonly answering: number
  /** How many more voters can fail without blocking writes; negative if the quorum is already lost. */
  readonly failureTolerance: number
  readonly summary: string
}

/** Shorter delays are not reported: an operator would not notice them, and could do nothing about them. */
const noticeableMs = 500

/** `voters` may be empty, which means that nothing is known about them. */
export function describeQuorum(
  voters: readonly QuorumMember[],
  standbys: readonly QuorumMember[],
  isJoint = false,
): Quorum {
  const majority = voters.length === 0 ? 0 : majorityOf(voters.length)
  const answering = voters.filter(({ isReachable }) => isReachable).length
  const spare = answering - majority
  // During a change, an election may need the previous voters too, and there may have been only one.
  const failureTolerance = isJoint ? Math.min(0, spare) : spare
  const problems = [...voters, ...standbys].flatMap(describeProblem)
  const summary = [
    `${describeVoters(voters.length, answering)}, ${describeTolerance(failureTolerance)}`,
    ...(standbys.length > 0
      ? [standbys.length === 1 ? '1 standby' : `${standbys.length} standbys`]
      : []),
    ...(isJoint ? ['a change of the voters is in progress'] : []),
    ...problems,
  ].join('; ')
  return { voters: voters.length, majority, answering, failureTolerance, summary }
}

function describeVoters(voters: number, answering: number): string {
  const all = voters === 1 ? '1 voter' : `${voters} voters`
  if (answering === voters) return all
  return `${all}, ${answering === 1 ? '1 answers' : `${answering} answer`}`
}

function describeTolerance(failureTolerance: number): string {
  if (failureTolerance > 0) return `can lose ${failureTolerance}`
  if (failureTolerance === 0) return 'can lose none'
  return `writes wait for ${-failureTolerance} more`
}

function describeProblem({
  name,
  isReachable,
  silentMs,
  lagMs,
  isAtLeast,
}: QuorumMember): string[] {
  if (!isReachable) {
    return [
      silentMs > 0
        ? `${name} has not answered for ${duration(silentMs)}`
        : `${name} does not answer`,
    ]
  }
  if (lagMs < noticeableMs) return []
  return [`${name} is ${isAtLeast ? 'at least ' : ''}${duration(lagMs)} behind`]
}

function duration(ms: number): string {
  if (ms < 60_000) return `${(ms / 1000).toFixed(1)} s`
  const minutes = Math.floor(ms / 60_000)
  return minutes < 120 ? `${minutes} min` : `${Math.floor(minutes / 60)} h`
}
