/** Allows at most `perSecond` events a second on average, and at most `burst` in one moment. */
import { assert } from '../assert.ts'

export class TokenBucket {
  readonly #perSecond: number
  readonly #burst: number
  /** Invariant: 0 <= tokens <= burst. */
  #tokens: number
  #updatedMs: number

  constructor(perSecond: number, burst: number, nowMs: number) {
    assert(perSecond > 0 && burst >= 1, 'the rate is positive')
    this.#perSecond = perSecond
    this.#burst = burst
    this.#tokens = burst
    this.#updatedMs = nowMs
  }

  /** Takes `count` tokens and returns true, or returns false when there are too few. `nowMs` is monotonic. */
  take(nowMs: number, count = 1): boolean {
    const newTokens = (Math.max(0, nowMs - this.#updatedMs) * this.#perSecond) / 1000
    this.#tokens = Math.min(this.#burst, this.#tokens + newTokens)
    this.#updatedMs = nowMs
    if (this.#tokens < count) return false
    this.#tokens -= count
    return true
  }
}
