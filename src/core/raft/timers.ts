/** Timeouts and heartbeats. The caller provides the time. */
import { assert } from '../../base/assert.ts'
import { noMember } from '../../base/ids.ts'
import { repeatPreVote, startCampaign } from './election.ts'
import { maybeAutoLeave } from './membership.ts'
import { jointVote } from './quorum.ts'
import { expireReads } from './reads.ts'
import { broadcastHeartbeat, nextHeartbeatMs, sendDueHeartbeats } from './replication.ts'
import { becomeFollower } from './roles.ts'
import type { RaftState } from './state.ts'
import type { Timers } from './types.ts'

export function tick(state: RaftState, nowMs: number): void {
  state.advanceTo(nowMs)
  expireReads(state)
  if (state.role === 'leader') tickHeartbeat(state)
  else tickElection(state)
}

/**
 * Returns the time at which this member needs its next tick: a follower's election timeout, or a leader's next
 * heartbeat or quorum check. Candidates need every tick, because any tick may resend their requests.
 */
export function nextTickAtMs(state: RaftState): number {
  const { role, electionSinceMs, electionTimeoutMs, randomizedTimeoutMs } = state
  if (role === 'leader') {
    const heartbeatMs = state.options.skipHeartbeatsWhileAppending
      ? nextHeartbeatMs(state)
      : state.heartbeatSinceMs + state.heartbeatMs
    return Math.min(heartbeatMs, electionSinceMs + electionTimeoutMs)
  }
  if (role !== 'follower') return state.nowMs
  return state.promotable ? electionSinceMs + randomizedTimeoutMs : Infinity
}

function tickElection(state: RaftState): void {
  if (!state.promotable) return
  if (state.electionElapsedMs < state.randomizedTimeoutMs) {
    const repeats = state.options.repeatPreVote && state.role === 'preCandidate'
    if (!repeats || !heartbeatIsDue(state)) return
    state.heartbeatSinceMs = state.nowMs
    repeatPreVote(state)
    return
  }
  state.restartElectionTimer()
  startCampaign(state, state.options.preVote ? 'preElection' : 'election')
}

function tickHeartbeat(state: RaftState): void {
  if (state.electionElapsedMs >= state.electionTimeoutMs) {
    state.restartElectionTimer()
    if (state.options.checkQuorum && !quorumIsActive(state)) {
      state.trace('warn', () => `${state.id} stepped down to follower since quorum is not active`)
      becomeFollower(state, state.term, noMember)
      return
    }
    // A transfer of leadership that took too long is cancelled, and the leader accepts proposals
    // again.
    state.transferTarget = noMember
  }
  maybeAutoLeave(state)
  if (state.options.skipHeartbeatsWhileAppending) {
    sendDueHeartbeats(state)
    return
  }
  if (!heartbeatIsDue(state)) return
  state.heartbeatSinceMs = state.nowMs
  broadcastHeartbeat(state)
}

const heartbeatIsDue = ({ nowMs, heartbeatSinceMs, heartbeatMs }: RaftState): boolean =>
  nowMs - heartbeatSinceMs >= heartbeatMs

/**
 * Returns whether the leader heard from a quorum since the last check, and resets the activity flags for the next
 * check.
 */
function quorumIsActive(state: RaftState): boolean {
  assert(state.role === 'leader', 'only a leader checks its quorum')
  const active = new Map([...state.progress.values()].map((p) => [p.id, p.recentlyActive]))
  active.set(state.id, true)
  for (const progress of state.progress.values()) {
    if (progress.id !== state.id) progress.recentlyActive = false
  }
  return jointVote(state.config, active) === 'won'
}

/**
 * Sets the timers. If the election timeout or the heartbeat interval changed, the running election timer gets a new
 * randomized timeout.
 */
export function setTimers(state: RaftState, timers: Timers): void {
  assertTimers(timers)
  const { electionTimeoutMs, voteRefusalMs, heartbeatMs } = timers
  state.voteRefusalMs = voteRefusalMs
  state.electionJitterMs = timers.electionJitterMs ?? electionTimeoutMs
  if (state.electionTimeoutMs === electionTimeoutMs && state.heartbeatMs === heartbeatMs) return
  state.electionTimeoutMs = electionTimeoutMs
  state.heartbeatMs = heartbeatMs
  state.drawElectionTimeout()
}

export function assertTimers({ electionTimeoutMs, voteRefusalMs, heartbeatMs }: Timers): void {
  assert(Number.isSafeInteger(electionTimeoutMs), 'the election timeout is a whole number')
  assert(heartbeatMs > 0, 'heartbeatMs is positive')
  assert(voteRefusalMs > heartbeatMs, 'voteRefusalMs is above heartbeatMs')
  assert(electionTimeoutMs >= voteRefusalMs, 'electionTimeoutMs is at least voteRefusalMs')
}
