/**
 * Linearizable reads without log entries (thesis, 6.4).
 *
 * A leader serves reads only after it has committed an entry of its own term. Until then its commit index may
 * be lower than an index at which an earlier leader has already served reads.
 */
import { assert } from '../../base/assert.ts'
import { noMember, type Index, type MemberId } from '../../base/ids.ts'
import { voterIds, jointIndex } from './quorum.ts'
import { broadcastHeartbeat, sendAppend } from './replication.ts'
import type { Read } from './reads-table.ts'
import type { RaftState } from './state.ts'
import type { HeartbeatResponse, ReadId, ReadRequest, ReadResponse } from './types.ts'

export function readIndex(state: RaftState, readId: ReadId): void {
  const { reads } = state
  if (reads.full) fail(state, readId)
  else if (state.role === 'leader') reads.add({ readId, from: state.id, nonce: reads.nonce })
  else if (state.leader === noMember) fail(state, readId)
  else {
    reads.forward(readId, state.nowMs)
    const { id: from, leader: to, term } = state
    state.send({ kind: 'readRequest', from, to, term, readId, nonce: reads.nonce })
  }
}

export function receiveReadRequest(state: RaftState, message: ReadRequest): void {
  // Drop the request. The follower times out, and its caller may retry.
  if (state.role !== 'leader' || state.reads.full) return
  const { readId, from, nonce } = message
  state.reads.add({ readId, from, nonce })
}

export function receiveReadResponse(state: RaftState, message: ReadResponse): void {
  const { reads } = state
  // If the nonce differs, the request was sent before this process started. The index in the response may be
  // too old for a read that now has the same id.
  if (message.nonce !== reads.nonce || !reads.removeForwarded(message.readId)) return
  state.otherEffects.push({ kind: 'readReady', readId: message.readId, index: message.index })
}

/**
 * Starts a heartbeat round for the reads that have arrived since the previous round. Runs once per batch of
 * effects.
 */
export function flushReads(state: RaftState): void {
  const { reads, log } = state
  if (state.role !== 'leader' || !reads.hasWaiting) return
  if (log.termAt(log.committed) !== state.term) return
  const isOnlyVoter = voterIds(state.config).every((id) => id === state.id)
  if (isOnlyVoter || state.options.readOnly === 'leaseBased') {
    for (const read of reads.takeWaiting()) respond(state, read, log.committed)
    return
  }
  answerReadsConfirmedByRequest(state)
  if (!reads.hasWaiting) return
  const round = reads.beginRound(log.committed)
  assert(round === reads.round, 'the new round is the latest')
  broadcastHeartbeat(state)
}

/**
 * A follower sends its read request after the read has begun, and the request carries the leader's term. It therefore
 * confirms the leadership just as that follower's heartbeat response would. If the leader and this follower form a
 * quorum, as in a cluster of three voters, no heartbeat round is needed.
 */
function answerReadsConfirmedByRequest(state: RaftState): void {
  const { config, log, reads } = state
  const isConfirmed = ({ from }: Read): boolean =>
    jointIndex(config, (id) => (id === state.id || id === from ? 1 : 0)) === 1
  for (const read of reads.takeWaiting()) {
    if (!isConfirmed(read)) {
      reads.add(read)
      continue
    }
    // Send the commit index first: the follower serves the read only when it knows that the index is committed.
    const progress = state.progressOf(read.from)
    if (progress.canBumpCommit(log.committed)) sendAppend(state, progress)
    respond(state, read, log.committed)
  }
}

/**
 * Records the read round that a member acknowledged in its heartbeat response, and serves the reads that a
 * quorum has now confirmed.
 */
export function acknowledgeRound(state: RaftState, message: HeartbeatResponse): void {
  const progress = state.progressOf(message.from)
  const { reads } = state
  assert(message.readRound <= reads.round, 'an acknowledged round has begun')
  if (message.readRound <= progress.ackedRound) return
  progress.ackedRound = message.readRound
  const round = jointIndex(state.config, (id) =>
    id === state.id ? reads.round : state.progress.get(id)?.ackedRound,
  )
  assert(Number.isSafeInteger(round), 'a leader has voters')
  for (const read of reads.confirm(round)) respond(state, read, read.index)
}

/**
 * Fails all waiting reads because the leader was lost or changed. Callers may retry with a new id.
 */
export function failReads(state: RaftState): void {
  if (state.reads.count === 0) return
  const { waiting, forwarded } = state.reads.removeAll()
  for (const read of waiting) if (read.from === state.id) fail(state, read.readId)
  for (const readId of forwarded) fail(state, readId)
}

/**
 * Fails the forwarded reads that have waited too long, because the request or the response may have been lost.
 */
export function expireReads(state: RaftState): void {
  const timeoutMs = state.options.forwardedReadTimeoutMs
  for (const readId of state.reads.expireForwarded(state.nowMs - timeoutMs)) fail(state, readId)
}

function respond(state: RaftState, read: Read, index: Index): void {
  const { readId, nonce } = read
  if (read.from === state.id) state.otherEffects.push({ kind: 'readReady', readId, index })
  else sendReadResponse(state, read.from, readId, nonce, index)
}

function sendReadResponse(
  state: RaftState,
  to: MemberId,
  readId: ReadId,
  nonce: number,
  index: Index,
): void {
  state.send({ kind: 'readResponse', from: state.id, to, term: state.term, readId, nonce, index })
}

function fail(state: RaftState, readId: ReadId): void {
  state.otherEffects.push({ kind: 'readFailed', readId })
}
