/** An obstacle that lasts for this long is reported in an event, in case nobody is watching. */
const reportObstacleAfterMs = 10 * 60_000

/** Measures how long an upgrade or a reboot has waited for the same reason. */
export class ObstacleTimer {
  #obstacle: { readonly why: string; readonly sinceMs: number; isReported: boolean } | undefined

  /** Returns true once, when the wait for this reason has become long enough for an event. */
  shouldReport(why: string, nowMs: number): boolean {
    if (this.#obstacle?.why !== why) this.#obstacle = { why, sinceMs: nowMs, isReported: false }
    const { isReported, sinceMs } = this.#obstacle
    if (isReported || nowMs - sinceMs < reportObstacleAfterMs) return false
    this.#obstacle.isReported = true
    return true
  }
}
