/**
 * Builds a store from the pieces of a snapshot, which may be cut anywhere. Call `push` for each
 * piece, then `finish`. Invalid input returns a fault instead of a store.
 */
import { assert } from '../../base/assert.ts'
import { ByteReader, MalformedBytesError, readUint32 } from '../../base/encoding/byte-reader.ts'
import { concat } from '../../base/encoding/bytes.ts'
import {
  index as toIndex,
  type Revision,
  revision as toRevision,
  term as toTerm,
} from '../../base/ids.ts'
import { Leases } from './leases.ts'
import { OrderedMap } from './ordered-map.ts'
import * as format from './snapshot-format.ts'
import { Store } from './store.ts'
import type { LogPosition } from './types.ts'
import {
  bytesOfChanges,
  defaultHistoryLimits,
  type HistoryLimits,
  type RevisionChanges,
  type Version,
  Versions,
} from './versions.ts'

export interface SnapshotFault {
  readonly kind: 'fault'
  /** `version`: made by a newer Jangada. `damaged`: not valid in any version. */
  readonly cause: 'version' | 'damaged'
  readonly reason: string
}

class NewerFormatError extends Error {}

interface Header {
  readonly revision: Revision
  /** The oldest revision that can still be read. */
  readonly compactRevision: Revision
  readonly position: LogPosition
}

export class SnapshotRestore {
  readonly #limits: HistoryLimits
  #rest: Uint8Array = new Uint8Array(0)
  #header: Header | undefined
  #fault: SnapshotFault | undefined
  #ended = false
  /** The newest version of each key. */
  readonly #heads = new OrderedMap<Version>()
  readonly #leases = new Leases()
  #history: RevisionChanges[] = []
  #key: string | undefined
  /** The oldest version of `#key` so far: a snapshot has the newest version first. */
  #oldest: Version | undefined
  #versionCount = 0
  #liveKeys = 0
  #liveBytes = 0

  constructor(limits: HistoryLimits = defaultHistoryLimits) {
    this.#limits = limits
  }

