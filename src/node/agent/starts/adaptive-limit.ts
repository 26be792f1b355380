/**
 * Limits how many containers an engine starts at the same time. An overloaded engine answers too late: starts
 * time out and are repeated, which keeps the engine overloaded. So a slow start halves the limit, and quick
 * starts raise it by one, as TCP does with its congestion window (RFC 5681).
 */
import type { Clock } from '../../../ports/clock.ts'
import { ConcurrencyLimit } from '../../../base/concurrency/limit.ts'

/** With more concurrent starts, each start takes longer, and none finishes sooner (measured on two cores). */
export const concurrentStartsMax = 4
/** A start that takes at least this long counts as slow. On an idle machine, a start takes under a second. */
const slowMs = 10_000
/** A start that takes less than this counts as quick: it would stay below `slowMs` even at twice the concurrency. */
const quickMs = slowMs / 2

export class AdaptiveStartLimit {
  readonly #clock: Clock
  readonly #limit = new ConcurrencyLimit(concurrentStartsMax)
  /** Quick starts since the limit last changed. */
  #quickStarts = 0
  /** When the limit was last halved. Slow starts that began before then do not halve the limit again. */
  #halvedAtMs = -Infinity

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /**
   * Runs `start` when the limit allows it, and measures its duration from then on. `start` resolves with true
   * if the engine has started a container.
   */
  run(start: () => Promise<boolean>): Promise<boolean> {
    return this.#limit.run(async () => {
      const startedAtMs = this.#clock.monotonicMs()
      let hasStarted = false
      try {
        hasStarted = await start()
        return hasStarted
      } finally {
        this.#adapt(startedAtMs, this.#clock.monotonicMs(), hasStarted)
      }
    })
  }

  #adapt(startedAtMs: number, nowMs: number, hasStarted: boolean): void {
    const capacity = this.#limit.capacity
    if (nowMs - startedAtMs >= slowMs) {
      this.#quickStarts = 0
      if (startedAtMs < this.#halvedAtMs) return
      this.#halvedAtMs = nowMs
      this.#limit.resize(Math.max(1, capacity >> 1))
      return
    }
    // A start that was cancelled or refused does not show how quick the engine is.
    if (!hasStarted || nowMs - startedAtMs >= quickMs) return
    this.#quickStarts += 1
    if (this.#quickStarts < capacity || capacity === concurrentStartsMax) return
    this.#quickStarts = 0
    this.#limit.resize(capacity + 1)
  }
}
