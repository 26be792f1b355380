/**
 * Receives messages. It checks the term of a message first, then passes the message to the module
 * that handles it.
 */
import { assert, assertNever } from '../../base/assert.ts'
import { noMember } from '../../base/ids.ts'
import { describeKind } from './describe.ts'
import {
  ignoresVoteRequest,
  receiveVoteRequest,
  receiveVoteResponse,
  answerVoteRequest,
  startCampaign,
} from './election.ts'
import { receiveFromLeader } from './following.ts'
import { acknowledgeRound, receiveReadRequest, receiveReadResponse } from './reads.ts'
import {
  handleAppendAccepted,
  handleHeartbeatResponse,
  handleAppendRejected,
  progressOfSender,
} from './replication.ts'
import { becomeFollower } from './roles.ts'
import type { RaftState } from './state.ts'
import { continueTransfer } from './transfer.ts'
import type {
  AppendMessage,
  HeartbeatMessage,
  HeartbeatResponse,
  Message,
  SnapshotMessage,
} from './types.ts'

/** Handles a message from another member. A message that is not for this member is ignored. */
export function receive(state: RaftState, message: Message): void {
  // A machine that has lost its disk rejoins with a new member id at the same address. It may then still get messages
  // for its old id.
  if (message.to !== state.id || message.from === state.id) return
  if (message.term > state.term) {
    if (isVoteRequest(message) && ignoresVoteRequest(state, message)) return
    // A pre-vote is about a term that its candidate has not entered yet, so this member does not enter it
    // either. The exception is a refused pre-vote, which carries the sender's actual term.
    const preVote =
      message.kind === 'preVoteRequest' || (message.kind === 'preVoteResponse' && message.granted)
    if (!preVote) enterTerm(state, message)
  } else if (message.term < state.term) {
    receiveFromOlderTerm(state, message)
    return
  }
  dispatch(state, message)
}

const isVoteRequest = (message: Message) =>
  message.kind === 'voteRequest' || message.kind === 'preVoteRequest'

const isFromLeader = (
  message: Message,
): message is AppendMessage | HeartbeatMessage | SnapshotMessage =>
  message.kind === 'append' || message.kind === 'heartbeat' || message.kind === 'snapshot'

function enterTerm(state: RaftState, { kind, from, term }: Message): void {
  assert(term > state.term, 'terms never decrease')
  state.trace(
    'info',
    () =>
      `${state.id} [term: ${state.term}] received a ${describeKind(kind)} message with higher ` +
      `term from ${from} [term: ${term}]`,
  )
  const isSenderLeader = kind === 'append' || kind === 'heartbeat' || kind === 'snapshot'
  becomeFollower(state, term, isSenderLeader ? from : noMember)
}

function receiveFromOlderTerm(state: RaftState, message: Message): void {
  const { id, term, options } = state
  assert(message.term < term, 'the message is of an earlier term')
  if (
    (message.kind === 'append' || message.kind === 'heartbeat') &&
    (options.checkQuorum || options.preVote)
  ) {
    // While this member was partitioned, its term may have become later than the leader's. Voters
    // that hear from the leader would not elect it, and it could not follow the leader of an older term.
    // This message makes the leader step down, so that a leader can be elected in a later term.
    state.sendOnceDurable({ kind: 'newerTerm', from: id, to: message.from, term })
  } else if (message.kind === 'preVoteRequest') {
    // Without a response, a pre-candidate of an older term would ask for ever.
    answerVoteRequest(state, message, false)
  } else {
    state.trace(
      'info',
      () =>
        `${id} [term: ${term}] ignored a ${describeKind(message.kind)} message with lower ` +
        `term from ${message.from} [term: ${message.term}]`,
    )
  }
}

/** `message` belongs to this member's term, or is a pre-vote message. */
function dispatch(state: RaftState, message: Message): void {
  if (isFromLeader(message)) {
    assert(state.role !== 'leader', 'one term has one leader')
    if (state.role !== 'follower') becomeFollower(state, state.term, message.from)
    receiveFromLeader(state, message)
    return
  }
  switch (message.kind) {
    case 'voteRequest':
    case 'preVoteRequest':
      receiveVoteRequest(state, message)
      return
    case 'voteResponse':
    case 'preVoteResponse':
      receiveVoteResponse(state, message)
      return
    case 'timeoutNow':
      receiveTimeoutNow(state, message)
      return
    case 'readRequest':
      receiveReadRequest(state, message)
      return
    case 'readResponse':
      receiveReadResponse(state, message)
      return
    case 'newerTerm':
      // This message contains only a term, and this member has entered that term already.
      return
    case 'appendAccepted':
    case 'appendRejected':
    case 'heartbeatResponse':
      receiveResponse(state, message)
      return
    default:
      assertNever(message)
  }
}

function receiveResponse(
  state: RaftState,
  message: Extract<Message, { kind: 'appendAccepted' | 'appendRejected' | 'heartbeatResponse' }>,
): void {
  const progress = progressOfSender(state, message)
  if (progress === undefined) return
  switch (message.kind) {
    case 'appendAccepted':
      if (handleAppendAccepted(state, progress, message.match))
        continueTransfer(state, message.from)
      return
    case 'appendRejected':
      handleAppendRejected(state, progress, message)
      return
    case 'heartbeatResponse':
      receiveHeartbeatResponse(state, message)
      return
    default:
      assertNever(message)
  }
}

function receiveHeartbeatResponse(state: RaftState, message: HeartbeatResponse): void {
  handleHeartbeatResponse(state, state.progressOf(message.from))
  acknowledgeRound(state, message)
}

function receiveTimeoutNow(state: RaftState, { from }: Message): void {
  if (state.role !== 'follower') return
  state.trace(
    'info',
    () =>
      `${state.id} [term ${state.term}] received MsgTimeoutNow from ${from} and starts an ` +
      'election to get leadership.',
  )
  startCampaign(state, 'transfer')
}

/**
 * Handles this member's own vote or acknowledgement once it is durable. If the term has changed in
 * the meantime, the message is ignored.
 */
export function receiveFromSelf(state: RaftState, message: Message): void {
  assert(
    message.from === state.id && message.to === state.id,
    'the message is from this member to itself',
  )
  if (message.kind !== 'preVoteResponse' && message.term !== state.term) return
  dispatch(state, message)
}
