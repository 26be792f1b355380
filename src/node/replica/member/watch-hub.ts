/**
 * Sends the changes of each applied command to the watchers. Most watches cover a prefix that ends in `/`
 * (a machine's placements, all units). The hub finds them by cutting the event's key after each `/` and looking up
 * the resulting prefixes. The few other watches are tested one by one.
 *
 * A watcher that keeps up has a short queue. When a slow watcher's queue is full, nothing more is
 * queued for it. The watcher then reads from the store's history at its own pace, as far as the history goes
 * back, and uses the queue again once it has caught up. So even a very slow watcher uses no more memory than its queue.
 */
import { assert } from '../../../base/assert.ts'
import { JangadaError } from '../../../base/errors.ts'
import { type Revision, revision } from '../../../base/ids.ts'
import { prefixEnd } from '../../../core/records/record.ts'
import type { EventBatch, HistoryResponse, StoreEvent } from '../../../core/store/types.ts'
import type { WatchRequest } from '../store-access.ts'

/** The maximum bytes of keys and values in one watcher's queue. A single batch may be larger. */
export const maxBytesQueued = 1_048_576
/** The approximate memory of a queued event, without its key and value. */
const eventOverheadBytes = 128
/** `mayBeWatched` does not search `#others` if the set is larger than this. Building the event is then cheaper. */
const searchedWatchersMax = 32

/** Reduces the number of batches that a watcher gets. */
interface Pacing {
  /** A revision without such an event does not wake the watcher. */
  readonly isNews: (event: StoreEvent) => boolean
  /** Changes wait until this resolves, and are then merged into one batch. */
  readonly untilTurn: () => Promise<void>
}

interface Watcher {
  readonly pacing: Pacing | undefined
  readonly request: WatchRequest
  queue: EventBatch[]
  /** Invariant: at most `maxBytesQueued`, or `queue` has one batch. */
  bytesQueued: number
  /**
   * All revisions below this one were queued. While `isBehind`, the watcher continues from here in
   * the history. Otherwise it gets everything that is published from here on.
   */
  next: Revision
  isBehind: boolean
  failure: JangadaError | undefined
  wake: (() => void) | undefined
}

/** Sends a progress notification with the store's revision to all watchers, a few at a time. */
interface ProgressRound {
  /** The store's revision when the round began. */
  readonly revision: Revision
  readonly watchers: Generator<Watcher, void>
  /** Approximate, because watches begin and end during the round. */
  watchersLeft: number
}

/** The history that `Store` keeps. */
export interface StoreHistory {
  readonly revision: Revision
  /** The oldest revision that can still be read. Compaction raises it. */
  readonly compactRevision: Revision
  history(from: Revision, key: string, rangeEnd: string | undefined): HistoryResponse
}

export class WatchHub {
  readonly #byPrefix = new Map<string, Set<Watcher>>()
  readonly #others = new Set<Watcher>()
  readonly #history: () => StoreHistory
  /** The last revision that was published here. */
  #published: Revision
  /**
   * The revision of the last complete `ProgressRound`. Every watcher that keeps up has seen it, or started later.
   */
  #progress: Revision
  /** The current round of progress notifications; undefined between rounds. */
  #round: ProgressRound | undefined
  #watcherCount = 0
  #failure: JangadaError | undefined

  /** `history` is called each time, because a snapshot from the leader replaces the store. */
  constructor(history: () => StoreHistory) {
    this.#history = history
    this.#published = history().revision
    this.#progress = this.#published
  }

