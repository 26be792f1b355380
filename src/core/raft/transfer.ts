/** Transfers leadership to another member (Ongaro's Raft thesis, section 3.10). */
import { assert } from '../../base/assert.ts'
import { noMember, type MemberId } from '../../base/ids.ts'
import { isVoter } from './config.ts'
import { sendAppend } from './replication.ts'
import type { RaftState } from './state.ts'

/**
 * Begins a transfer of leadership to the member `to`. The leader refuses proposals until the
 * transfer ends. It cancels the transfer after one election timeout.
 */
export function startTransfer(state: RaftState, to: MemberId): void {
  const { id, term } = state
  if (state.role !== 'leader' || to === id || to === state.transferTarget) return
  if (!isVoter(state.config, to)) {
    state.trace('debug', () => `${to} is learner. Ignored transferring leadership`)
    return
  }
  state.transferTarget = to
  // The election timer also measures the time limit of the transfer.
  state.restartElectionTimer()
  state.trace('info', () => `${id} [term ${term}] starts to transfer leadership to ${to}`)
  const progress = state.progressOf(to)
  assert(!progress.learner, 'leadership goes to a voter')
  if (progress.match === state.log.lastIndex) {
    sendTimeoutNow(state)
    state.trace(
      'info',
      () => `${id} sends MsgTimeoutNow to ${to} immediately as ${to} already has up-to-date log`,
    )
  } else sendAppend(state, progress)
}

/** Tells the target to start its election if it has caught up with the log. */
export function continueTransfer(state: RaftState, from: MemberId): void {
  if (state.role !== 'leader' || from !== state.transferTarget) return
  if (state.progressOf(from).match !== state.log.lastIndex) return
  state.trace('info', () => `${state.id} sent MsgTimeoutNow to ${from} after received MsgAppResp`)
  sendTimeoutNow(state)
}

function sendTimeoutNow(state: RaftState): void {
  const { id: from, transferTarget: to, term } = state
  assert(to !== noMember, 'the transfer has a target')
  state.send({ kind: 'timeoutNow', from, to, term })
}
