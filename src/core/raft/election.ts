/**
 * Elections: members campaign, request votes, vote and count the votes.
 *
 * Source: Ongaro's thesis, 3.4, 4.2.3 (a voter that hears from a leader ignores candidates), 9.6
 * (pre-vote).
 *
 * The traces have the wording of etcd-io/raft, see `describe.ts`.
 */
import { assert } from '../../base/assert.ts'
import { noMember, type Index, type MemberId, type Term } from '../../base/ids.ts'
import { describeKind } from './describe.ts'
import { voterIds, jointVote } from './quorum.ts'
import { broadcastAppend } from './replication.ts'
import { becomeCandidate, becomeFollower, becomeLeader, becomePreCandidate } from './roles.ts'
import type { RaftState } from './state.ts'
import type { PreVoteRequest, PreVoteResponse, VoteRequest, VoteResponse } from './types.ts'

/**
 * `transfer`: the leader asked this member to campaign. There is no pre-vote, and voters respond even if they
 * have just heard from the leader.
 */
export type Campaign = 'preElection' | 'election' | 'transfer'

/** Starts a campaign if this member may be elected. */
export function startCampaign(state: RaftState, campaign: Campaign): void {
  const { id } = state
  if (state.role === 'leader') {
    state.trace('debug', () => `${id} ignoring MsgHup because already leader`)
    return
  }
  if (!state.promotable) {
    state.trace('warn', () => `${id} is unpromotable and can not campaign`)
    return
  }
  // Do not campaign while a committed change of membership is not applied here: it might have removed this member, or
  // changed the quorum.
  if (hasUnappliedConfig(state)) {
    state.trace(
      'warn',
      () =>
        `${id} cannot campaign at term ${state.term} since there are still pending ` +
        'configuration changes to apply',
    )
    return
  }
  state.trace('info', () => `${id} is starting a new election at term ${state.term}`)
  requestVotes(state, campaign)
}

function hasUnappliedConfig({ log }: RaftState): boolean {
  // A snapshot that is being installed contains all changes up to its last index.
  const from = Math.max(log.applied + 1, log.firstIndex) as Index
  if (from > log.committed) return false
  return log.slice(from, log.committed).some((entry) => entry.kind === 'config')
}

function requestVotes(state: RaftState, campaign: Campaign): void {
  if (campaign === 'preElection') becomePreCandidate(state)
  else becomeCandidate(state)
  const { id, log } = state
  const isPreVote = campaign === 'preElection'
  const term = (isPreVote ? state.term + 1 : state.term) as Term
  assert(isPreVote || state.vote === id, 'a candidate votes for itself')
  for (const to of voterIds(state.config)) {
    if (to === id) {
      // This member's own vote counts only after it is durable, like the vote of any other member.
      const kind = isPreVote ? 'preVoteResponse' : 'voteResponse'
      state.sendOnceDurable({ kind, from: id, to, term, granted: true, ...commitPosition(state) })
    } else sendVoteRequest(state, to, term, campaign)
  }
  assert(
    log.lastIndex >= log.committed,
    'the last entry of a candidate is not below its commit index',
  )
}

/**
 * Repeats the pre-vote request to the voters that have not responded. Earlier responses stay valid.
 */
export function repeatPreVote(state: RaftState): void {
  assert(state.role === 'preCandidate', 'only a pre-candidate repeats a pre-vote')
  for (const to of voterIds(state.config)) {
    if (to === state.id || state.votes.has(to)) continue
    sendVoteRequest(state, to, (state.term + 1) as Term, 'preElection')
  }
}

function commitPosition({ log }: RaftState): { readonly commit: Index; readonly commitTerm: Term } {
  const commitTerm = log.termAt(log.committed)
  assert(commitTerm !== undefined, 'the term of the commit index is known')
  return { commit: log.committed, commitTerm }
}

function sendVoteRequest(state: RaftState, to: MemberId, term: Term, campaign: Campaign): void {
  const { id: from } = state
  const { lastIndex, lastTerm } = state.log
  const position = commitPosition(state)
  state.trace(
    'info',
    () =>
      `${from} [logterm: ${lastTerm}, index: ${lastIndex}] sent ` +
      `${campaign === 'preElection' ? 'MsgPreVote' : 'MsgVote'} request to ${to} ` +
      `at term ${state.term}`,
  )
  if (campaign === 'preElection') {
    state.send({ kind: 'preVoteRequest', from, to, term, lastIndex, lastTerm, ...position })
  } else {
    const transfer = campaign === 'transfer'
    state.send({ kind: 'voteRequest', from, to, term, lastIndex, lastTerm, transfer, ...position })
  }
}

/**
 * Whether this member ignores a vote request for a later term because it has just heard from a
 * leader. This prevents a member that is cut off from the leader from deposing it.
 */
export function ignoresVoteRequest(
  state: RaftState,
  message: VoteRequest | PreVoteRequest,
): boolean {
  if (message.kind === 'voteRequest' && message.transfer) return false
  // The lease is the period in which vote requests are ignored. On a leader, it lasts from one quorum check to the
  // next.
  const leaseMs = state.role === 'leader' ? state.electionTimeoutMs : state.voteRefusalMs
  const inLease =
    state.options.checkQuorum && state.leader !== noMember && state.electionElapsedMs < leaseMs
  if (inLease) {
    const remaining = leaseMs - state.electionElapsedMs
    state.trace(
      'info',
      () =>
        `${describeVoter(state)} ignored ${describeRequest(message)} at term ${state.term}: ` +
        `lease is not expired (remaining ticks: ${remaining})`,
    )
  }
  return inLease
}

