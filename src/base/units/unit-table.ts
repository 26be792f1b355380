/**
 * Rows about the units of one service, sorted by instance. The table keeps the result of each query as an index, and
 * corrects it when a unit changes. So a repeated query does not read the rows again.
 */
import { assert } from '../assert.ts'
import { byInstance } from './services.ts'

/**
 * The function of a query identifies its index. It must be a constant, and read nothing but its row, which never
 * changes. A result is valid until the table changes.
 */
export interface Rows<Row> {
  readonly all: readonly Row[]
  of(unit: string): readonly Row[]
  where(test: (row: Row) => boolean | undefined): readonly Row[]
  /** Leaves out the rows whose key is undefined or false. No group is empty. */
  groupedBy<Key>(keyOf: (row: Row) => Key | undefined): ReadonlyMap<Key, readonly Row[]>
  /** The first of the rows with the lowest rank. It compares each distinct rank. */
  lowest(rankOf: (row: Row) => number | undefined): Row | undefined
}

/** A cluster may have tens of thousands of small services. Their indexes would only cost memory. */
export const fewRows = 8
/** Only a query whose function is not a constant can exceed this. */
const indexesMax = 64

export class UnitTable<Row> implements Rows<Row> {
  readonly #rows: Row[] = []
  readonly #unitOf: (row: Row) => string
  /** Invariant: each index equals what its query would compute from `#rows`. */
  readonly #indexes = new Map<(row: Row) => unknown, Map<unknown, Row[]>>()
  #changesSinceQuery = 0

  constructor(unitOf: (row: Row) => string) {
    this.#unitOf = unitOf
  }

  get all(): readonly Row[] {
    return this.#rows
  }

  of(unit: string): readonly Row[] {
    return this.#rows.slice(...this.#rangeOf(this.#rows, unit))
  }

  where(test: (row: Row) => boolean | undefined): readonly Row[] {
    if (this.#rows.length <= fewRows) return this.#rows.filter(test)
    return this.groupedBy(test).get(true) ?? []
  }

  groupedBy<Key>(keyOf: (row: Row) => Key | undefined): ReadonlyMap<Key, readonly Row[]> {
    this.#changesSinceQuery = 0
    const index = this.#indexes.get(keyOf) ?? group(this.#rows, keyOf)
    if (this.#rows.length > fewRows) this.#indexes.set(keyOf, index)
    assert(this.#indexes.size <= indexesMax, 'the function of a query is a constant')
    return index as Map<Key, Row[]>
  }

  lowest(rankOf: (row: Row) => number | undefined): Row | undefined {
    const groups = this.groupedBy(rankOf)
    return groups.get(groups.keys().reduce((a, b) => Math.min(a, b), Infinity))?.[0]
  }

  /** Replaces the rows of `unit`. */
  set(unit: string, rows: readonly Row[]): void {
    const earlier = this.#replace(this.#rows, unit, rows)
    this.#changesSinceQuery += Math.max(earlier.length, rows.length)
    // After so many changes, building an index again costs less than correcting it.
    if (this.#changesSinceQuery > fewRows + this.#rows.length / 8) this.#indexes.clear()
    for (const [keyOf, index] of this.#indexes) {
      // Most rows are in few of the indexes.
      const isIndexed = (row: Row): boolean => isKey(keyOf(row))
      if (!rows.some(isIndexed) && !earlier.some(isIndexed)) continue
      const added = group(rows, keyOf)
      for (const key of new Set([...group(earlier, keyOf).keys(), ...added.keys()])) {
        const members = index.get(key) ?? []
        this.#replace(members, unit, added.get(key) ?? [])
        if (members.length === 0) index.delete(key)
        else index.set(key, members)
      }
    }
  }

  /** Returns the rows that it has removed. */
  #replace(sorted: Row[], unit: string, rows: readonly Row[]): readonly Row[] {
    const [start, end] = this.#rangeOf(sorted, unit)
    return sorted.splice(start, end - start, ...rows)
  }

  #rangeOf(sorted: readonly Row[], unit: string): [start: number, end: number] {
    let start = 0
    let end = sorted.length
    while (start < end) {
      const middle = (start + end) >>> 1
      if (byInstance(this.#unitOf(sorted[middle] as Row), unit) < 0) start = middle + 1
      else end = middle
    }
    while (end < sorted.length && this.#unitOf(sorted[end] as Row) === unit) end += 1
    return [start, end]
  }
}

const isKey = (key: unknown): boolean => key !== undefined && key !== false

function group<Row>(rows: readonly Row[], keyOf: (row: Row) => unknown): Map<unknown, Row[]> {
  const groups = new Map<unknown, Row[]>()
  for (const row of rows) {
    const key = keyOf(row)
    if (!isKey(key)) continue
    const members = groups.get(key)
    if (members === undefined) groups.set(key, [row])
    else members.push(row)
  }
  return groups
}
