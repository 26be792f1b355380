/** The production settings of the Raft core. */
import type { MemberId } from '../../../base/ids.ts'
import type { RaftConfig, Timers } from '../../../core/raft/types.ts'
import { readTimeoutMs } from './reads.ts'

/** A timeout is late by at most one tick, which is less than a tenth of the shortest election timeout. */
export const tickMs = 10
/**
 * The longest time between two ticks. An idle member ticks at this interval instead of every `tickMs`, so that its
 * machine wakes up less often.
 */
export const idleTickMs = 100

export const raftHeartbeatMs = 30
const electionTimeoutMs = 150
/**
 * The election timeout is at least this many times the measured delay (see `timers`), up to
 * `longestSilenceMs`: when event loops are slow, silence is weaker evidence of a failure. The heartbeat interval does
 * not grow with the delay, because the followers might still use the shortest election timeout.
 */
const timeoutToDelayRatio = 10
/**
 * A dead leader is noticed within the sum of these two. That leaves time to elect another one, and to acknowledge a
 * heartbeat before the shortest fencing timeout, 2 s.
 */
const longestSilenceMs = 990
const longestJitterMs = 300
/**
 * Timeouts change in steps of this size. The randomized election timeout is redrawn whenever its bounds change,
 * so the bounds must not follow every small change of the delay.
 */
const timeoutStepMs = 30
/**
 * After this many elections in a row, each further one doubles the timeout, up to `longestBackoffMs`. The first ones
 * may have failed by a split vote. More failures suggest that votes arrive after the timeout, as they do from slow disks.
 */
const electionsBeforeBackoff = 2
const longestBackoffMs = 1200

/**
 * If no append follows, the leader sends its followers the commit index after this time. A client that
 * writes sequentially has usually sent its next write by then, and that append carries the commit index. A
 * client that watches through a follower does not notice the delay.
 */
export const commitNoticeMs = 2

/** Longer than any election takes. After this time without a leader, a read fails immediately. */
export const longestElectionMs = 2000

const mebibyte = 1_048_576

/**
 * `delayMs`: the 99.9th percentile of the delays of this event loop, or of the messages from other members if that is
 * longer. `elections`: how many elections have begun since this member last knew a leader.
 *
 * `voteRefusalMs` in the result: how long this member refuses its vote after a message from the leader. It is half of the
 * member's election timeout, but no less than the shortest election timeout. Half is enough, because a candidate has
 * already waited for a whole election timeout of its own.
 */
export function timers(delayMs: number, elections = 0): Timers {
  const requiredMs = Math.ceil((delayMs * timeoutToDelayRatio) / timeoutStepMs) * timeoutStepMs
  const doublings = Math.max(0, elections - electionsBeforeBackoff)
  const backoffMs = Math.min(electionTimeoutMs * 2 ** doublings, longestBackoffMs)
  // Patience protects a slow leader. After a split vote, there is none to protect.
  const silenceMs = elections === 0 ? Math.min(requiredMs, longestSilenceMs) : 0
  const electionMs = Math.max(silenceMs, backoffMs)
  return {
    electionTimeoutMs: electionMs,
    electionJitterMs: Math.max(Math.min(requiredMs, longestJitterMs), backoffMs),
    voteRefusalMs: Math.max(electionMs / 2, electionTimeoutMs),
    heartbeatMs: raftHeartbeatMs,
  }
}

export const raftConfig = (id: MemberId): RaftConfig => ({
  id,
  ...timers(0),
  preVote: true,
  repeatPreVote: true,
  checkQuorum: true,
  readOnly: 'safe',
  stepDownOnRemoval: true,
  disableMemberChangeValidation: false,
  applyBeforeDurable: false,
  delayCommitIndex: true,
  skipHeartbeatsWhileAppending: true,
  maxEntryBytes: 2 * mebibyte,
  maxAppendBytes: mebibyte,
  maxInflightMessages: 256,
  maxInflightBytes: 16 * mebibyte,
  maxUncommittedBytes: 64 * mebibyte,
  maxApplyingBytes: 16 * mebibyte,
  maxPendingReads: 4096,
  forwardedReadTimeoutMs: readTimeoutMs,
})
