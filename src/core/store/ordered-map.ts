/**
 * A map from strings to values, ordered by code unit, for a million keys and more.
 *
 * A sorted array of chunks, each a sorted array of at most `chunkLength` keys: two binary searches
 * find a key, and an insertion moves at most one chunk's keys. This is a B-tree with two levels,
 * whose arrays V8 keeps compact.
 *
 * Invariants: no chunk is empty; keys ascend strictly within a chunk and from chunk to chunk;
 * a chunk's `keys` and `values` have the same length.
 */
import { assert } from '../../base/assert.ts'

const chunkLength = 256
/** Neighbouring chunks are merged when they hold at most this many keys in total. */
const mergeLength = chunkLength / 2

interface Chunk<V> {
  readonly keys: string[]
  readonly values: V[]
}

export class OrderedMap<V> {
  readonly #chunks: Chunk<V>[] = []
  #size = 0
  /**
   * Where `get` last found a key. A write calls `get` and then `set` for the same key, so this saves repeating the
   * search. The position is only a hint, and is checked before each use.
   */
  #foundChunkAt = 0
  #foundAt = 0

  get size(): number {
    return this.#size
  }

  get(key: string): V | undefined {
    const found = this.#chunks[this.#foundChunkAt]
    if (found?.keys[this.#foundAt] === key) return found.values[this.#foundAt]
    const chunkAt = this.#chunkOf(key)
    const chunk = this.#chunks[chunkAt]
    if (chunk === undefined) return undefined
    const at = lowerBound(chunk.keys, key)
    if (chunk.keys[at] !== key) return undefined
    this.#foundChunkAt = chunkAt
    this.#foundAt = at
    return chunk.values[at]
  }

  set(key: string, value: V): void {
    const found = this.#chunks[this.#foundChunkAt]
    if (found?.keys[this.#foundAt] === key) {
      found.values[this.#foundAt] = value
      return
    }
    const chunkAt = this.#chunkOf(key)
    const chunk = this.#chunks[chunkAt]
    if (chunk === undefined) {
      assert(this.#chunks.length === 0, 'only an empty map has no chunk for a key')
      this.#chunks.push({ keys: [key], values: [value] })
      this.#size = 1
      return
    }
    const at = lowerBound(chunk.keys, key)
    if (chunk.keys[at] === key) {
      chunk.values[at] = value
      return
    }
    this.#size += 1
    if (chunk.keys.length < chunkLength) insert(chunk, at, key, value)
    else this.#split(chunkAt, at, key, value)
  }

  /** Returns false when the key is absent. */
  delete(key: string): boolean {
    const chunkAt = this.#chunkOf(key)
    const chunk = this.#chunks[chunkAt]
    if (chunk === undefined) return false
    const at = lowerBound(chunk.keys, key)
    if (chunk.keys[at] !== key) return false
    chunk.keys.splice(at, 1)
    chunk.values.splice(at, 1)
    this.#size -= 1
    this.#merge(chunkAt)
    return true
  }

  /**
   * Visits the keys in [`from`, `end`) in order (to the last key if `end` is undefined),
   * until `visit` returns false. The map must not change meanwhile.
   */
  scan(from: string, end: string | undefined, visit: (key: string, value: V) => boolean): void {
    let chunkAt = this.#chunkOf(from)
    let at = lowerBound(this.#chunks[chunkAt]?.keys ?? [], from)
    for (; chunkAt < this.#chunks.length; chunkAt += 1, at = 0) {
      const { keys, values } = this.#chunks[chunkAt] as Chunk<V>
      for (; at < keys.length; at += 1) {
        const key = keys[at] as string
        if (end !== undefined && key >= end) return
        if (!visit(key, values[at] as V)) return
      }
    }
  }

  /**
   * Returns the index of the only chunk that may hold `key`: the last chunk whose first key is less
   * than or equal to `key`.
   */
  #chunkOf(key: string): number {
    let low = 0
    let high = this.#chunks.length - 1
    while (low < high) {
      const middle = (low + high + 1) >>> 1
      if ((this.#chunks[middle] as Chunk<V>).keys[0]! <= key) low = middle
      else high = middle - 1
    }
    return low
  }

  #split(chunkAt: number, at: number, key: string, value: V): void {
    const chunk = this.#chunks[chunkAt] as Chunk<V>
    assert(chunk.keys.length === chunkLength, 'only a full chunk is split')
    if (at === chunkLength) {
      // Start a new chunk instead of halving, so that keys that arrive in order (a restore, a log of events) fill their
      // chunks.
      this.#chunks.splice(chunkAt + 1, 0, { keys: [key], values: [value] })
      return
    }
    const halfLength = chunkLength / 2
    const upper = { keys: chunk.keys.splice(halfLength), values: chunk.values.splice(halfLength) }
    this.#chunks.splice(chunkAt + 1, 0, upper)
    if (at <= halfLength) insert(chunk, at, key, value)
    else insert(upper, at - halfLength, key, value)
  }

  #merge(chunkAt: number): void {
    const chunk = this.#chunks[chunkAt] as Chunk<V>
    if (chunk.keys.length === 0) {
      this.#chunks.splice(chunkAt, 1)
      return
    }
    const next = this.#chunks[chunkAt + 1]
    if (next === undefined || chunk.keys.length + next.keys.length > mergeLength) return
    chunk.keys.push(...next.keys)
    chunk.values.push(...next.values)
    this.#chunks.splice(chunkAt + 1, 1)
  }
}

function insert<V>(chunk: Chunk<V>, at: number, key: string, value: V): void {
  chunk.keys.splice(at, 0, key)
  chunk.values.splice(at, 0, value)
}

/** Returns the index of the first key that is greater than or equal to `key`. `keys` must be in ascending order. */
export function lowerBound(keys: readonly string[], key: string): number {
  let low = 0
  let high = keys.length
  while (low < high) {
    const middle = (low + high) >>> 1
    if (keys[middle]! < key) low = middle + 1
    else high = middle
  }
  return low
}
