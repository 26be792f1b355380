/** A queue between many writers and one reader. Writers wait while the queue is full. */
import { type Clock, sleep } from '../../ports/clock.ts'

export class BoundedQueue<T> {
  readonly #sizeMax: number
  readonly #signal: AbortSignal
  #items: T[] = []
  /** Invariant: the total size of `#items`. It exceeds `#sizeMax` by at most one item per waiting writer. */
  #size = 0
  #taken = Promise.withResolvers<void>()
  #wakeReader: () => void = () => undefined

  /** After `signal` has aborted, nothing waits any more. */
  constructor(sizeMax: number, signal: AbortSignal) {
    this.#sizeMax = sizeMax
    this.#signal = signal
    const wakeAll = (): void => {
      this.#taken.resolve()
      this.#wakeReader()
    }
    signal.addEventListener('abort', wakeAll, { once: true })
  }

  get isFull(): boolean {
    return this.#size >= this.#sizeMax
  }

  /** Adds the item immediately. Resolves when the queue can take another one. */
  async put(item: T, size: number): Promise<void> {
    this.#items.push(item)
    this.#size += size
    this.#wakeReader()
    if (this.isFull && !this.#signal.aborted) await this.#taken.promise
  }

  /** Resolves when the queue has items. */
  async waitForItems(): Promise<void> {
    while (this.#items.length === 0 && !this.#signal.aborted) {
      await new Promise<void>((resolve) => (this.#wakeReader = resolve))
    }
  }

  /** Resolves when the queue is full, or after `delayMs`. */
  async waitUntilFull(clock: Clock, delayMs: number): Promise<void> {
    const isOver = new AbortController()
    this.#wakeReader = () => {
      if (this.isFull || this.#signal.aborted) isOver.abort()
    }
    this.#wakeReader()
    await sleep(clock, delayMs, isOver.signal)
  }

  takeAll(): T[] {
    const items = this.#items
    this.#items = []
    this.#size = 0
    this.#taken.resolve()
    this.#taken = Promise.withResolvers()
    return items
  }
}
