/**
 * The time limit `TimeoutStartSec=` of one start. Like systemd, the agent applies it to each command separately:
 * see `restart`.
 *
 * The limit is paused while the unit waits in a queue behind other units. Otherwise, on a machine that is
 * slow to start many units, the last units in the queue would time out and retry, which would slow down the rest.
 */
import { assert } from '../../../base/assert.ts'
import type { Clock, Timer } from '../../../ports/clock.ts'

export class StartTimeout {
  readonly #clock: Clock
  readonly #limitMs: number
  readonly #onTimeout: () => void
  /** The time that was left when the timer was last resumed or paused; Infinity without a limit. */
  #remainingMs: number
  /** Invariant: undefined if and only if the timer is paused. */
  #runningSinceMs: number | undefined
  #timer: Timer | undefined

  /** The timer is paused at first. `onTimeout` is called at most once, and never after `end`. */
  constructor(clock: Clock, limitMs: number, onTimeout: () => void) {
    assert(limitMs > 0, 'the time limit is positive')
    this.#clock = clock
    this.#limitMs = limitMs
    this.#remainingMs = limitMs
    this.#onTimeout = onTimeout
  }

  /** The remaining time in milliseconds; 0 when the time is up. */
  get remainingMs(): number {
    if (this.#runningSinceMs === undefined) return this.#remainingMs
    return Math.max(0, this.#remainingMs - (this.#clock.monotonicMs() - this.#runningSinceMs))
  }

  /** Resets the timer, so that the next command of the start gets the full time limit. */
  restart(): void {
    this.pause()
    this.#remainingMs = this.#limitMs
    this.resume()
  }

  resume(): void {
    if (this.#runningSinceMs !== undefined) return
    this.#runningSinceMs = this.#clock.monotonicMs()
    if (this.#remainingMs !== Infinity)
      this.#timer = this.#clock.after(this.#remainingMs, this.#onTimeout)
  }

  pause(): void {
    this.#remainingMs = this.remainingMs
    this.#runningSinceMs = undefined
    this.#timer?.cancel()
    this.#timer = undefined
  }

  /** Stops the timer. Call this when the start has ended, successfully or not. */
  end(): void {
    this.pause()
  }
}
