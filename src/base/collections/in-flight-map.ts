/**
 * A long-lived map for short-lived values, such as the requests in flight. Values are listed in the order of insertion.
 *
 * Short-lived values are expensive in a plain `Map` or `Set`. As entries come and go, V8 replaces the hash table, and
 * does not clear the discarded one. That table is in the heap's old generation. Until the next full garbage collection,
 * it retains the deleted values and everything that they refer to. This class wraps each value in a cell, which
 * `delete` empties. So a discarded table does not keep deleted values alive.
 */
export class InFlightMap<K extends number | string, V extends object> {
  /** Invariant: every cell in this map has a value. */
  readonly #cells = new Map<K, { value: V | undefined }>()

  get size(): number {
    return this.#cells.size
  }

  get(key: K): V | undefined {
    return this.#cells.get(key)?.value
  }

  set(key: K, value: V): void {
    this.#cells.set(key, { value })
  }

  /** Returns false when the key is absent. */
  delete(key: K): boolean {
    const cell = this.#cells.get(key)
    if (cell === undefined) return false
    cell.value = undefined
    return this.#cells.delete(key)
  }

  clear(): void {
    this.#cells.clear()
  }

  keys(): MapIterator<K> {
    return this.#cells.keys()
  }

  *values(): Generator<V> {
    for (const [, value] of this) yield value
  }

  *[Symbol.iterator](): Generator<readonly [K, V]> {
    for (const [key, { value }] of this.#cells) yield [key, value as V]
  }
}
