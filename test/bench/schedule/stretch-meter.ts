/**
 * Measures *stretches*: periods in which the main thread works without returning to the event loop. Times are the
 * processor time of this thread, so other processes do not count.
 */

/** The interval between two samples. A stretch may be overestimated by up to this much. */
const sampleMs = 1

export class StretchMeter {
  readonly #timer: NodeJS.Timeout
  #usedUs = usedUs()
  #longestUs = 0

  constructor() {
    // The timer fires at most once in each turn of the event loop.
    this.#timer = setInterval(() => this.#sample(), sampleMs)
  }

  /** The longest stretch since the last call, in milliseconds. */
  takeLongestMs(): number {
    this.#sample()
    const longestMs = this.#longestUs / 1000
    this.#longestUs = 0
    return longestMs
  }

  stop(): void {
    clearInterval(this.#timer)
  }

  #sample(): void {
    const now = usedUs()
    this.#longestUs = Math.max(this.#longestUs, now - this.#usedUs)
    this.#usedUs = now
  }
}

function usedUs(): number {
  const { user, system } = process.threadCpuUsage()
  return user + system
}
