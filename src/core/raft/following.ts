/**
 * The follower's side of replication: handles appends, heartbeats and snapshots from the leader of
 * this term.
 */
import { assert } from '../../base/assert.ts'
import type { Index } from '../../base/ids.ts'
import { restoreConfig } from './membership.ts'
import type { RaftState } from './state.ts'
import type { AppendMessage, HeartbeatMessage, Session, SnapshotMessage } from './types.ts'

/** `message` must belong to the current term. Its sender is therefore the current leader. */
export function receiveFromLeader(
  state: RaftState,
  message: AppendMessage | HeartbeatMessage | SnapshotMessage,
): void {
  assert(state.role === 'follower', 'only a follower receives from a leader')
  assert(message.term === state.term, 'a follower follows only the leader of its term')
  state.restartElectionTimer()
  state.leader = message.from
  switch (message.kind) {
    case 'append':
      receiveAppend(state, message)
      return
    case 'heartbeat':
      receiveHeartbeat(state, message)
      return
    case 'snapshot':
      receiveSnapshot(state, message)
      return
    default:
  }
}

function sendAccepted(state: RaftState, { session }: { session: Session }, match: Index): void {
  const { id: from, leader: to, term } = state
  state.sendOnceDurable({ kind: 'appendAccepted', from, to, term, session, match })
}

function receiveAppend(state: RaftState, message: AppendMessage): void {
  const { log } = state
  const { prevIndex, prevTerm, entries, commit } = message
  // The append is old. All leaders agree on committed entries, so this member can acknowledge its
  // commit index.
  if (prevIndex < log.committed) {
    sendAccepted(state, message, log.committed)
    return
  }
  const match = log.appendFromLeader(prevIndex, prevTerm, entries, commit)
  if (match === undefined) sendRejected(state, message)
  else sendAccepted(state, message, match)
}

function sendRejected(state: RaftState, message: AppendMessage): void {
  const { log, id: from, term, leader: to } = state
  const { prevIndex: rejected, prevTerm, session } = message
  state.trace(
    'debug',
    () =>
      `${from} [logterm: ${log.termAt(rejected) ?? 0}, index: ${rejected}] rejected MsgApp ` +
      `[logterm: ${prevTerm}, index: ${rejected}] from ${message.from}`,
  )
  const last = Math.min(rejected, log.lastIndex) as Index
  const { index: hintIndex, term: hintTerm } = log.conflictByTerm(last, prevTerm)
  state.sendOnceDurable({
    kind: 'appendRejected',
    from,
    to,
    term,
    session,
    rejected,
    hintIndex,
    hintTerm,
  })
}

function receiveHeartbeat(state: RaftState, message: HeartbeatMessage): void {
  const { log, id: from, term } = state
  const { from: to, session, readRound } = message
  // A leader sends no commit index beyond the entries that this member has acknowledged. If this log
  // is shorter, the heartbeat is from before this member was removed and added again, or the disk of
  // this member was emptied. In both cases this member must not crash, and must not treat the rest of
  // its log as committed.
  if (message.commit <= log.lastIndex) log.commitTo(message.commit)
  else state.trace('warn', () => `${from} ignored commit ${message.commit} beyond its log`)
  state.send({ kind: 'heartbeatResponse', from, to, term, session, readRound })
}

function receiveSnapshot(state: RaftState, message: SnapshotMessage): void {
  const { log, id } = state
  const { index, term } = message.snapshot
  const restored = restore(state, message)
  state.trace(
    'info',
    () =>
      `${id} [commit: ${log.committed}] ${restored ? 'restored' : 'ignored'} snapshot ` +
      `[index: ${index}, term: ${term}]`,
  )
  sendAccepted(state, message, restored ? log.lastIndex : log.committed)
}

function restore(state: RaftState, { snapshot }: SnapshotMessage): boolean {
  const { log, id } = state
  const { index, term } = snapshot
  if (index <= log.committed) return false
  const position = (): string =>
    `[commit: ${log.committed}, lastindex: ${log.lastIndex}, lastterm: ${log.lastTerm}]`
  const name = `snapshot [index: ${index}, term: ${term}]`
  // The log already contains everything that the snapshot covers. Keeping the log also keeps the
  // entries after the snapshot.
  if (log.matches(index, term)) {
    state.trace('info', () => `${id} ${position()} fast-forwarded commit to ${name}`)
    log.commitTo(index)
    return false
  }
  state.trace('info', () => `log [${log.describe()}] starts to restore ${name}`)
  log.restore(snapshot)
  restoreConfig(state, snapshot.config, index)
  state.trace('info', () => `${id} ${position()} restored ${name}`)
  assert(log.committed === index && log.lastTerm === term, 'the log begins after the snapshot')
  return true
}
