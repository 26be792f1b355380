/** Limits the share of the main thread that browsers get. That thread also runs Raft. */
import { serialQueue } from '../../../base/concurrency/serial-queue.ts'
import { JangadaError } from '../../../base/errors.ts'
import { type Clock, sleep } from '../../../ports/clock.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'

/** The share of the time that one queue may use in the long run. */
const share = 0.2
/** After an idle period, this many milliseconds of work may run without a pause. */
const burstMs = 150
const waitingMax = 256

export class WorkQueue {
  readonly #clock: Clock
  readonly #slices: TimeSlices
  readonly #enqueue = serialQueue()
  #waiting = 0
  /**
   * If no more work runs, the queue's average use of the thread falls back to `share` at this monotonic time.
   */
  #backWithinShareAtMs = -Infinity

  constructor(clock: Clock) {
    this.#clock = clock
    this.#slices = new TimeSlices(clock)
  }

  /** Runs `work` after all earlier work. Rejects like `work`, or with JGD_OVERLOADED. */
  async run<T>(work: () => T): Promise<T> {
    if (this.#waiting >= waitingMax) {
      throw new JangadaError('JGD_OVERLOADED', 'this node has too many requests for pages', {
        hint: 'try again in a moment, or open the dashboard of another node',
      })
    }
    this.#waiting += 1
    return this.#enqueue(() => this.#runInTurn(work).finally(() => (this.#waiting -= 1)))
  }

  async #runInTurn<T>(work: () => T): Promise<T> {
    const pauseMs = this.#backWithinShareAtMs - this.#clock.monotonicMs() - burstMs / share
    if (pauseMs > 0) await sleep(this.#clock, pauseMs)
    return this.#slices.runPiece(() => {
      const startMs = this.#clock.monotonicMs()
      try {
        return work()
      } finally {
        const tookMs = this.#clock.monotonicMs() - startMs
        this.#backWithinShareAtMs = Math.max(this.#backWithinShareAtMs, startMs) + tookMs / share
      }
    })
  }
}
