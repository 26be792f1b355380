/** Counts what is in progress for each key. A key with nothing in progress takes no memory. */
export class Counts<Key> {
  /** Invariant: each count is above 0. */
  readonly #counts = new Map<Key, number>()

  get(key: Key): number {
    return this.#counts.get(key) ?? 0
  }

  has(key: Key): boolean {
    return this.#counts.has(key)
  }

  increment(key: Key): void {
    this.#counts.set(key, this.get(key) + 1)
  }

  decrement(key: Key): void {
    const left = this.get(key) - 1
    if (left > 0) this.#counts.set(key, left)
    else this.#counts.delete(key)
  }
}
