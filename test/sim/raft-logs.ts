/**
 * Copies of the logs of all members, for the consensus invariants. A log is read again whenever its member
 * has applied an entry or changed its role.
 */
import { bytesEqual } from '../../src/base/encoding/bytes.ts'
import { index, type MemberId } from '../../src/base/ids.ts'
import type { Entry, RaftStatus } from '../../src/core/raft/types.ts'
import type { Member } from '../../src/node/replica/member/member.ts'

export interface ObservedEntry {
  readonly index: number
  readonly term: number
  /** The bytes of a normal entry, or the membership change as JSON. */
  readonly content: Uint8Array | string
}

export interface LogChange {
  readonly member: Member
  readonly status: RaftStatus
  /** Entries that are new since this log was last read, in order. */
  readonly newEntries: readonly ObservedEntry[]
}

/** Invariant: `entries` has no index below `firstIndex` and none above `lastIndex`. */
interface ObservedLog {
  readonly entries: Map<number, ObservedEntry>
  lastIndex: number
  /** Entries below this index are in a snapshot. */
  firstIndex: number
}

export class RaftLogs {
  readonly #logs = new Map<MemberId, ObservedLog>()

  /** The term of the entry at index `at`, as of the last read of this member's log. */
  termOf(id: MemberId, at: number): number | undefined {
    return this.#logs.get(id)?.entries.get(at)?.term
  }

  /** Whether this member had the entry in its log or in a snapshot, as of the last read. */
  contains(id: MemberId, at: number, term: number): boolean {
    const log = this.#logs.get(id)
    return log !== undefined && (at < log.firstIndex || log.entries.get(at)?.term === term)
  }

  readChanges(member: Member): LogChange {
    const status = member.status()
    const log = this.#logs.get(member.id) ?? { entries: new Map(), lastIndex: 0, firstIndex: 1 }
    this.#logs.set(member.id, log)
    const { firstIndex, lastIndex } = status
    for (let at = log.lastIndex; at > lastIndex; at -= 1) log.entries.delete(at)
    for (let at = log.firstIndex; at < firstIndex; at += 1) log.entries.delete(at)
    log.firstIndex = firstIndex
    let from = Math.max(firstIndex, Math.min(log.lastIndex, lastIndex))
    let entries = member.raft.entriesFrom(index(from))
    // A log changes only at its end, so read backwards until an entry matches the copy.
    while (entries[0] !== undefined && from > firstIndex && !hasEntry(log, entries[0])) {
      from -= 1
      entries = member.raft.entriesFrom(index(from))
    }
    const newEntries = entries.filter((entry) => !hasEntry(log, entry)).map(toObservedEntry)
    for (const entry of newEntries) log.entries.set(entry.index, entry)
    log.lastIndex = lastIndex
    return { member, status, newEntries }
  }
}

const hasEntry = (log: ObservedLog, { index: at, term }: Entry): boolean =>
  log.entries.get(at)?.term === term

const toObservedEntry = (entry: Entry): ObservedEntry => ({
  index: entry.index,
  term: entry.term,
  content: entry.kind === 'normal' ? entry.data : toSortedJson(entry.change),
})

export const hasSameContent = (
  { content: a }: ObservedEntry,
  { content: b }: ObservedEntry,
): boolean => (typeof a === 'string' || typeof b === 'string' ? a === b : bytesEqual(a, b))

/** Converts a change to JSON with sorted keys, so that equal changes give equal text. */
const toSortedJson = (change: object): string =>
  JSON.stringify(change, (_, value: unknown) =>
    value !== null && typeof value === 'object' && !Array.isArray(value)
      ? Object.fromEntries(Object.entries(value).toSorted(([a], [b]) => (a < b ? -1 : 1)))
      : value,
  )
