/** Computes the 99.9th percentile of a recurring delay. Samples are collected in consecutive time windows. */
import { assert } from './assert.ts'

/** With up to 6,000 samples, `p999` returns the sixth-longest, so that a few outliers do not count. */
const rankMin = 6
/**
 * The number of samples that a window keeps. That is enough to compute `p999` over 16,000 samples.
 */
export const longestMax = 16

export interface DelayWindow {
  /** The number of samples, including those that are not in `longest`. */
  readonly count: number
  /** The longest samples of the window, descending. */
  readonly longest: readonly number[]
}

/** Invariant: contains the last `max` windows that were added. */
export class DelayWindows {
  readonly #max: number
  #windows: readonly DelayWindow[] = []

  constructor(max: number) {
    assert(max > 0, 'there is at least one window')
    this.#max = max
  }

  add(window: DelayWindow): void {
    this.#windows = [...this.#windows, window].slice(-this.#max)
  }

  /**
   * The 99.9th percentile in ms, or 0 with fewer than `rankMin` samples. The result is too low if more than
   * `longestMax` of the longest samples are from one window, because a window keeps only that many.
   */
  p999(): number {
    const count = this.#windows.reduce((sum, window) => sum + window.count, 0)
    const rank = Math.max(rankMin, Math.ceil(count / 1000))
    const longest: number[] = []
    for (const window of this.#windows) {
      for (const ms of window.longest) if (!keepLongest(longest, ms, rank)) break
    }
    return longest[rank - 1] ?? 0
  }
}

/**
 * Adds `ms` to `longest`, which keeps at most `max` samples in descending order. Returns false if `ms` is too short to
 * be kept.
 */
function keepLongest(longest: number[], ms: number, max: number): boolean {
  if (longest.length >= max && ms <= (longest.at(-1) ?? 0)) return false
  let at = Math.min(longest.length, max - 1)
  for (; at > 0 && longest[at - 1]! < ms; at -= 1) longest[at] = longest[at - 1]!
  longest[at] = ms
  return true
}

/** Collects the samples of one window. */
export class DelaySamples {
  #count = 0
  /** Descending. At most `longestMax` samples. */
  #longest: number[] = []

  add(ms: number): void {
    this.#count += 1
    keepLongest(this.#longest, ms, longestMax)
  }

  /** Ends the window. The next sample begins a new window. */
  endWindow(): DelayWindow {
    const window = { count: this.#count, longest: this.#longest }
    this.#count = 0
    this.#longest = []
    return window
  }
}
