/** All records of one kind, written by a single controller. The class caches its writes, so it needs no watch. */
import { assert } from '../../../base/assert.ts'
import { Pairs } from '../../../base/collections/pairs.ts'
import { sumOf } from '../../../base/collections/sum.ts'
import { forEachYielding } from '../../../base/concurrency/parts.ts'
import { sameJson } from '../../../base/encoding/same-json.ts'
import type { RecordKind } from '../../../core/records/record.ts'
import type { Operation } from '../../../core/store/types.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import { listAll } from '../../cluster-state/follow.ts'
import type { ControllerContext, LeaderTerm } from '../context.ts'

/** A transaction holds at most 1.5 MiB and 512 operations. The largest group has 257 records, with less than 1 MB. */
const bytesPerTransaction = 500_000
const operationsPerTransaction = 256

/** The `wanted` records take the place of the `earlier` ones, which are in the store. */
export interface Replacement<T> {
  readonly earlier: T[]
  readonly wanted: T[]
}

interface Index<T> {
  readonly nameOf: (record: T) => string | undefined
  /** Pairs each name with the keys of its records. */
  keys: Pairs
}

export class OwnedRecords<T, Parts extends readonly string[]> {
  readonly #context: ControllerContext
  readonly #leaderTerm: LeaderTerm
  readonly #kind: RecordKind<T, Parts>
  readonly #keyOf: (record: T) => string
  /** The records in the store, by key. Undefined before `load`, and after a write whose outcome is not known. */
  #records: Map<string, T> | undefined
  readonly #indexes: Index<T>[] = []

  constructor(
    context: ControllerContext,
    leaderTerm: LeaderTerm,
    kind: RecordKind<T, Parts>,
    keyOf: (record: T) => string,
  ) {
    this.#context = context
    this.#leaderTerm = leaderTerm
    this.#kind = kind
    this.#keyOf = keyOf
  }

  /** Returns a function that finds the records for which `nameOf` gives a name. Call this before `load`. */
  addIndex(nameOf: Index<T>['nameOf']): (name: string) => IteratorObject<T, undefined> {
    const index = { nameOf, keys: new Pairs() }
    this.#indexes.push(index)
    return (name) =>
      Iterator.from(index.keys.secondsOf(name)).map((key) => this.#known.get(key) as T)
  }

  /** Reads the records unless they are cached. Call this before they are used. Rejects with the store's errors. */
  async load(): Promise<void> {
    if (this.#records !== undefined) return
    const { store, clock } = this.#context
    const { items } = await listAll(store, this.#kind.range, 'linearizable')
    this.#records = new Map()
    for (const index of this.#indexes) index.keys = new Pairs()
    await new TimeSlices(clock).runToEnd(
      forEachYielding(items, (item) => this.#set(item.key, this.#kind.read(item)?.value)),
    )
  }

  get size(): number {
    return this.#known.size
  }

  get values(): T[] {
    return [...this.#known.values()]
  }

  get(...parts: Parts): T | undefined {
    return this.#known.get(this.#kind.key(...parts))
  }

  /**
   * Writes the differences, and resolves with the changed and deleted records. The changes of one group are atomic. Deletions come last.
   * Rejects with the store's errors.
   */
  async write({ earlier, wanted }: Replacement<T>, groupOf = this.#keyOf): Promise<readonly T[]> {
    if (earlier.length === 0 && wanted.length === 0) return []
    const before = this.#known
    const after = new Map(wanted.map((each) => [this.#keyOf(each), each]))
    const changed = [...after].filter(([key, record]) => !sameJson(record, before.get(key)))
    const replaced = new Map(earlier.map((each) => [this.#keyOf(each), each]))
    const removed = [...replaced].filter(([key]) => !after.has(key))
    const grouped = (entries: typeof changed) => [
      ...Map.groupBy(entries, ([, record]) => groupOf(record)).values(),
    ]
    const put = ([key, record]: [string, T]): Operation => ({
      kind: 'put',
      key,
      value: this.#kind.encode(record),
    })
    const groups = [
      ...grouped(changed).map((group) => group.map(put)),
      ...grouped(removed).map((group) =>
        group.map(([key]): Operation => ({ kind: 'delete', key })),
      ),
    ]
    this.#records = undefined
    const { term } = this.#leaderTerm
    for (const then of inTransactions(groups))
      await this.#context.store.transact({ compare: [], then, otherwise: [], term })
    this.#records = before
    for (const [key, record] of changed) this.#set(key, record)
    for (const [key] of removed) this.#set(key, undefined)
    return [...changed, ...removed].map(([, record]) => record)
  }

  #set(key: string, record: T | undefined): void {
    if (record === undefined) this.#known.delete(key)
    else this.#known.set(key, record)
    for (const { nameOf, keys } of this.#indexes) {
      const [earlier] = keys.firstsOf(key)
      const name = record === undefined ? undefined : nameOf(record)
      if (name === earlier) continue
      if (earlier !== undefined) keys.set(earlier, key, false)
      if (name !== undefined) keys.set(name, key, true)
    }
  }

  get #known(): Map<string, T> {
    assert(this.#records !== undefined, 'the records are loaded before they are used')
    return this.#records
  }
}

function* inTransactions(groups: readonly Operation[][]): Generator<readonly Operation[]> {
  let part: Operation[] = []
  let bytes = 0
  for (const group of groups) {
    part.push(...group)
    bytes += sumOf(group, (each) => (each.kind === 'put' ? each.value.length : 0))
    if (part.length < operationsPerTransaction && bytes < bytesPerTransaction) continue
    yield part
    part = []
    bytes = 0
  }
  if (part.length > 0) yield part
}
