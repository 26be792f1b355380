/**
 * A snapshot of the store is a sequence of records, each a 32-bit length and that many bytes:
 *
 *     header  lease*  (key older*)*  end
 *
 * Keys ascend; a `key` record carries the key's newest version and its `older` records follow it, newest first. A
 * snapshot is stored and sent in pieces, which may end anywhere, even inside a record. The snapshot has no checksum,
 * because the disk format and the wire protocol detect corruption. Nevertheless, `snapshot-restore.ts` checks order,
 * bounds and invariants.
 */
import { MalformedBytesError, type ByteReader } from '../../base/encoding/byte-reader.ts'
import type { ByteWriter } from '../../base/encoding/byte-writer.ts'
import { revision } from '../../base/ids.ts'
import { toStoredValue } from './stored-value.ts'
import { maxKeyLength, maxLeaseIdLength, maxValueBytes } from './types.ts'
import type { Version } from './versions.ts'

export const snapshotFormat = 1

export const recordKinds = { header: 1, lease: 2, key: 3, older: 4, end: 5 } as const

/**
 * The limit for a key and for the end of a range, which may be one UTF-16 unit longer than a key. UTF-8 takes
 * at most three bytes for each UTF-16 unit.
 */
export const maxKeyBytes = 3 * (maxKeyLength + 1)
export const maxLeaseIdBytes = 3 * maxLeaseIdLength
export const maxRecordBytes = maxValueBytes + maxKeyBytes + maxLeaseIdBytes + 64

/** The kinds of a version: the key was deleted, or it has a value, without or with a lease. */
const deletedKind = 0
const valueWithoutLeaseKind = 1
const valueWithLeaseKind = 2

export function writeVersion(writer: ByteWriter, { revision: at, item }: Version): void {
  writer.varint(at)
  if (item === undefined) {
    writer.uint8(deletedKind)
    return
  }
  writer.uint8(item.lease === undefined ? valueWithoutLeaseKind : valueWithLeaseKind)
  writer.varint(item.createRevision)
  writer.varint(item.version)
  if (item.lease !== undefined) writer.text(item.lease)
  if (typeof item.value === 'string') writer.latin1(item.value)
  else writer.bytes(item.value)
}

/** Throws `MalformedBytesError`. */
export function readVersion(reader: ByteReader, key: string): Version {
  const at = revision(reader.varint())
  const kind = reader.uint8()
  if (kind === deletedKind) return { revision: at, item: undefined, older: undefined }
  if (kind !== valueWithoutLeaseKind && kind !== valueWithLeaseKind) {
    throw new MalformedBytesError(`a version has the unknown kind ${kind}`)
  }
  const createRevision = revision(reader.varint())
  const version = reader.varint()
  const lease = kind === valueWithLeaseKind ? reader.text(maxLeaseIdBytes) : undefined
  const value = toStoredValue(reader.bytes(maxValueBytes))
  if (createRevision < 1 || createRevision > at || version < 1) {
    throw new MalformedBytesError(`a version of ${key} is impossible`)
  }
  const item = { key, value, createRevision, modRevision: at, version, lease }
  return { revision: at, item, older: undefined }
}
