/**
 * Finds the keys that a transaction's range deletions cover, in one pass over all ranges. With one pass per
 * range, up to 512 ranges could each scan the same hundred thousand keys. A scan also has to step over tombstones
 * until compaction removes them.
 */
import type { Operation } from './types.ts'
import { maxKeysDeletedTogether } from './types.ts'
import type { Versions } from './versions.ts'
import { lowerBound } from './ordered-map.ts'

export type Deletion = Extract<Operation, { kind: 'delete' }>

const noKeys: readonly string[] = []

export class Deletions {
  /** The ranges cover more keys than one transaction may delete. `#keys` is then incomplete. */
  readonly isTooMany: boolean
  readonly #versions: Versions
  /** The live keys in any of the ranges, in order, before the transaction changes anything. */
  readonly #keys: readonly string[]

  constructor(versions: Versions, operations: readonly Operation[]) {
    this.#versions = versions
    this.#keys = liveKeys(versions, operations)
    this.isTooMany = this.#keys.length > maxKeysDeletedTogether
  }

  /** Returns the keys that a deletion covers, except keys that the transaction has already deleted. */
  keysOf({ key, rangeEnd }: Deletion): readonly string[] {
    const coveredKeys = rangeEnd === undefined ? [key] : this.#within(key, rangeEnd)
    return coveredKeys.filter((coveredKey) => this.#versions.get(coveredKey) !== undefined)
  }

  #within(from: string, end: string): readonly string[] {
    const first = lowerBound(this.#keys, from)
    return end > from ? this.#keys.slice(first, lowerBound(this.#keys, end)) : noKeys
  }
}

function liveKeys(versions: Versions, operations: readonly Operation[]): readonly string[] {
  const ranges = operations.flatMap((operation) =>
    operation.kind === 'delete' && operation.rangeEnd !== undefined
      ? { from: operation.key, end: operation.rangeEnd }
      : [],
  )
  const keys: string[] = []
  let scannedTo = ''
  for (const { from, end } of ranges.toSorted((a, b) => (a.from < b.from ? -1 : 1))) {
    const start = from > scannedTo ? from : scannedTo
    if (start >= end || keys.length > maxKeysDeletedTogether) continue
    versions.scan(start, end, versions.revision, (item) => {
      keys.push(item.key)
      return keys.length <= maxKeysDeletedTogether
    })
    scannedTo = end
  }
  return keys
}
