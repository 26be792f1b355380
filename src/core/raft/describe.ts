/**
 * Describes the messages and the state of the Raft core as text, for logs, operators and test scripts.
 * The wording and the names are those of etcd-io/raft, so that its test scripts run here and its
 * users find familiar terms.
 */
import type { MemberId } from '../../base/ids.ts'
import type { ConfState, MessageKind, ProgressState, ProgressStatus, Role } from './types.ts'

const kindNames = {
  append: 'MsgApp',
  appendAccepted: 'MsgAppResp',
  appendRejected: 'MsgAppResp',
  newerTerm: 'MsgAppResp',
  heartbeat: 'MsgHeartbeat',
  heartbeatResponse: 'MsgHeartbeatResp',
  snapshot: 'MsgSnap',
  voteRequest: 'MsgVote',
  voteResponse: 'MsgVoteResp',
  preVoteRequest: 'MsgPreVote',
  preVoteResponse: 'MsgPreVoteResp',
  timeoutNow: 'MsgTimeoutNow',
  readRequest: 'MsgReadIndex',
  readResponse: 'MsgReadIndexResp',
} as const satisfies Record<MessageKind, string>

const roleNames = {
  follower: 'StateFollower',
  preCandidate: 'StatePreCandidate',
  candidate: 'StateCandidate',
  leader: 'StateLeader',
} as const satisfies Record<Role, string>

const progressNames = {
  probe: 'StateProbe',
  replicate: 'StateReplicate',
  snapshot: 'StateSnapshot',
} as const satisfies Record<ProgressState, string>

export const describeKind = (kind: MessageKind): string => kindNames[kind]
export const describeRole = (role: Role): string => roleNames[role]

const list = (ids: readonly MemberId[]): string => ids.join(' ')

/** `voters=(1 2)&&(1) learners=(3) learners_next=(4) autoleave` */
export function describeConfig(config: ConfState): string {
  let text = `voters=(${list(config.voters)})`
  if (config.outgoing.length > 0) text += `&&(${list(config.outgoing)})`
  if (config.learners.length > 0) text += ` learners=(${list(config.learners)})`
  if (config.learnersNext.length > 0) text += ` learners_next=(${list(config.learnersNext)})`
  return config.autoLeave ? `${text} autoleave` : text
}

/** `StateReplicate match=11 next=17 paused inflight=2[full]` */
export function describeProgress(progress: ProgressStatus): string {
  let text = `${progressNames[progress.state]} match=${progress.match} next=${progress.next}`
  if (progress.learner) text += ' learner'
  if (progress.paused) text += ' paused'
  if (progress.pendingSnapshot > 0) text += ` pendingSnap=${progress.pendingSnapshot}`
  if (!progress.recentlyActive) text += ' inactive'
  if (progress.inflightMessages > 0) {
    text += ` inflight=${progress.inflightMessages}${progress.inflightFull ? '[full]' : ''}`
  }
  return text
}
