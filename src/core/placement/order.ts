/**
 * The order in which units are placed: the highest priority first. At equal priority, the instances of jobs come
 * last, because there may be thousands of them. Then units that are losing their machine come before units that have no
 * machine, and ties are broken by name.
 */
import {
  filterYielding,
  forEachYielding,
  mergeYielding,
  sortYielding,
} from '../../base/concurrency/parts.ts'
import { templateOf } from './templates.ts'
import type { SchedulerUnit } from './types.ts'

/** The highest priority first, then by name. Whether a unit has a machine does not matter. */
export const byPlacementOrder = (a: SchedulerUnit, b: SchedulerUnit): number =>
  b.rules.priority - a.rules.priority || (a.name < b.name ? -1 : a.name > b.name ? 1 : 0)

/** A unit that needs a machine. */
interface QueueEntry {
  readonly unit: SchedulerUnit
  /** The unit is on no machine. */
  readonly isUnplaced: boolean
  /** False once the unit needs no machine, or has a newer entry. */
  isWaiting: boolean
}

const isWaiting = (entry: QueueEntry): boolean => entry.isWaiting

/** Entries of a lower rank come first. Among entries of equal rank, the name decides. */
const rankOf = ({ unit, isUnplaced }: QueueEntry): number =>
  (isUnplaced ? 1 : 0) + (unit.isJobInstance ? 2 : 0) - 4 * unit.rules.priority

const byQueueOrder = (a: QueueEntry, b: QueueEntry): number =>
  rankOf(a) - rankOf(b) || byPlacementOrder(a.unit, b.unit)

/**
 * The units that need a machine. Their order is kept from one plan to the next, and only new entries are
 * sorted.
 *
 * Invariant: the entry of each unit is either in `#sorted`, from `#start` on, or in `#added`. Both may also
 * contain entries of units that are no longer waiting.
 */
export class WaitingUnits {
  readonly #entries = new Map<SchedulerUnit, QueueEntry>()
  #sorted: QueueEntry[] = []
  /** The entries of `#sorted` before this position are no longer used. */
  #start = 0
  #added: QueueEntry[] = []
  #queue: PlacementQueue | undefined

  has(unit: SchedulerUnit): boolean {
    return this.#entries.has(unit)
  }

  values(): IteratorObject<SchedulerUnit> {
    return this.#entries.keys()
  }

  add(unit: SchedulerUnit, isUnplaced: boolean): void {
    this.delete(unit)
    const entry = { unit, isUnplaced, isWaiting: true }
    this.#entries.set(unit, entry)
    this.#added.push(entry)
  }

  delete(unit: SchedulerUnit): void {
    const entry = this.#entries.get(unit)
    if (entry === undefined) return
    entry.isWaiting = false
    this.#entries.delete(unit)
  }

  /** The queue of one pass over the units. Use only one queue at a time. */
  *queue(): Generator<undefined, PlacementQueue> {
    yield* this.#dropVisited()
    const added = this.#added
    this.#added = []
    if (added.length > 0) {
      const sorted = yield* sortEntries(yield* filterYielding(added, isWaiting))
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
 * Sorts like `byQueueOrder`, but faster, because it sorts the templates first. No other name sorts between
 * two instances of a template: only its instances have names that begin with `TEMPLATE@`.
 */
function* sortEntries(entries: readonly QueueEntry[]): Generator<undefined, QueueEntry[]> {
  /** Keyed by `rankOf`, then by template. */
  const groups = new Map<number, Map<string, QueueEntry[]>>()
  yield* forEachYielding(entries, (entry) => {
    const { name } = entry.unit
    const rank = rankOf(entry)
    let templates = groups.get(rank)
    if (templates === undefined) {
      templates = new Map()
      groups.set(rank, templates)
    }
    const template = templateOf(name) ?? name
    const instances = templates.get(template)
    if (instances === undefined) templates.set(template, [entry])
    else instances.push(entry)
  })
  const sorted: QueueEntry[] = []
  for (const [, templates] of [...groups].toSorted(([a], [b]) => a - b)) {
    const names = yield* sortYielding([...templates.keys()], (a, b) => (a < b ? -1 : 1))
    yield* forEachYielding(names, (template) => {
      const instances = templates.get(template) ?? []
      sorted.push(...(instances.length === 1 ? instances : instances.toSorted(byQueueOrder)))
    })
  }
  return sorted
}

/**
 * The waiting units in their order. A unit that is added later is inserted at its position, unless the queue
 * has already passed it.
 */
export class PlacementQueue {
  readonly #entries: readonly QueueEntry[]
  #at: number
  /** All entries that were added since the queue was created. */
  readonly #added: readonly QueueEntry[]
  #nextAddedIndex = 0
  #inserted: QueueEntry[] = []
  #last: QueueEntry | undefined

  constructor(entries: readonly QueueEntry[], from: number, added: readonly QueueEntry[]) {
    this.#entries = entries
    this.#at = from
    this.#added = added
  }

  /** The index of the first item of `entries` that has not been returned yet. */
  get position(): number {
    return this.#at
  }

  next(): SchedulerUnit | undefined {
    this.#insertAdded()
    for (;;) {
      this.#last = this.#takeNext()
      if (this.#last === undefined || this.#last.isWaiting) return this.#last?.unit
    }
  }

  #takeNext(): QueueEntry | undefined {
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
