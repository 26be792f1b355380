/** Limits how many tasks run at the same time. Tasks start in the order in which they arrived. */
import { assert } from '../assert.ts'

export class ConcurrencyLimit {
  #capacity: number
  /** The number of tasks that run. Invariant: no task waits while fewer than `#capacity` tasks run. */
  #running = 0
  readonly #waiting: (() => void)[] = []

  constructor(capacity: number) {
    assert(Number.isSafeInteger(capacity) && capacity > 0, 'the limit is at least 1')
    this.#capacity = capacity
  }

  get capacity(): number {
    return this.#capacity
  }

  /** After an increase, waiting tasks start. After a decrease, running tasks still finish. */
  resize(capacity: number): void {
    assert(Number.isSafeInteger(capacity) && capacity > 0, 'the limit is at least 1')
    this.#capacity = capacity
    this.#startNextTasks()
  }

  /**
   * Runs `work` as soon as the capacity allows it. A caller cannot leave the queue, so `work` must first
   * check whether the caller has given up.
   */
  async run<T>(work: () => Promise<T>): Promise<T> {
    if (this.#running < this.#capacity) this.#running += 1
    else await new Promise<void>((resolve) => this.#waiting.push(resolve))
    try {
      return await work()
    } finally {
      this.#running -= 1
      this.#startNextTasks()
    }
  }

  /** Increments `#running` before a waiting task resumes, so that a new task cannot take its slot. */
  #startNextTasks(): void {
    while (this.#running < this.#capacity) {
      const next = this.#waiting.shift()
      if (next === undefined) return
      this.#running += 1
      next()
    }
  }
}
