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

  /** Takes a token and returns true, or returns false when there is none. `nowMs` is monotonic. */
  take(nowMs: number): boolean {
    const newTokens = (Math.max(0, nowMs - this.#updatedMs) * this.#perSecond) / 1000
    this.#tokens = Math.min(this.#burst, this.#tokens + newTokens)
    this.#updatedMs = nowMs
    if (this.#tokens < 1) return false
    this.#tokens -= 1
    return true
  }
}
