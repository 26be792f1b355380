/** Sizes of log entries. */
import { assertNever } from '../../base/assert.ts'
import type { Entry } from './types.ts'

/**
 * The approximate size of an entry without its data, on the wire and on disk: index, term, kind and
 * length.
 */
const entryOverheadBytes = 24
const bytesPerMemberChange = 12

/** The size of an entry in bytes. All size limits of the Raft core use this measure. */
export function entryBytes(entry: Entry): number {
  return entryOverheadBytes + payloadBytes(entry)
}

/** The size of an entry's content in bytes: 0 for a new leader's no-op entry. */
export function payloadBytes(entry: Entry): number {
  switch (entry.kind) {
    case 'normal':
      return entry.data.length
    case 'config':
      return entry.change.kind === 'leaveJoint'
        ? 0
        : entry.change.steps.length * bytesPerMemberChange
    default:
      return assertNever(entry)
  }
}

export function totalBytes(entries: readonly Entry[]): number {
  let bytes = 0
  for (const entry of entries) bytes += entryBytes(entry)
  return bytes
}
