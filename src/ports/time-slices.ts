/**
 * Splits long work on the main thread into slices. Between them the event loop handles other events, so that Raft's
 * messages and elections are not delayed.
 */
import type { Clock } from './clock.ts'

/** The maximum duration of a slice. */
const sliceMs = 3

/**
 * For each clock, a promise that resolves when the most recently requested slice begins. All
 * `TimeSlices` of a clock take turns, with one slice in each turn of the event loop.
 */
const lastSlices = new WeakMap<Clock, Promise<void>>()

export class TimeSlices {
  readonly #clock: Clock
  readonly #signal: AbortSignal | undefined
  #sinceMs: number
  /** The time that pieces have taken since the last pause: see `runPiece`. */
  #piecesMs = 0
  /** Settles when the next piece may run. Undefined while pieces may run. */
  #pause: Promise<void> | undefined

  /**
   * When `signal` is aborted, `runToEnd` rejects. Callers of the other methods must end the work themselves.
   */
  constructor(clock: Clock, signal?: AbortSignal) {
    this.#clock = clock
    this.#signal = signal
    this.#sinceMs = clock.monotonicMs()
  }

  get isSliceOver(): boolean {
    return this.#clock.monotonicMs() - this.#sinceMs >= sliceMs
  }

  async yieldToEventLoop(): Promise<void> {
    const nextTurn = (): Promise<void> =>
      new Promise((resolve) => {
        this.#clock.atEndOfLoopTurn(resolve)
      })
    const slice = (lastSlices.get(this.#clock) ?? Promise.resolve()).then(nextTurn)
    lastSlices.set(this.#clock, slice)
    await slice
    this.#sinceMs = this.#clock.monotonicMs()
  }

  /**
   * Runs one of many short pieces of work that arrive at irregular intervals. Once their total run time fills one
   * slice, further pieces wait for the next turn of the event loop. The time between pieces does not count.
   */
  async runPiece<T>(work: () => T): Promise<T> {
    while (this.#pause !== undefined) await this.#pause
    const startedMs = this.#clock.monotonicMs()
    const result = work()
    this.#piecesMs += this.#clock.monotonicMs() - startedMs
    if (this.#piecesMs >= sliceMs) {
      this.#pause = this.yieldToEventLoop().then(() => {
        this.#piecesMs = 0
        this.#pause = undefined
      })
    }
    return result
  }

  /**
   * Runs the generator `parts` to completion and resolves with its return value. The work can pause at each `yield`.
   */
  async runToEnd<T>(parts: Generator<undefined, T>): Promise<T> {
    for (;;) {
      this.#signal?.throwIfAborted()
      const part = parts.next()
      if (part.done === true) return part.value
      if (this.isSliceOver) await this.yieldToEventLoop()
    }
  }
}