  /** After a fault, nothing more is read, and each call returns the same fault. */
  push(piece: Uint8Array): SnapshotFault | undefined {
    if (this.#fault !== undefined) return this.#fault
    const bytes = this.#rest.length === 0 ? piece : concat([this.#rest, piece])
    let at = 0
    try {
      while (bytes.length - at >= 4) {
        const length = readUint32(bytes, at)
        if (length > format.maxRecordBytes) throw new MalformedBytesError('a record is too long')
        if (bytes.length - at - 4 < length) break
        this.#readRecord(new ByteReader(bytes.subarray(at + 4, at + 4 + length)))
        at += 4 + length
      }
    } catch (error) {
      return this.#fail(error)
    }
    // Copied, so that the remainder neither keeps the caller's buffer in memory nor changes with it.
    this.#rest = bytes.slice(at)
    return undefined
  }

  finish(): { readonly kind: 'restored'; readonly store: Store } | SnapshotFault {
    if (this.#fault !== undefined) return this.#fault
    try {
      if (!this.#ended || this.#rest.length > 0)
        throw new MalformedBytesError('the snapshot ends too early')
      return { kind: 'restored', store: this.#buildStore() }
    } catch (error) {
      return this.#fail(error)
    }
  }

  #fail(error: unknown): SnapshotFault {
    const isNewer = error instanceof NewerFormatError
    if (!isNewer && !(error instanceof MalformedBytesError)) throw error
    const cause = isNewer ? 'version' : 'damaged'
    this.#fault = { kind: 'fault', cause, reason: error.message }
    return this.#fault
  }

  #readRecord(reader: ByteReader): void {
    const kind = reader.uint8()
    require(!this.#ended, 'data follows the end')
    require((kind === format.recordKinds.header) ===
      (this.#header === undefined), 'the header is missing')
    switch (kind) {
      case format.recordKinds.header:
        this.#readHeader(reader)
        break
      case format.recordKinds.lease:
        this.#readLease(reader)
        break
      case format.recordKinds.key:
        this.#readKey(reader)
        break
      case format.recordKinds.older:
        this.#readOlder(reader)
        break
      case format.recordKinds.end:
        require(reader.varint() === this.#leases.size, 'leases are missing')
        require(reader.varint() === this.#versionCount, 'versions are missing')
        this.#ended = true
        break
      default:
        require(false, `a record has the unknown kind ${kind}`)
    }
    reader.expectEnd()
  }

  #readHeader(reader: ByteReader): void {
    const version = reader.uint8()
    if (version !== format.snapshotFormat) {
      throw new NewerFormatError(
        `the snapshot has format ${version}; this version reads up to ${format.snapshotFormat}`,
      )
    }
    const revision = toRevision(reader.varint())
    const compactRevision = toRevision(reader.varint())
    const position = { index: toIndex(reader.varint()), term: toTerm(reader.varint()) }
    require(compactRevision <= revision, 'the compacted revision is above the current one')
    const historyLength = Math.max(0, revision - Math.max(compactRevision, 1) + 1)
    require(historyLength <= this.#limits.maxRevisions, 'the history is too long')
    this.#history = Array.from({ length: historyLength }, () => ({ changes: [], bytesUpTo: 0 }))
    this.#header = { revision, compactRevision, position }
  }

  #readLease(reader: ByteReader): void {
    require(this.#key === undefined, 'a lease follows a key')
    const id = reader.text(format.maxLeaseIdBytes)
    const ttlMs = reader.varint()
    const revoking = reader.uint8()
    require(revoking <= 1 && this.#leases.get(id) === undefined, 'a lease is impossible')
    this.#leases.add(id, ttlMs, revoking === 1)
  }

  #readKey(reader: ByteReader): void {
    const key = reader.text(format.maxKeyBytes)
    require(this.#key === undefined || key > this.#key, 'keys are out of order')
    this.#key = key
    this.#oldest = undefined
    const version = this.#readVersion(reader, key)
    this.#heads.set(key, version)
    const { item } = version
    if (item === undefined) return
    this.#liveKeys += 1
    this.#liveBytes += key.length + item.value.length
    if (item.lease === undefined) return
    require(this.#leases.get(item.lease) !==
      undefined, 'a key refers to a lease that does not exist')
    this.#leases.move(key, undefined, item.lease)
  }

  #readOlder(reader: ByteReader): void {
    const newer = this.#oldest
    require(this.#key !== undefined && newer !== undefined, 'an older version has no key')
    newer.older = this.#readVersion(reader, this.#key)
  }

  #readVersion(reader: ByteReader, key: string): Version {
    const { revision, compactRevision } = this.#header as Header
    const version = format.readVersion(reader, key)
    require(version.revision >= 1 &&
      version.revision <= revision, 'a version is newer than the snapshot')
    const newer = this.#oldest
    if (newer !== undefined) {
      require(version.revision < newer.revision &&
        newer.revision >= compactRevision, 'versions are out of order')
    }
    if (version.revision >= compactRevision) {
      const changes = this.#history[version.revision - Math.max(compactRevision, 1)]?.changes
      require(changes !== undefined, 'a version is outside the history')
      changes.push({ key, version })
    } else require(version.item !== undefined, 'a deletion is older than the compacted revision')
    this.#oldest = version
    this.#versionCount += 1
    return version
  }

  #buildStore(): Store {
    const header = this.#header
    assert(header !== undefined, 'the end follows a header')
    let bytesUpTo = 0
    for (const revision of this.#history) {
      require(revision.changes.length > 0, 'a revision has no changes')
      bytesUpTo += bytesOfChanges(revision.changes)
      revision.bytesUpTo = bytesUpTo
    }
    const versions = new Versions(this.#limits, {
      ...header,
      heads: this.#heads,
      history: this.#history,
      liveKeys: this.#liveKeys,
      liveBytes: this.#liveBytes,
    })
    return new Store(this.#limits, { versions, leases: this.#leases, applied: header.position })
  }
}

function require(condition: boolean, message: string): asserts condition {
  if (!condition) throw new MalformedBytesError(message)
}
