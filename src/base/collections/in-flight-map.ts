/**
 * A long-lived map for short-lived values, such as the requests in flight. Values are listed in the order of insertion.
 *
 * A plain `Map` or `Set` makes such values expensive. As entries come and go, V8 replaces its hash table, and does not clear the
 * old one. That table is in the old generation, so it keeps the deleted values, and all that they refer to, alive until the next
 * full garbage collection. This class wraps each value in a cell, which `delete` empties. So an old table does not keep
 * deleted values alive.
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