  /** True if any watcher has `key` in its range. May also be true if none has. */
  readonly mayBeWatched = (key: string): boolean => {
    if (this.#others.size > searchedWatchersMax) return true
    for (const { request } of this.#others) {
      const { key: start, rangeEnd } = request
      if (rangeEnd === undefined ? key === start : key >= start && key < rangeEnd) return true
    }
    for (let slash = key.indexOf('/'); slash >= 0; slash = key.indexOf('/', slash + 1)) {
      if (this.#byPrefix.has(key.slice(0, slash + 1))) return true
    }
    return false
  }

  /** Call this after each apply, in the same turn of the event loop, before other code reads the store. */
  publish(batch: EventBatch): void {
    this.#published = batch.revision
    if (batch.events.length > 0) this.#distribute(batch)
    this.onCompacted()
  }

  #distribute(batch: EventBatch): void {
    const parts = new BatchParts(batch)
    const matches: { readonly watcher: Watcher; readonly part: BatchPart }[] = []
    for (const group of this.#groupsOf(batch)) {
      for (const watcher of group) {
        const part = parts.within(watcher.request)
        if (watcher.pacing && !part?.batch.events.some(watcher.pacing.isNews)) continue
        if (part !== undefined) matches.push({ watcher, part })
      }
    }
    // Wake the watchers in key order, by the first event that each one receives.
    for (const { watcher, part } of matches.toSorted((a, b) => a.part.start - b.part.start)) {
      this.#enqueue(watcher, part.batch, part.bytes)
    }
  }

  /**
   * Call this when the compact revision may have risen. Watchers of rarely changing keys get a progress notification
   * before their last received revision is compacted. They therefore always have an uncompacted revision from which to
   * resume on another member.
   *
   * A large cluster has thousands of watchers. So they are notified in rounds, a few of them in each call. A
   * round begins when half of the history is newer than `#progress`, and ends before the compact revision reaches
   * `#progress`.
   */
  onCompacted(): void {
    const { compactRevision } = this.#history()
    // The compact revision usually rises by one revision with each call.
    const callsLeft = this.#progress - compactRevision
    if (this.#round === undefined && callsLeft > this.#published - this.#progress) return
    this.#continueRound(Math.max(1, callsLeft))
    // If the compact revision has jumped past the revision at which that round began, notify all watchers again.
    if (compactRevision >= this.#progress) this.#continueRound(1)
  }

  /** Notifies as many watchers as necessary to end the round after `callsLeft` calls, including this one. */
  #continueRound(callsLeft: number): void {
    this.#round ??= {
      revision: this.#published,
      watchers: this.#allWatchers(),
      watchersLeft: this.#watcherCount,
    }
    const round = this.#round
    let count = callsLeft === 1 ? Infinity : Math.max(1, round.watchersLeft / callsLeft)
    for (; count > 0; count -= 1) {
      const next = round.watchers.next()
      if (next.done === true) {
        this.#progress = round.revision
        this.#round = undefined
        return
      }
      round.watchersLeft -= 1
      this.#notifyProgress(next.value)
    }
  }

  #notifyProgress(watcher: Watcher): void {
    if (watcher.isBehind || watcher.next > this.#published) return
    // Only the latest progress notification is needed.
    if (watcher.queue.at(-1)?.events.length === 0) watcher.queue.pop()
    this.#enqueue(watcher, { revision: this.#published, events: [] }, 0)
  }

  /**
   * See `StoreAccess.watch`. A batch without events says that everything up to its revision was
   * delivered. The watcher gets such a batch as soon as it has caught up, unless it began at the
   * newest revision.
   */
  async *watch(
    request: WatchRequest,
    signal: AbortSignal,
    pacing?: Pacing,
  ): AsyncGenerator<EventBatch> {
    const watcher: Watcher = {
      request,
      pacing,
      queue: [],
      bytesQueued: 0,
      next: request.fromRevision,
      isBehind: true,
      failure: this.#failure,
      wake: undefined,
    }
    const group = this.#groupOf(request)
    group.add(watcher)
    this.#watcherCount += 1
    const stop = (): void => watcher.wake?.()
    signal.addEventListener('abort', stop, { once: true })
    try {
      while (!signal.aborted) {
        if (pacing && watcher.queue.length > 0) await pacing.untilTurn()
        const batches = this.#nextBatches(watcher)
        for (const batch of pacing ? merged(batches) : batches) {
          if (signal.aborted) return
          yield batch
        }
        if (batches.length > 0 || watcher.isBehind) continue
        await new Promise<void>((resolve) => {
          watcher.wake = resolve
        })
      }
    } finally {
      signal.removeEventListener('abort', stop)
      group.delete(watcher)
      this.#watcherCount -= 1
      const isLast = group.size === 0 && this.#byPrefix.get(request.key) === group
      if (isLast) this.#byPrefix.delete(request.key)
    }
  }

  /**
   * Call this after a snapshot replaced the store. The missed changes are either in the new store's history or compacted.
   */
  restart(): void {
    const next = revision(this.#published + 1)
    for (const watcher of this.#allWatchers()) {
      if (!watcher.isBehind && watcher.next < next) watcher.next = next
      watcher.isBehind = true
      watcher.wake?.()
    }
    this.#published = this.#history().revision
    this.#progress = this.#published
    this.#round = undefined
  }

  close(error: JangadaError): void {
    this.#failure = error
    for (const watcher of this.#allWatchers()) {
      watcher.failure = error
      watcher.wake?.()
    }
  }

  /**
   * Returns the watcher's queued batches, or the next part of the history. Throws the error that
   * ends the watch.
   */
  #nextBatches(watcher: Watcher): readonly EventBatch[] {
    if (watcher.queue.length > 0) {
      const batches = watcher.queue
      watcher.queue = []
      watcher.bytesQueued = 0
      return batches
    }
    if (watcher.failure !== undefined) throw watcher.failure
    if (!watcher.isBehind) return []
    const history = this.#history()
    const { key, rangeEnd } = watcher.request
    const response = history.history(watcher.next, key, rangeEnd)
    if (response.kind === 'compacted') throw compactedError(watcher.next, response.compactRevision)
    watcher.next = response.next
    // This runs in the same turn as the read of the history, so nothing is published in between.
    watcher.isBehind = response.next <= history.revision
    const deliveredRevision = response.batches.at(-1)?.revision ?? 0
    const isNewer =
      deliveredRevision < history.revision && history.revision >= watcher.request.fromRevision
    if (watcher.isBehind || !isNewer) return response.batches
    return [...response.batches, { revision: history.revision, events: [] }]
  }

  #enqueue(watcher: Watcher, batch: EventBatch, bytes: number): void {
    if (watcher.isBehind || batch.revision < watcher.request.fromRevision) return
    assert(batch.revision >= watcher.next, 'a watcher receives each revision once, in order')
    if (watcher.queue.length > 0 && watcher.bytesQueued + bytes > maxBytesQueued) {
      watcher.next = batch.revision
      watcher.isBehind = true
    } else {
      watcher.next = revision(batch.revision + 1)
      watcher.queue.push(batch)
      watcher.bytesQueued += bytes
    }
    watcher.wake?.()
  }

