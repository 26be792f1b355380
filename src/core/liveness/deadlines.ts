/**
 * The deadlines of heartbeats, fencing and replacement. All times are in milliseconds.
 *
 * A `Fencing=stop` unit never runs twice. This guarantee rests on three durations, F, K and R, which are defined below:
 * - The fencer (a watchdog process on the unit's machine) stops the unit at most F + K after the agent *sent* its last
 *   acknowledged heartbeat, by the agent's clock.
 * - The unit's replacement starts R after a voter received that heartbeat, by the leader's clock.
 * - R exceeds F + K by enough to cover the maximum drift of both clocks.
 *
 * F and K belong to the unit (`FencingTimes`). Its container's labels give them to the fencer, and its placement to the leader.
 */
import { assert } from '../../base/assert.ts'
import { fencingTimeoutMsMin, type FencingTimes } from '../../base/units/fencing-times.ts'

/** The speeds of two clocks may differ by at most 1 %. */
const maxDrift = 1.01
/** The time that the fencer needs to kill a unit. K is this and the unit's grace period. */
export const killMs = 750
const replacementSlackMs = 50

export interface Deadlines {
  /** P: time between two heartbeats of an agent. */
  readonly agentHeartbeatMs: number
  /** The lowest F, whatever a unit asks for. */
  readonly fenceMsMin: number
  /** From the last heartbeat that any voter received until the machine is probed. */
  readonly probeMs: number
  /** L: from the last heartbeat until a machine that answers no probe is lost (`Fencing=keep`). */
  readonly lostMs: number
  /**
   * From the last heartbeat until a machine that still answers probes is lost. Such a machine may only be
   * busy.
   */
  readonly hungMs: number
}

/** Above 1000 machines, every deadline grows by this factor, so that the voters get at most 4,000 heartbeats a second. */
export const timeScale = (machines: number): number => Math.max(1, machines / 1000)

/** `machines`: how many machines send heartbeats. */
export function deadlines(machines: number): Deadlines {
  assert(
    Number.isSafeInteger(machines) && machines >= 0,
    'the number of machines is a whole number',
  )
  const agentHeartbeatMs = Math.round(250 * timeScale(machines))
  return {
    agentHeartbeatMs,
    fenceMsMin: Math.max(fencingTimeoutMsMin, 8 * agentHeartbeatMs),
    probeMs: 2 * agentHeartbeatMs,
    lostMs: 4 * agentHeartbeatMs,
    hungMs: 16 * agentHeartbeatMs,
  }
}

/** F: from sending the last acknowledged heartbeat until the fencer stops the unit. */
export const fenceMs = (limits: Deadlines, timeoutMs: number): number =>
  Math.max(limits.fenceMsMin, timeoutMs)

/**
 * R: the time until a `Fencing=stop` unit may start elsewhere. It counts from the last heartbeat that a voter
 * received, or from the leader's election if that was later.
 */
export function fencingWaitMs(limits: Deadlines, { timeoutMs, graceMs }: FencingTimes): number {
  return (
    ((fenceMs(limits, timeoutMs) + graceMs) * maxDrift + killMs) * maxDrift + replacementSlackMs
  )
}
