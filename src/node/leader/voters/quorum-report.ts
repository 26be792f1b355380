/** The leader's report about the members, in its wire format. */
import * as Type from 'typebox'
import { defineCall, noRequest } from '../../wire/calls.ts'

const count = Type.Integer({ minimum: 0 })

const memberReportSchema = Type.Object({
  memberId: count,
  /** Whether the member is a voter. */
  isVoter: Type.Boolean(),
  /** Whether the member has answered the leader lately. */
  isReachable: Type.Boolean(),
  /** How long the member has been silent, in milliseconds; 0 while it is reachable. */
  silentMs: count,
  /** The age of the oldest write that the member lacks, in milliseconds; 0 when it lacks none. */
  lagMs: count,
  /**
   * True if `lagMs` is only a lower bound, because the leader does not remember older writes.
   */
  isAtLeast: Type.Boolean(),
  lagEntries: count,
})
export type MemberReport = Type.Static<typeof memberReportSchema>

export const quorumReportSchema = Type.Object({
  /** The leader's member id. */
  leader: count,
  term: count,
  /** An election may still need a majority of the previous voters. */
  isJoint: Type.Boolean(),
  members: Type.Array(memberReportSchema, { maxItems: 64 }),
  /** The membership change that the leader cannot make yet, and why. Empty if no change is needed. */
  pendingChange: Type.String({ maxLength: 1024 }),
})
export type QuorumReport = Type.Static<typeof quorumReportSchema>

export const silentVotersOf = ({ members }: QuorumReport): number[] =>
  members.flatMap((each) => (each.isVoter && !each.isReachable ? each.memberId : []))

export const quorumCall = defineCall({
  name: 'member.quorum',
  callers: 'trusted',
  request: noRequest,
  response: quorumReportSchema,
  timeoutMs: 2000,
})
