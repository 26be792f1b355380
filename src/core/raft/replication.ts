/**
 * The leader's side of replication: sends the log, tracks how far each member has it, and commits
 * entries.
 *
 * Source: Ongaro's thesis, 3.5 and 3.6.2, with etcd-io/raft's flow control.
 */
import { assert } from '../../base/assert.ts'
import type { Index, MemberId, Term } from '../../base/ids.ts'
import { describeProgress } from './describe.ts'
import { entryBytes, totalBytes } from './entries.ts'
import type { Progress } from './progress.ts'
import { jointIndex } from './quorum.ts'
import type { RaftState } from './state.ts'
import type {
  AppendAccepted,
  AppendRejected,
  ConfigEntry,
  Entry,
  HeartbeatResponse,
  NormalEntry,
} from './types.ts'

/** An entry without index and term. The leader assigns them. */
export type EntryBody = Pick<NormalEntry, 'kind' | 'data'> | Pick<ConfigEntry, 'kind' | 'change'>

/**
 * Adds entries to the leader's own log. The leader's own acknowledgement follows once they are
 * durable.
 */
export function appendToLog(state: RaftState, bodies: readonly EntryBody[]): readonly Entry[] {
  const { log, term, id } = state
  assert(state.role === 'leader', 'only a leader adds to the log')
  assert(bodies.length > 0, 'there are entries to append')
  const entries = bodies.map((body, i): Entry => {
    const index = (log.lastIndex + 1 + i) as Index
    if (body.kind === 'config') return { kind: 'config', index, term, change: body.change }
    return { kind: 'normal', index, term, data: body.data }
  })
  log.append(entries)
  state.uncommittedBytes += totalBytes(entries)
  const { session } = state.progressOf(id)
  const match = log.lastIndex
  state.sendOnceDurable({ kind: 'appendAccepted', from: id, to: id, term, session, match })
  return entries
}

export function broadcastAppend(state: RaftState): void {
  for (const id of state.others) sendAppend(state, state.progressOf(id))
}

/** Sends an append even without entries: it carries the commit index and prompts a response. */
export function sendAppend(state: RaftState, progress: Progress): void {
  maybeSendAppend(state, progress, true)
}

/**
 * Returns false when nothing was sent, for instance because the member is paused, or because all entries have already
 * been sent and `evenIfEmpty` is false.
 */
export function maybeSendAppend(
  state: RaftState,
  progress: Progress,
  evenIfEmpty: boolean,
): boolean {
  assert(state.role === 'leader' && progress.id !== state.id, 'a leader does not send to itself')
  if (progress.paused) return false
  const { log } = state
  const prevIndex = (progress.next - 1) as Index
  const prevTerm = log.termAt(prevIndex)
  // The member needs entries that are no longer in memory here.
  if (prevTerm === undefined) return maybeSendSnapshot(state, progress)
  // Beyond the inflight bound the leader sends only empty appends, one for each answered heartbeat.
  // A member that lost all messages of the window rejects such an append. Without it, the leader
  // would never learn of the loss.
  const full = progress.state === 'replicate' && progress.inflights.full
  const entries = full ? [] : log.sliceWithin(progress.next, state.options.maxAppendBytes)
  if (entries.length === 0 && !evenIfEmpty) return false
  const { id: from, term } = state
  const { id: to, session } = progress
  const commit = log.committed
  state.send({ kind: 'append', from, to, term, session, prevIndex, prevTerm, entries, commit })
  progress.recordSentEntries(entries.length, totalBytes(entries))
  progress.recordSentCommit(commit)
  progress.appendAtMs = state.nowMs
  return true
}

function maybeSendSnapshot(state: RaftState, progress: Progress): boolean {
  const { log, id: from, term } = state
  const { id: to, session } = progress
  if (!progress.recentlyActive) {
    state.trace('debug', () => `ignore sending snapshot to ${to} since it is not recently active`)
    return false
  }
  const { snapshot } = log
  assert(snapshot.index + 1 >= log.firstIndex, 'the snapshot covers the compacted entries')
  state.trace(
    'debug',
    () =>
      `${from} [firstindex: ${log.firstIndex}, commit: ${log.committed}] sent snapshot` +
      `[index: ${snapshot.index}, term: ${snapshot.term}] to ${to} ` +
      `[${describeProgress(progress.status())}]`,
  )
  progress.becomeSnapshot(snapshot.index)
  state.trace(
    'debug',
    () =>
      `${from} paused sending replication messages to ${to} ` +
      `[${describeProgress(progress.status())}]`,
  )
  state.outbox.push({ snapshotMessage: { kind: 'snapshot', from, to, term, session, snapshot } })
  return true
}