  *#allWatchers(): Generator<Watcher> {
    for (const group of this.#byPrefix.values()) yield* group
    yield* this.#others
  }

  #groupOf(request: WatchRequest): Set<Watcher> {
    const isPrefix = request.key.endsWith('/') && request.rangeEnd === prefixEnd(request.key)
    if (!isPrefix) return this.#others
    let group = this.#byPrefix.get(request.key)
    if (group === undefined) {
      group = new Set()
      this.#byPrefix.set(request.key, group)
    }
    return group
  }

  /** The groups that may have a watcher for one of the events. */
  #groupsOf({ events }: EventBatch): ReadonlySet<Set<Watcher>> {
    const groups = new Set<Set<Watcher>>()
    for (const event of events) {
      const key = keyOf(event)
      for (let slash = key.indexOf('/'); slash >= 0; slash = key.indexOf('/', slash + 1)) {
        const group = this.#byPrefix.get(key.slice(0, slash + 1))
        if (group !== undefined) groups.add(group)
      }
    }
    return groups.add(this.#others)
  }
}

interface BatchPart {
  /** The position of this part's first event in the whole batch. */
  readonly start: number
  readonly batch: EventBatch
  readonly bytes: number
}

/**
 * Finds the part of a batch that lies in a key range, by binary search. Watchers with the same events share one part,
 * because thousands of watchers may see the same deletion of thousands of keys.
 */
class BatchParts {
  readonly #batch: EventBatch
  readonly #parts = new Map<number, BatchPart>()

  constructor(batch: EventBatch) {
    this.#batch = batch
  }

  /** Undefined if the range has no event. */
  within({ key, rangeEnd }: WatchRequest): BatchPart | undefined {
    const { events } = this.#batch
    const start = this.#countBefore(key)
    const first = events[start]
    if (first === undefined || (rangeEnd === undefined && keyOf(first) !== key)) return undefined
    const end = rangeEnd === undefined ? start + 1 : this.#countBefore(rangeEnd)
    if (end <= start) return undefined
    const id = start * events.length + end
    const known = this.#parts.get(id)
    if (known !== undefined) return known
    const batch = { ...this.#batch, events: events.slice(start, end) }
    const part = { start, batch, bytes: bytesOf(batch) }
    this.#parts.set(id, part)
    return part
  }

  #countBefore(key: string): number {
    const { events } = this.#batch
    let low = 0
    let high = events.length
    while (low < high) {
      const middle = (low + high) >>> 1
      if (keyOf(events[middle]!) < key) low = middle + 1
      else high = middle
    }
    return low
  }
}

const merged = (batches: readonly EventBatch[]): readonly EventBatch[] =>
  batches.slice(-1).map((last) => ({ ...last, events: batches.flatMap(({ events }) => events) }))

const keyOf = (event: StoreEvent): string => (event.kind === 'put' ? event.item.key : event.key)

function bytesOf({ events }: EventBatch): number {
  let bytes = 0
  for (const event of events) {
    bytes += eventOverheadBytes
    if (event.kind === 'put') bytes += event.item.key.length + event.item.value.length
    else bytes += event.key.length
  }
  return bytes
}

const compactedError = (from: Revision, compactRevision: Revision): JangadaError =>
  new JangadaError('JGD_COMPACTED', `the store no longer has revision ${from}`, {
    hint: 'list the range again and watch from the revision of that list',
    details: { compactRevision },
  })