const describeVoter = ({ id, log, vote }: RaftState): string =>
  `${id} [logterm: ${log.lastTerm}, index: ${log.lastIndex}, vote: ${vote}]`

const describeRequest = (message: VoteRequest | PreVoteRequest): string =>
  `${describeKind(message.kind)} from ${message.from} ` +
  `[logterm: ${message.lastTerm}, index: ${message.lastIndex}]`

/**
 * Answers a vote request even if this member is not a voter in its own configuration: a learner
 * that was just promoted might not know yet that its vote is needed. The candidate's configuration
 * decides which members the candidate asks.
 */
export function receiveVoteRequest(state: RaftState, message: VoteRequest | PreVoteRequest): void {
  const isPreVote = message.kind === 'preVoteRequest'
  assert(isPreVote || message.term === state.term, 'a vote belongs to the current term')
  if (state.role !== 'leader') learnCommit(state, message)
  const canVote =
    state.vote === message.from ||
    (state.vote === noMember && state.leader === noMember) ||
    (isPreVote && message.term > state.term)
  const granted = canVote && state.log.isUpToDate(message.lastIndex, message.lastTerm)
  state.trace(
    'info',
    () =>
      `${describeVoter(state)} ` +
      (granted
        ? `cast ${describeKind(message.kind)} for ${message.from} ` +
          `[logterm: ${message.lastTerm}, index: ${message.lastIndex}]`
        : `rejected ${describeRequest(message)}`) +
      ` at term ${state.term}`,
  )
  if (granted && !isPreVote) {
    state.restartElectionTimer()
    state.vote = message.from
  }
  answerVoteRequest(state, message, granted)
}

/**
 * Learns the commit index from a vote message. The sender knows that the entry at (`commit`,
 * `commitTerm`) is committed. If this log contains the same entry, that entry and all earlier
 * entries are committed here too. A candidate that learns of a change of membership in this way
 * becomes a follower: its campaign used a configuration that is no longer in force.
 */
function learnCommit(state: RaftState, message: { commit: Index; commitTerm: Term }): void {
  const { log } = state
  const { commit, commitTerm } = message
  if (commit <= log.committed || !log.matches(commit, commitTerm)) return
  assert(state.role !== 'leader', 'no member has a higher commit index than the leader of its term')
  log.commitTo(commit)
  const isCampaigning = state.role === 'candidate' || state.role === 'preCandidate'
  if (isCampaigning && hasUnappliedConfig(state)) becomeFollower(state, state.term, noMember)
}

/**
 * Answers a vote request. A grant contains the term of the request; a refusal contains this
 * member's own term.
 */
export function answerVoteRequest(
  state: RaftState,
  message: VoteRequest | PreVoteRequest,
  granted: boolean,
): void {
  const kind = message.kind === 'preVoteRequest' ? 'preVoteResponse' : 'voteResponse'
  const term = granted ? message.term : state.term
  state.sendOnceDurable({
    kind,
    from: state.id,
    to: message.from,
    term,
    granted,
    ...commitPosition(state),
  })
}

/** Counts a vote response in this member's current campaign. Responses from earlier campaigns are ignored. */
export function receiveVoteResponse(
  state: RaftState,
  message: VoteResponse | PreVoteResponse,
): void {
  const isPreVote = message.kind === 'preVoteResponse'
  if (state.role !== 'leader') learnCommit(state, message)
  if (state.role !== (isPreVote ? 'preCandidate' : 'candidate')) return
  if (isPreVote && message.granted && message.term !== state.term + 1) return
  countVote(state, message)
  switch (jointVote(state.config, state.votes)) {
    case 'won':
      if (isPreVote) requestVotes(state, 'election')
      // The votes of the other members may already be a majority, but this member's own vote must
      // be durable too. Otherwise a power failure could erase its term and vote. It could then lead
      // the same term again and write other entries with the same index and term.
      else if (state.votes.get(state.id) === true) {
        becomeLeader(state)
        broadcastAppend(state)
      }
      return
    case 'lost':
      // The term stays the same: a refusal with a later term was handled when it arrived.
      becomeFollower(state, state.term, noMember)
      return
    default:
  }
}

function countVote(
  state: RaftState,
  { kind, from, granted }: VoteResponse | PreVoteResponse,
): void {
  const { id, term, votes } = state
  const name = describeKind(kind)
  state.trace(
    'info',
    () => `${id} received ${name}${granted ? '' : ' rejection'} from ${from} at term ${term}`,
  )
  // A repeated response does not replace the first one.
  if (!votes.has(from)) votes.set(from, granted)
  state.trace('info', () => {
    const counted = voterIds(state.config).filter((voter) => votes.has(voter))
    const grantedCount = counted.filter((voter) => votes.get(voter)).length
    return `${id} has received ${grantedCount} ${name} votes and ${counted.length - grantedCount} vote rejections`
  })
}
