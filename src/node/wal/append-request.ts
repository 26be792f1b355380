/** A request to append to the log on disk. The `append` effect of Raft is such a request. */
import type { Entry, HardState, SnapshotRef } from '../../core/raft/types.ts'
import type { Index } from '../../base/ids.ts'
import type { WalRecord } from './records.ts'

export interface AppendRequest {
  readonly hardState?: HardState
  /**
   * Entries at and after this index are discarded. `entries` begins with the entry that replaces the
   * first of them.
   */
  readonly truncateFrom?: Index
  readonly entries: readonly Entry[]
  /**
   * A snapshot that replaces the whole log. Its file is already on the disk. `entries` come after the snapshot's last
   * index.
   */
  readonly snapshot?: SnapshotRef
  /**
   * False when the request need not be durable immediately. Only a request without entries may set it to false. If it
   * is true, the append also syncs any hard state that an earlier request left unsynced.
   */
  readonly mustSync?: boolean
}

/** The size of a record without its data, rounded up: kind, index, term, length and the rest. */
const recordOverheadBytes = 40
/** A change of membership has at most 64 steps of nine bytes. */
const memberChangeBytesMax = 640

/** An upper bound for the size of `recordsOf(request)` in bytes. */
export function sizeOf({ entries }: AppendRequest): number {
  let bytes = 3 * recordOverheadBytes
  for (const entry of entries) {
    bytes +=
      recordOverheadBytes + (entry.kind === 'normal' ? entry.data.length : memberChangeBytesMax)
  }
  return bytes
}

/**
 * Returns the records of a request. The hard state is last, because its commit index may only refer to entries that are
 * in the log.
 */
export function* recordsOf(request: AppendRequest): Generator<WalRecord> {
  const { snapshot, truncateFrom, entries, hardState } = request
  if (snapshot !== undefined) {
    yield { kind: 'reset', last: { index: snapshot.index, term: snapshot.term } }
  }
  if (truncateFrom !== undefined) yield { kind: 'truncate', from: truncateFrom }
  for (const entry of entries) yield { kind: 'entry', entry }
  if (hardState !== undefined) yield { kind: 'hardState', hardState }
}
