/** When a unit with `Fencing=stop` is stopped. `core/liveness/deadlines.ts` says when it may then start elsewhere. */
import type { VolumePolicy } from './volume-policy.ts'

export interface FencingTimes {
  /** From sending the last acknowledged heartbeat until the stop signal. */
  readonly timeoutMs: number
  /** From the stop signal until SIGKILL. */
  readonly graceMs: number
}

/** Enough for an election among idle machines. */
export const fencingTimeoutMsMin = 2000
const fencingTimeoutMsMax = 3_600_000

/** Why a file may not name this time, if it may not. */
export const fencingTimeoutFault = (timeoutMs: number): string | undefined =>
  timeoutMs < fencingTimeoutMsMin || timeoutMs > fencingTimeoutMsMax
    ? 'expected a time from 2s to 1h'
    : undefined

/**
 * Busy voters need 1.3 s to notice a dead leader, and up to 2 s to elect another. A heartbeat that is lost after that
 * fails within 4 s, and the next one needs a new connection. Kubernetes' leader election allows the same 10 s.
 */
export const defaultFencingTimeoutMs = 10_000

/** The leader waits this much longer than a fencer needs, because clocks drift. */
const driftFactor = 1.0201
/** A longer grace period would stop a database in an outage that it could have survived. */
const graceShare = 1 / 6

/** Of the loss that a policy allows beyond one interval. The rest is for a round that is slow, or has failed. */
const lossShare = 0.6

type FailoverPolicy = Required<Pick<VolumePolicy, 'intervalMs' | 'failover'>>

/**
 * How long a unit whose volumes fail over may write after its last heartbeat: just until the failover may begin. These
 * writes are lost, so a small allowed loss shortens the time.
 */
export function writingMsMax({ intervalMs, failover }: FailoverPolicy): number {
  const allowedLossMs = (failover.maxLossMs - intervalMs) * lossShare
  const limitMs = Math.min(failover.afterMs, allowedLossMs)
  return Math.max(fencingTimeoutMsMin, limitMs / driftFactor)
}

/** Divides `writingMsMax` into the timeout and the grace period. */
export function timesForFailover(
  policy: FailoverPolicy,
  given: { readonly graceMs: number | undefined; readonly stopTimeoutMs: number },
): FencingTimes {
  const endMs = writingMsMax(policy)
  const graceMsMax = Math.min(endMs * graceShare, endMs - fencingTimeoutMsMin)
  const graceMs = given.graceMs ?? Math.floor(Math.min(given.stopTimeoutMs, graceMsMax))
  return { timeoutMs: Math.max(fencingTimeoutMsMin, Math.floor(endMs - graceMs)), graceMs }
}
