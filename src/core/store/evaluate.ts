/** Evaluates the compares and the ranges of transactions and reads. */
import { assert, assertNever } from '../../base/assert.ts'
import type { Revision } from '../../base/ids.ts'
import { type StoredItem, storedValueEquals, toKeyValue } from './stored-value.ts'
import { rowOverheadBytes } from './types.ts'
import type { Compare, KeyValue, RangeRequest, RangeResult } from './types.ts'
import type { ScanBudget, Versions } from './versions.ts'

/** `item` is the current item of `compare.key`; undefined when the key is absent. */
export function compareHolds(compare: Compare, item: StoredItem | undefined): boolean {
  if (compare.target === 'value') {
    const equal = item !== undefined && storedValueEquals(item.value, compare.to)
    return compare.is === '=' ? equal : !equal
  }
  const value = item?.[compare.target] ?? 0
  const { is } = compare
  switch (is) {
    case '=':
      return value === compare.to
    case '!=':
      return value !== compare.to
    case '<':
      return value < compare.to
    case '>':
      return value > compare.to
    default:
      return assertNever(is)
  }
}

const noBytes = new Uint8Array(0)

/**
 * Reads a range at one revision, in as many steps as the caller chooses. The result has at most `maxBytes` of
 * keys, values and per-item overhead. `isFirst`: no earlier range of the same request has returned anything. In that
 * case the first item is included even if it is larger, so that a caller that reads page by page makes progress.
 */
export class RangeReader {
  readonly #request: RangeRequest
  readonly #maxBytes: number
  readonly #isFirst: boolean
  readonly #items: KeyValue[] = []
  #bytes = 0
  #more = false
  /** The store's revision when the first part was read. */
  #readRevision: Revision | undefined
  /** The key to continue from; undefined when there is nothing more to read. */
  #from: string | undefined

  constructor(request: RangeRequest, maxBytes: number, isFirst = true) {
    this.#request = request
    this.#maxBytes = maxBytes
    this.#isFirst = isFirst
    this.#from = request.key
  }

  /**
   * The revision that the next part is read at; undefined before the first part of a read of the
   * latest revision.
   */
  get revision(): Revision | undefined {
    return this.#request.revision ?? this.#readRevision
  }

  get isDone(): boolean {
    return this.#from === undefined
  }

  get bytes(): number {
    return this.#bytes
  }

  /**
   * The items read so far. `more`: the range may have further items, because the reading is not done or has
   * reached a limit.
   */
  get result(): RangeResult {
    assert(this.#readRevision !== undefined, 'the result of a read exists')
    return { revision: this.#readRevision, items: this.#items, more: this.#more || !this.isDone }
  }

  /** Continues until `budget` is used up. The requested revision, if any, must be readable. */
  readMore(versions: Versions, budget: ScanBudget): void {
    if (this.#from === undefined) return
    const { rangeEnd, revision } = this.#request
    this.#readRevision ??= versions.pendingRevision
    // The latest version of a single key is found without a scan, so it needs no scan budget.
    const bound = rangeEnd === undefined && revision === undefined ? undefined : budget
    const at = revision ?? this.#readRevision
    this.#from = versions.scan(this.#from, rangeEnd, at, (item) => this.#addItem(item), bound)
  }

  #addItem(item: StoredItem): boolean {
    const limit = this.#request.limit ?? 0
    const keysOnly = this.#request.keysOnly === true
    const size = rowOverheadBytes + item.key.length + (keysOnly ? 0 : item.value.length)
    const mayExceed = this.#isFirst && this.#items.length === 0
    const isFull = limit > 0 && this.#items.length >= limit
    if (isFull || (!mayExceed && this.#bytes + size > this.#maxBytes)) {
      this.#more = true
      return false
    }
    this.#items.push(keysOnly ? { ...item, value: noBytes } : toKeyValue(item))
    this.#bytes += size
    return true
  }
}
