import type { Observations } from './types.ts'

/** Measures how long facts have been true, from one visit to the next. A fact that a visit does not ask about is forgotten. */
export class Stopwatch {
  readonly observations = new Map<string, number>()
  /** The earliest time at which an answer of `hasLasted` changes. */
  wakeAtMs: number | undefined
  readonly #earlier: Map<string, number>
  readonly #nowMs: number

  constructor(earlier: Observations, nowMs: number) {
    this.#earlier = new Map(earlier)
    this.#nowMs = nowMs
  }

  /** Whether the previous visit has noted `fact`. */
  knows(fact: string): boolean {
    return this.#earlier.has(fact)
  }

  /** Measures `fact` from now, as if the previous visit had not noted it. */
  forget(fact: string): void {
    this.#earlier.delete(fact)
  }

  /** Notes that `fact` is true now. Returns since when it has been true. */
  note(fact: string): number {
    const sinceMs = this.#earlier.get(fact) ?? this.#nowMs
    this.observations.set(fact, sinceMs)
    return sinceMs
  }

  /** Asks for another visit. */
  wakeAfter(ms: number): void {
    this.wakeAtMs = Math.min(this.wakeAtMs ?? Infinity, this.#nowMs + ms)
  }

  /** Notes that `fact` is true now. Returns whether it has been true for `ms`. */
  hasLasted(fact: string, ms: number): boolean {
    const sinceMs = this.note(fact)
    if (sinceMs + ms <= this.#nowMs) return true
    this.wakeAtMs = Math.min(this.wakeAtMs ?? Infinity, sinceMs + ms)
    return false
  }
}
