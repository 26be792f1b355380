/**
 * Applies committed log entries to the store in time slices, so that a long run of entries does not
 * block the event loop. Code that reads the store never sees a partly applied entry.
 */
import { assert } from '../../../base/assert.ts'
import { describeError } from '../../../base/errors.ts'
import type { Index } from '../../../base/ids.ts'
import type { Entry } from '../../../core/raft/types.ts'
import { decodeCommand } from '../../../core/store/command-codec.ts'
import type { Store } from '../../../core/store/store.ts'
import type { ApplyResult, Command } from '../../../core/store/types.ts'
import type { Clock } from '../../../ports/clock.ts'
import type { Committed } from './proposals.ts'
import type { WatchHub } from './watch-hub.ts'

/** A slice ends after this time, so that it does not block the event loop for long. */
const sliceMs = 3
/** The applier checks the time after this many entries. */
const entriesPerTimeCheck = 32

export interface ApplierOptions {
  readonly clock: Clock
  readonly store: () => Store
  readonly hub: WatchHub
  /** Called for each applied entry, in order. */
  readonly onEntryApplied: (committed: Committed, command: Command | undefined) => void
  /** Called at the end of a slice, with the total size of its entries. */
  readonly onSliceApplied: (upto: Index, bytes: number) => void
  /**
   * Called when this binary cannot apply an entry. If the member continued, its store would differ
   * from those of the other members.
   */
  readonly onFatal: (reason: string) => void
}

export class Applier {
  readonly #options: ApplierOptions
  #queue: (readonly Entry[])[] = []
  /** Position in the first array of `#queue`. */
  #at = 0
  #scheduled = false
  #stopped = false

  constructor(options: ApplierOptions) {
    this.#options = options
  }

  push(entries: readonly Entry[]): void {
    if (entries.length > 0) this.#queue.push(entries)
    if (!this.#scheduled) this.#applySlice()
  }

  /**
   * Like `push`, but applies the entries at the end of this event loop turn, after the turn's other
   * effects have started.
   */
  pushLater(entries: readonly Entry[]): void {
    this.#queue.push(entries)
    if (this.#scheduled) return
    this.#scheduled = true
    this.#options.clock.atEndOfLoopTurn(() => this.#continue())
  }

  /** Drops the entries that are not applied yet: a snapshot replaces them. */
  reset(): void {
    this.#queue = []
    this.#at = 0
  }

  stop(): void {
    this.#stopped = true
    this.reset()
  }

  #applySlice(): void {
    const { clock } = this.#options
    const startedMs = clock.monotonicMs()
    let applied: Index | undefined
    let count = 0
    let bytes = 0
    while (this.#queue.length > 0 && !this.#stopped) {
      const entries = this.#queue[0] as readonly Entry[]
      const entry = entries[this.#at]
      if (entry === undefined) {
        this.#queue.shift()
        this.#at = 0
        continue
      }
      this.#at += 1
      if (!this.#apply(entry)) return
      applied = entry.index
      bytes += entry.kind === 'normal' ? entry.data.length : 0
      count += 1
      if (count % entriesPerTimeCheck === 0 && clock.monotonicMs() - startedMs > sliceMs) break
    }
    if (applied !== undefined) this.#options.onSliceApplied(applied, bytes)
    if (this.#queue.length > 0 && !this.#scheduled && !this.#stopped) {
      this.#scheduled = true
      clock.after(0, () => this.#continue())
    }
  }

  #continue(): void {
    this.#scheduled = false
    this.#applySlice()
  }

  /** Returns false when the entry cannot be applied. The member must then stop. */
  #apply(entry: Entry): boolean {
    const store = this.#options.store()
    assert(entry.index > store.appliedIndex, 'entries are applied once, in order')
    const position = { index: entry.index, term: entry.term }
    if (entry.kind === 'config' || entry.data.length === 0) {
      store.advance(position)
      this.#options.onEntryApplied({ ...position, result: undefined }, undefined)
      return true
    }
    const decoded = decodeCommand(entry.data)
    if (decoded.kind !== 'command') {
      const reason = decoded.kind === 'malformed' ? decoded.reason : `format ${decoded.format}`
      this.#stopped = true
      this.#options.onFatal(`log entry ${entry.index} cannot be applied: ${reason}`)
      return false
    }
    let result: ApplyResult
    try {
      const outcome = store.apply(decoded.command, position, this.#options.hub.mayBeWatched)
      result = outcome.result
      if (outcome.batch !== undefined) this.#options.hub.publish(outcome.batch)
      else if (result.kind === 'compacted') this.#options.hub.onCompacted()
    } catch (error) {
      this.#stopped = true
      this.#options.onFatal(`log entry ${entry.index}: ${describeError(error)}`)
      return false
    }
    this.#options.onEntryApplied({ index: entry.index, term: entry.term, result }, decoded.command)
    return true
  }
}
