/**
 * Produces a snapshot: serializes the state of the store at one revision, chunk by chunk, while the store keeps
 * changing. This needs no copy of the keys: later writes are newer than the revision that is read, and are
 * skipped. Leases have no versions, so their list is copied at the start.
 *
 * The compact revision is the oldest revision that can still be read (see `versions.ts`).
 */
import { ByteWriter } from '../../base/encoding/byte-writer.ts'
import type { Revision } from '../../base/ids.ts'
import type { Leases } from './leases.ts'
import { recordKinds, snapshotFormat, writeVersion } from './snapshot-format.ts'
import type { LeaseId, LogPosition } from './types.ts'
import { type Version, versionAt, type Versions } from './versions.ts'

/** Writing a chunk of this size takes about 0.2 ms. */
const defaultChunkBytes = 64 * 1024

export class SnapshotReader implements IterableIterator<Uint8Array> {
  readonly position: LogPosition
  readonly revision: Revision
  readonly #versions: Versions
  readonly #pin: { readonly compactRevision: Revision }
  readonly #leases: { id: LeaseId; ttlMs: number; revoking: boolean }[] = []
  readonly #chunkBytes: number
  readonly #chunk: ByteWriter
  readonly #record = new ByteWriter()
  #phase: 'header' | 'leases' | 'keys' | 'end' | 'done' = 'header'
  #leaseAt = 0
  #nextKey = ''
  /** The version to write next, when a chunk ended within the versions of one key. */
  #older: Version | undefined
  #versionCount = 0

  constructor(
    versions: Versions,
    leases: Leases,
    position: LogPosition,
    chunkBytes = defaultChunkBytes,
  ) {
    this.position = position
    this.revision = versions.revision
    this.#versions = versions
    this.#pin = versions.pin()
    leases.scan('', ({ id, ttlMs, revoking }) => {
      this.#leases.push({ id, ttlMs, revoking })
      return true
    })
    this.#chunkBytes = chunkBytes
    this.#chunk = new ByteWriter(chunkBytes + 4096)
  }

  [Symbol.iterator](): this {
    return this
  }

  next(): IteratorResult<Uint8Array> {
    this.#chunk.clear()
    while (this.#phase !== 'done' && this.#chunk.length < this.#chunkBytes) this.#advance()
    if (this.#chunk.length > 0) return { done: false, value: this.#chunk.toBytes() }
    return this.return()
  }

  /** Releases the old versions that this reader needs. Idempotent. */
  return(): IteratorReturnResult<undefined> {
    this.#phase = 'done'
    this.#older = undefined
    this.#versions.unpin(this.#pin)
    return { done: true, value: undefined }
  }

  #advance(): void {
    switch (this.#phase) {
      case 'header':
        this.#writeHeader()
        this.#phase = 'leases'
        break
      case 'leases':
        if (!this.#writeLease()) this.#phase = 'keys'
        break
      case 'keys':
        if (!this.#writeKeys()) this.#phase = 'end'
        break
      default:
        this.#beginRecord(recordKinds.end)
        this.#record.varint(this.#leases.length)
        this.#record.varint(this.#versionCount)
        this.#finishRecord()
        this.return()
    }
  }

  #writeHeader(): void {
    this.#beginRecord(recordKinds.header)
    this.#record.uint8(snapshotFormat)
    this.#record.varint(this.revision)
    this.#record.varint(this.#pin.compactRevision)
    this.#record.varint(this.position.index)
    this.#record.varint(this.position.term)
    this.#finishRecord()
  }

  #writeLease(): boolean {
    const lease = this.#leases[this.#leaseAt]
    if (lease === undefined) return false
    this.#leaseAt += 1
    this.#beginRecord(recordKinds.lease)
    this.#record.text(lease.id)
    this.#record.varint(lease.ttlMs)
    this.#record.uint8(lease.revoking ? 1 : 0)
    this.#finishRecord()
    return true
  }

  /** Fills the chunk. Returns false when no key is left. */
  #writeKeys(): boolean {
    if (!this.#writeOlder()) return true
    let isFull = false
    this.#versions.scanHeads(this.#nextKey, (key, head) => {
      // Resume at the smallest string above `key`, because the map may change before the next chunk is read.
      this.#nextKey = `${key}\0`
      const version = versionAt(head, this.revision)
      if (version !== undefined && this.#isKept(version)) {
        this.#beginRecord(recordKinds.key)
        this.#record.text(key)
        this.#writeVersion(version)
        isFull = !this.#writeOlder()
      }
      isFull ||= this.#chunk.length >= this.#chunkBytes
      return !isFull
    })
    return isFull
  }

  /** Returns false when the chunk is full before all versions of the key are written. */
  #writeOlder(): boolean {
    for (let version = this.#older; version !== undefined; version = this.#older) {
      if (this.#chunk.length >= this.#chunkBytes) return false
      if (!this.#isKept(version)) break
      this.#beginRecord(recordKinds.older)
      this.#writeVersion(version)
    }
    this.#older = undefined
    return true
  }

  #writeVersion(version: Version): void {
    writeVersion(this.#record, version)
    this.#finishRecord()
    this.#versionCount += 1
    this.#older = version.revision >= this.#pin.compactRevision ? version.older : undefined
  }

  /**
   * Whether the version belongs in the snapshot. A deletion below the compact revision is left out, because it means
   * the same as a missing key.
   */
  #isKept(version: Version): boolean {
    return version.revision >= this.#pin.compactRevision || version.item !== undefined
  }

  #beginRecord(kind: number): void {
    this.#record.clear()
    this.#record.uint8(kind)
  }

  #finishRecord(): void {
    this.#chunk.uint32(this.#record.length)
    this.#chunk.raw(this.#record.view())
  }
}
