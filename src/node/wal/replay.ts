/**
 * Rebuilds the log from its records, from the oldest segment that is kept to the newest.
 *
 * Invariant: `entries` are consecutive, and the first one is at `base.index + 1`.
 */
import { type Index, index as toIndex, noMember, term as toTerm } from '../../base/ids.ts'
import type { Entry, HardState } from '../../core/raft/types.ts'
import type { LogEnd, WalRecord } from './records.ts'

export const emptyHardState: HardState = { term: toTerm(0), vote: noMember, commit: toIndex(0) }
export const emptyLogEnd: LogEnd = { index: toIndex(0), term: toTerm(0) }

export class Replay {
  /** The position before the first known entry. Its term is 0 when only its index is known. */
  base: LogEnd = emptyLogEnd
  entries: Entry[] = []
  hardState: HardState = emptyHardState
  #isStarted = false
  /** Whether `base` comes from the oldest segment that is kept, and not from a snapshot. */
  #isBaseFromSegment = false

  get last(): LogEnd {
    return this.entries.at(-1) ?? this.base
  }

  entryAt(index: number): Entry | undefined {
    return this.entries[index - this.base.index - 1]
  }

  /** Applies `record`. Returns undefined, or the reason why the record is invalid at this position in the log. */
  applyRecord(record: WalRecord): string | undefined {
    if (!this.#isStarted && record.kind !== 'start') return 'it does not begin with a start record'
    switch (record.kind) {
      case 'start':
        return this.#start(record.last, record.hardState)
      case 'hardState':
        this.hardState = record.hardState
        return undefined
      case 'truncate':
        return this.#truncate(record.from)
      case 'entry':
        return this.#append(record.entry)
      case 'reset':
        this.reset(record.last)
        return undefined
      default:
        return undefined
    }
  }

  /** Replaces the log with a snapshot that ends at `last`. */
  reset(last: LogEnd): void {
    this.base = { index: last.index, term: last.term }
    this.entries = []
    this.#isBaseFromSegment = false
  }

  /**
   * Removes the entries at and after `from`. That index can precede the first known entry, if older segments were
   * deleted because a snapshot covers their indexes. In that case the log now begins at `from`.
   */
  #truncate(from: Index): string | undefined {
    const startsBeforeLog = from <= this.base.index
    const wasReleased = this.#isBaseFromSegment && from > this.hardState.commit
    if (from > this.last.index + 1 || (startsBeforeLog && !wasReleased)) {
      return `it truncates entries from ${from} on, which the log does not have`
    }
    this.entries.length = startsBeforeLog ? 0 : from - this.base.index - 1
    if (startsBeforeLog) this.base = { index: toIndex(from - 1), term: toTerm(0) }
    return undefined
  }

  #start(last: LogEnd, hardState: HardState): string | undefined {
    if (this.#isStarted && (last.index !== this.last.index || last.term !== this.last.term)) {
      return `it continues after entry ${last.index}, but the log ends at ${this.last.index}`
    }
    if (!this.#isStarted) {
      this.base = last
      this.#isBaseFromSegment = true
    }
    this.#isStarted = true
    this.hardState = hardState
    return undefined
  }

  #append(entry: Entry): string | undefined {
    if (entry.index !== this.last.index + 1 || entry.term < this.last.term) {
      return `entry ${entry.index} of term ${entry.term} cannot follow entry ${this.last.index}`
    }
    // A copy, because a view would keep the whole segment in memory.
    this.entries.push(entry.kind === 'normal' ? { ...entry, data: entry.data.slice() } : entry)
    return undefined
  }
}
