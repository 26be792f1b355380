/**
 * The order in which units are placed: the highest priority first. At equal priority, the instances of jobs come
 * last, because there may be thousands of them. Of the others, those with volumes come first, because they can run only
 * where their data is. Then units that are losing their machine come before units that have no machine, and ties are broken by name.
 */
import {
  filterYielding,
  forEachYielding,
  mergeYielding,
  sortYielding,
} from '../../base/concurrency/parts.ts'
import type { Template } from './templates.ts'
import type { SchedulerUnit } from './types.ts'

/** The highest priority first, then by name. Whether a unit has a machine does not matter. */
export const byPlacementOrder = (a: SchedulerUnit, b: SchedulerUnit): number =>
  b.rules.priority - a.rules.priority || (a.name < b.name ? -1 : a.name > b.name ? 1 : 0)

/** A unit, with any state that the owner of the queue keeps for it. */
export interface QueuedUnit {
  readonly unit: SchedulerUnit
  readonly template: Template | undefined
}

/** A unit that needs a machine. The entry copies the sort keys, so that sorting does not read the unit. */
export interface QueueEntry<T> {
  readonly item: T
  /** Entries of a lower rank come first. Among entries of equal rank, the name decides. */
  readonly rank: number
  readonly name: string
  /** The name of the unit's template, or of the unit itself if it is not an instance. */
  readonly template: string
  /** Becomes false when the unit no longer needs a machine, or gets a newer entry. */
  isWaiting: boolean
}

const isWaiting = (entry: QueueEntry<unknown>): boolean => entry.isWaiting

const rankOf = (unit: SchedulerUnit, isUnplaced: boolean): number =>
  (isUnplaced ? 1 : 0) + 2 * classOf(unit) - 6 * unit.rules.priority

function classOf({ isJobInstance, needs }: SchedulerUnit): 0 | 1 | 2 {
  if (isJobInstance) return 2
  return (needs.volumes?.length ?? 0) > 0 ? 0 : 1
}

const byQueueOrder = (a: QueueEntry<unknown>, b: QueueEntry<unknown>): number =>
  a.rank - b.rank || (a.name < b.name ? -1 : a.name === b.name ? 0 : 1)

/**
 * The units that need a machine. Their order is kept from one plan to the next, and only new entries are
 * sorted.
 *
 * Invariant: the entry of each unit is either in `#sorted`, from `#start` on, or in `#added`. Both may also
 * contain entries of units that are no longer waiting.
 */
export class WaitingUnits<T extends QueuedUnit> {
  #sorted: QueueEntry<T>[] = []
  /** The entries of `#sorted` before this position are no longer used. */
  #start = 0
  #added: QueueEntry<T>[] = []
  #queue: PlacementQueue<T> | undefined

  some(predicate: (unit: SchedulerUnit) => boolean): boolean {
    const isMatch = (entry: QueueEntry<T>): boolean => entry.isWaiting && predicate(entry.item.unit)
    return this.#sorted.slice(this.#start).some(isMatch) || this.#added.some(isMatch)
  }

  /**
   * `isUnplaced`: the unit is on no machine. The caller must delete the returned entry before it adds the unit
   * again.
   */
  add(item: T, isUnplaced: boolean): QueueEntry<T> {
    const { unit, template } = item
    const { name } = unit
    const rank = rankOf(unit, isUnplaced)
    const entry = { item, rank, name, template: template?.name ?? name, isWaiting: true }
    this.#added.push(entry)
    return entry
  }

  delete(entry: QueueEntry<T>): void {
    entry.isWaiting = false
  }

  /** The queue of one pass over the units. Use only one queue at a time. */
  *queue(): Generator<undefined, PlacementQueue<T>> {
    yield* this.#dropVisited()
    const added = this.#added
    this.#added = []
    if (added.length > 0) {
      const sorted = yield* sortWaiting(added)
      this.#sorted = yield* mergeYielding(this.#sorted.slice(this.#start), sorted, byQueueOrder)
      this.#start = 0
    }
    this.#queue = new PlacementQueue(this.#sorted, this.#start, this.#added)
    return this.#queue
  }

  /**
   * Drops the entries that the last queue returned, most of which are placed by now. Entries that are still waiting
   * move to the front of the remaining entries.
   */
  *#dropVisited(): Generator<undefined> {
    const visitedCount = Math.min(this.#queue?.position ?? 0, this.#sorted.length)
    const waiting = yield* filterYielding(this.#sorted.slice(this.#start, visitedCount), isWaiting)
    this.#start = visitedCount - waiting.length
    for (const [at, entry] of waiting.entries()) this.#sorted[this.#start + at] = entry
  }
}

/**
 * Sorts the waiting entries like `byQueueOrder`, but faster, because it sorts the templates first. The order is the
 * same, because no other name sorts between two instances of a template: only the instances have names that begin with
 * `TEMPLATE@`.
 */
function* sortWaiting<T>(entries: readonly QueueEntry<T>[]): Generator<undefined, QueueEntry<T>[]> {
  /** Keyed by rank, then by template. */
  const groups = new Map<number, Map<string, QueueEntry<T>[]>>()
  yield* forEachYielding(entries, (entry) => {
    if (!entry.isWaiting) return
    const { rank, template } = entry
    let templates = groups.get(rank)
    if (templates === undefined) {
      templates = new Map()
      groups.set(rank, templates)
    }
    const instances = templates.get(template)
    if (instances === undefined) templates.set(template, [entry])
    else instances.push(entry)
  })
  const sorted: QueueEntry<T>[] = []
  for (const [, templates] of [...groups].toSorted(([a], [b]) => a - b)) {
    const names = yield* sortYielding([...templates.keys()], (a, b) => (a < b ? -1 : 1))
    for (const template of names) {
      const instances = yield* sortYielding(templates.get(template) ?? [], byQueueOrder)
      for (const entry of instances) sorted.push(entry)
    }
  }
  return sorted
}

/**
 * The waiting units in their order. A unit that is added later is inserted at its position, unless the queue has
 * already passed that position.
 */
export class PlacementQueue<T> {
  readonly #entries: readonly QueueEntry<T>[]
  #at: number
  /** All entries that were added since the queue was created. */
  readonly #added: readonly QueueEntry<T>[]
  #nextAddedIndex = 0
  #inserted: QueueEntry<T>[] = []
  #last: QueueEntry<T> | undefined

  constructor(entries: readonly QueueEntry<T>[], from: number, added: readonly QueueEntry<T>[]) {
    this.#entries = entries
    this.#at = from
    this.#added = added
  }

  /** The index of the first item of `entries` that has not been returned yet. */
  get position(): number {
    return this.#at
  }

  next(): T | undefined {
    this.#insertAdded()
    for (;;) {
      this.#last = this.#takeNext()
      if (this.#last === undefined || this.#last.isWaiting) return this.#last?.item
    }
  }

  #takeNext(): QueueEntry<T> | undefined {
    const first = this.#entries[this.#at]
    const inserted = this.#inserted.at(-1)
    if (inserted !== undefined && (first === undefined || byQueueOrder(inserted, first) < 0)) {
      return this.#inserted.pop()
    }
    this.#at += 1
    return first
  }

  #insertAdded(): void {
    if (this.#added.length === this.#nextAddedIndex) return
    const last = this.#last
    const later = this.#added
      .slice(this.#nextAddedIndex)
      .filter((entry) => last === undefined || byQueueOrder(entry, last) > 0)
    this.#nextAddedIndex = this.#added.length
    if (later.length === 0) return
    this.#inserted = [...this.#inserted, ...later].toSorted((a, b) => byQueueOrder(b, a))
  }
}
