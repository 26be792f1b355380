/** The transitions between follower, pre-candidate, candidate and leader. */
import { assert } from '../../base/assert.ts'
import { noMember, type Index, type MemberId, type Term } from '../../base/ids.ts'
import { memberIds } from './config.ts'
import { failReads } from './reads.ts'
import { appendToLog } from './replication.ts'
import type { RaftState } from './state.ts'

/** Resets the per-role state: timers, votes and the progress of the members. */
function reset(state: RaftState, term: Term): void {
  assert(term >= state.term, 'terms never decrease')
  if (term !== state.term) {
    state.term = term
    state.vote = noMember
  }
  failReads(state)
  state.leader = noMember
  state.restartElectionTimer()
  state.heartbeatSinceMs = state.nowMs
  state.drawElectionTimeout()
  state.transferTarget = noMember
  state.votes = new Map()
  state.pendingConfigIndex = 0 as Index
  state.uncommittedBytes = 0
  const next = (state.log.lastIndex + 1) as Index
  state.progress = new Map(
    memberIds(state.config).map((id) => [id, state.newProgress(id, next)] as const),
  )
}

/** `leader` is `noMember` when unknown. */
export function becomeFollower(state: RaftState, term: Term, leader: MemberId): void {
  assert(leader !== state.id, 'a member does not follow itself')
  reset(state, term)
  state.role = 'follower'
  state.leader = leader
  state.check()
  state.trace('info', () => `${state.id} became follower at term ${term}`)
}

/**
 * A pre-candidate asks for votes without entering a new term. An unsuccessful attempt therefore
 * disturbs no other member.
 */
export function becomePreCandidate(state: RaftState): void {
  assert(state.role !== 'leader', 'a leader does not campaign')
  failReads(state)
  state.votes = new Map()
  state.role = 'preCandidate'
  state.heartbeatSinceMs = state.nowMs
  state.leader = noMember
  state.check()
  state.trace('info', () => `${state.id} became pre-candidate at term ${state.term}`)
}

export function becomeCandidate(state: RaftState): void {
  assert(state.role !== 'leader', 'a leader does not campaign')
  reset(state, (state.term + 1) as Term)
  state.role = 'candidate'
  state.vote = state.id
  state.check()
  state.trace('info', () => `${state.id} became candidate at term ${state.term}`)
}

export function becomeLeader(state: RaftState): void {
  assert(state.role === 'candidate' && state.vote === state.id, 'only a candidate becomes leader')
  reset(state, state.term)
  state.role = 'leader'
  state.leader = state.id
  const ownProgress = state.progressOf(state.id)
  ownProgress.becomeReplicate()
  ownProgress.recentlyActive = true
  // The entries that are not applied yet may contain a membership change that an earlier leader proposed. No other
  // change may begin until they are all applied: two parallel changes can have majorities that do
  // not overlap.
  state.pendingConfigIndex = state.log.lastIndex
  // Append the term's no-op entry. Entries of earlier terms are committed together with it, never
  // by counting replicas (Raft paper, section 5.4.2).
  appendToLog(state, [{ kind: 'normal', data: new Uint8Array(0) }])
  state.check()
  state.trace('info', () => `${state.id} became leader at term ${state.term}`)
}