export function broadcastHeartbeat(state: RaftState): void {
  for (const to of state.others) sendHeartbeat(state, state.progressOf(to))
}

/** Sends the heartbeats that are due. Used only with `skipHeartbeatsWhileAppending`. */
export function sendDueHeartbeats(state: RaftState): void {
  for (const to of state.others) {
    const progress = state.progressOf(to)
    if (state.nowMs >= heartbeatDueMs(state, progress)) sendHeartbeat(state, progress)
  }
}

/** When the next heartbeat is due. Used only with `skipHeartbeatsWhileAppending`. */
export const nextHeartbeatMs = (state: RaftState): number =>
  Math.min(...state.others.map((id) => heartbeatDueMs(state, state.progressOf(id))))

/**
 * A heartbeat is due `heartbeatMs` after the last one. If the member is receiving and acknowledging appends,
 * the heartbeat is postponed until `heartbeatMs` after the last append and response, unless a read is waiting
 * for the member's heartbeat response.
 */
function heartbeatDueMs({ heartbeatMs, reads }: RaftState, progress: Progress): number {
  const { heartbeatAtMs, appendAtMs, answeredAtMs, ackedRound } = progress
  const exchangeMs = ackedRound >= reads.round ? Math.min(appendAtMs, answeredAtMs) : -Infinity
  return Math.max(heartbeatAtMs, exchangeMs) + heartbeatMs
}

function sendHeartbeat(state: RaftState, progress: Progress): void {
  assert(state.role === 'leader', 'only a leader sends heartbeats')
  const { id: from, term, log, reads } = state
  const { id: to, session, match } = progress
  // The member might not have all committed entries yet, and must not learn a commit index beyond its
  // log.
  const commit = Math.min(match, log.committed) as Index
  const readRound = reads.round
  state.send({ kind: 'heartbeat', from, to, term, session, commit, readRound })
  progress.heartbeatAtMs = state.nowMs
}

/**
 * Returns the progress of the member that sent `message`. Undefined if the message belongs to an earlier
 * `Session`, from before the member was removed and added again.
 */
export function progressOfSender(
  state: RaftState,
  message: AppendAccepted | AppendRejected | HeartbeatResponse,
): Progress | undefined {
  if (state.role !== 'leader') return undefined
  const progress = state.progress.get(message.from)
  if (progress === undefined) {
    state.trace('debug', () => `${state.id} no progress available for ${message.from}`)
    return undefined
  }
  return progress.session === message.session ? progress : undefined
}

/** Handles the acknowledgement of an append. Returns false when it changed nothing. */
export function handleAppendAccepted(state: RaftState, progress: Progress, match: Index): boolean {
  assert(match <= state.log.lastIndex, 'no follower has more entries of this term than the leader')
  progress.recordResponse(state.nowMs)
  const hasAdvanced = progress.maybeUpdate(match)
  // A member in the state `probe` that confirms the known `match` returns to `replicate`.
  if (!hasAdvanced && !(progress.match === match && progress.state === 'probe')) return false
  updateProgressState(state, progress, match)
  const isOwn = progress.id === state.id
  const before = state.log.committed
  const committed = maybeCommit(state)
  if (!state.options.delayCommitIndex || (committed && hasCommittedMemberChange(state, before))) {
    if (committed) broadcastAppend(state)
    else if (!isOwn && progress.canBumpCommit(state.log.committed)) sendAppend(state, progress)
  }
  // The acknowledgement may have freed capacity for several messages.
  if (!isOwn) while (maybeSendAppend(state, progress, false));
  return true
}

/**
 * Whether the entries committed since `previousCommit` contain a change of membership. The leader sends such
 * a commit immediately: a member that does not know of the change would campaign and vote with the old
 * configuration.
 */
function hasCommittedMemberChange({ log }: RaftState, previousCommit: Index): boolean {
  return log
    .slice((previousCommit + 1) as Index, log.committed)
    .some(({ kind }) => kind === 'config')
}

/**
 * Sends the commit index to the members that have not received it yet because of
 * `delayCommitIndex`.
 */
