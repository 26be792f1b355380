import type { Observations } from './types.ts'

/** Measures how long facts have been true, from one step to the next. A fact that a step does not ask about is forgotten. */
export class Stopwatch {
  readonly observations = new Map<string, number>()
  /** The earliest time at which an answer of `hasLasted` changes. */
  wakeAtMs: number | undefined
  readonly #earlier: Observations
  readonly #nowMs: number

  constructor(earlier: Observations, nowMs: number) {
    this.#earlier = earlier
    this.#nowMs = nowMs
  }

  /** Notes that `fact` is true now. Returns whether it has been true for `ms`. */
  hasLasted(fact: string, ms: number): boolean {
    const sinceMs = this.#earlier.get(fact) ?? this.#nowMs
    this.observations.set(fact, sinceMs)
    if (sinceMs + ms <= this.#nowMs) return true
    this.wakeAtMs = Math.min(this.wakeAtMs ?? Infinity, sinceMs + ms)
    return false
  }
}
