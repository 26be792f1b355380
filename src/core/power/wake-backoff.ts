/**
 * Pauses Wake-on-LAN after repeated failures. A machine that fails to wake is marked as lost. Without the pause, a
 * shared cause such as a dead netboot server would get every powered-off machine marked as lost. Times are on the
 * leader's monotonic clock.
 */

/** More than one, because a single failure is probably specific to that machine. */
const failuresBeforePause = 2
const firstPauseMs = 10 * 60_000
const pauseMsMax = 6 * 3_600_000

export class WakeBackoff {
  #lastSuccessMs = -Infinity
  /** The failures since the last success. */
  #failures = 0
  #pause = { lengthMs: 0, untilMs: -Infinity }

  recordSuccess(nowMs: number): void {
    this.#lastSuccessMs = nowMs
    this.#failures = 0
    this.#pause = { lengthMs: 0, untilMs: -Infinity }
  }

  /** `startedMs`: when the leader began to wake this machine. Returns the length of the pause, if one begins now. */
  recordFailure(startedMs: number, nowMs: number): number | undefined {
    // Another machine has woken meanwhile, so the failure is specific to this machine.
    if (this.#lastSuccessMs > startedMs) return undefined
    this.#failures += 1
    if (this.#failures < failuresBeforePause || nowMs < this.#pause.untilMs) return undefined
    const lengthMs = Math.min(pauseMsMax, Math.max(firstPauseMs, 2 * this.#pause.lengthMs))
    this.#pause = { lengthMs, untilMs: nowMs + lengthMs }
    return lengthMs
  }

  /**
   * The maximum number of machines that may be waking at the same time. After a pause, a single machine tests whether
   * the cause is gone.
   */
  concurrentWakeupsMax(nowMs: number): number {
    if (this.#failures < failuresBeforePause) return Infinity
    return nowMs < this.#pause.untilMs ? 0 : 1
  }
}