export function sendCommitIndex(state: RaftState): void {
  assert(state.role === 'leader', 'only a leader advances the commit index')
  for (const id of state.others) {
    const progress = state.progressOf(id)
    if (progress.canBumpCommit(state.log.committed)) sendAppend(state, progress)
  }
}

function updateProgressState(state: RaftState, progress: Progress, match: Index): void {
  if (progress.state === 'replicate') progress.inflights.freeUpTo(match)
  else if (progress.state === 'probe') progress.becomeReplicate()
  // In the state `snapshot`: the member can continue from the leader's log in memory, even if its own log ends before
  // the index of the pending snapshot.
  else if (progress.match + 1 >= state.log.firstIndex) {
    state.trace(
      'debug',
      () =>
        `${state.id} recovered from needing snapshot, resumed sending replication messages ` +
        `to ${progress.id} [${describeProgress(progress.status())}]`,
    )
    // As in etcd-io/raft, the member passes through the state `probe`.
    progress.becomeProbe()
    progress.becomeReplicate()
  }
}

export function handleAppendRejected(
  state: RaftState,
  progress: Progress,
  message: AppendRejected,
): void {
  const { rejected, hintIndex, hintTerm } = message
  progress.recordResponse(state.nowMs)
  state.trace(
    'debug',
    () =>
      `${state.id} received MsgAppResp(rejected, hint: (index ${hintIndex}, term ${hintTerm})) ` +
      `from ${progress.id} for index ${rejected}`,
  )
  // Skip all entries of a term in which the logs cannot agree, instead of going back entry by
  // entry.
  const hint = hintTerm > 0 ? state.log.conflictByTerm(hintIndex, hintTerm).index : hintIndex
  if (!progress.maybeDecrease(rejected, hint)) return
  state.trace(
    'debug',
    () =>
      `${state.id} decreased progress of ${progress.id} to ` +
      `[${describeProgress(progress.status())}]`,
  )
  if (progress.state === 'replicate') progress.becomeProbe()
  sendAppend(state, progress)
}

/**
 * The member answered a heartbeat, so the connection works. The leader may then send one more append although
 * the inflight window is full, because all messages in the window may have been lost.
 */
export function handleHeartbeatResponse(state: RaftState, progress: Progress): void {
  assert(state.role === 'leader', 'only a leader handles responses')
  progress.recordResponse(state.nowMs)
  progress.resume()
  const behind = progress.match < state.log.lastIndex
  if (behind || progress.state === 'probe') sendAppend(state, progress)
}

export function handleSnapshotSent(state: RaftState, id: MemberId, ok: boolean): void {
  const progress = state.role === 'leader' ? state.progress.get(id) : undefined
  // The member's own response may have arrived before the driver's report, and ended the state `snapshot` already.
  if (progress?.state !== 'snapshot') return
  progress.endSnapshot(ok)
  state.trace(
    'debug',
    () =>
      `${state.id} snapshot ${ok ? 'succeeded' : 'failed'}, resumed sending replication ` +
      `messages to ${id} [${describeProgress(progress.status())}]`,
  )
}

/** The messages in flight to the member are presumed lost. */
export function handleUnreachable(state: RaftState, id: MemberId): void {
  const progress = state.role === 'leader' ? state.progress.get(id) : undefined
  if (progress === undefined || id === state.id) return
  if (progress.state === 'replicate') progress.becomeProbe()
  state.trace(
    'debug',
    () =>
      `${state.id} failed to send message to ${id} because it is unreachable ` +
      `[${describeProgress(progress.status())}]`,
  )
}

/**
 * Commits the entries that a quorum has. Only entries of the leader's own term are counted. Older
 * entries are committed together with them (thesis, 3.6.2, figure 3.7).
 */
export function maybeCommit(state: RaftState): boolean {
  const { log, term } = state
  const index = jointIndex(state.config, (id) => state.progress.get(id)?.match)
  assert(index <= log.lastIndex, 'the quorum index is within the log')
  if (index <= log.committed || log.termAt(index as Index) !== term) return false
  const before = log.committed
  log.commitTo(index as Index)
  releaseUncommitted(state, before, index as Index, term)
  return true
}

function releaseUncommitted(
  state: RaftState,
  previousCommit: Index,
  upto: Index,
  term: Term,
): void {
  for (const entry of state.log.slice((previousCommit + 1) as Index, upto)) {
    if (entry.term === term) state.uncommittedBytes -= entryBytes(entry)
  }
  assert(state.uncommittedBytes >= 0, 'the uncommitted bytes are not negative')
}
