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

/**
 * Busy voters need 1.3 s to notice a dead leader, and up to 2 s to elect another. A heartbeat that is lost after that
 * fails within 4 s, and the next one needs a new connection. Kubernetes' leader election allows the same 10 s.
 */
export const defaultFencingTimeoutMs = 10_000

/** The leader waits this much longer than a fencer needs, because clocks drift. */
const driftFactor = 1.0201
/** A longer grace period would stop a database in an outage that it could have survived. */
const graceShare = 1 / 6

/**
 * The times of a unit whose volumes fail over: it has ended just when the failover may begin. It ends sooner if its writes
 * until then would leave too little of the allowed loss for the age of the copy.
 */
export function timesForFailover(
  { intervalMs, failover }: Required<Pick<VolumePolicy, 'intervalMs' | 'failover'>>,
  given: { readonly graceMs: number | undefined; readonly stopTimeoutMs: number },
): FencingTimes {
  const { afterMs, maxLossMs } = failover
  const endMs = Math.min(afterMs, maxLossMs / 2, maxLossMs - 2 * intervalMs) / driftFactor
  const roomMs = Math.max(0, endMs - fencingTimeoutMsMin)
  const graceMs =
    given.graceMs ??
    Math.floor(Math.max(0, Math.min(given.stopTimeoutMs, endMs * graceShare, roomMs)))
  return { timeoutMs: Math.max(fencingTimeoutMsMin, Math.floor(endMs - graceMs)), graceMs }
}
