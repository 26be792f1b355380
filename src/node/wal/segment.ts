/**
 * A segment of the log: a preallocated file of zeros with a header in its first sector, followed by
 * frames. The fields of the header, with their lengths in bytes (`incarnation`: see `WalIdentity`):
 *
 *     magic (8)  format (4)  sequence (8)  member (8)  cluster (16)  incarnation (16)  CRC (4)
 */
import { crc32 } from 'node:zlib'
import { assert } from '../../base/assert.ts'
import { ByteReader, readUint32 } from '../../base/encoding/byte-reader.ts'
import { ByteWriter } from '../../base/encoding/byte-writer.ts'
import { bytesEqual, fromHex, utf8 } from '../../base/encoding/bytes.ts'
import { closeOnFailure, type Disk, type DiskFile } from '../../ports/files/disk.ts'
import { damagedLogError, foreignLogError, unknownVersionError } from './errors.ts'
import { findFrame, frameLength, isZero, looksTorn, readFrame } from './frame.ts'
import type { WalIdentity } from './identity.ts'
import type { WalPaths } from './paths.ts'
import { readRecords, type WalRecord } from './records.ts'

export const segmentFormat = 1
/** The header has its own sector, so that no write of a frame can damage it. */
export const firstFrameOffset = 512
/** The space that is always kept free for the last frame, which seals the segment (marks it as full and closed). */
export const sealBytes = frameLength(1)
const magic = utf8('JGDWALS\n')
const headerLength = 64

export interface Segment {
  readonly sequence: number
  readonly path: string
  readonly file: DiskFile
  capacity: number
  /**
   * The offset of the next frame. Invariant: all frames before it are durable, and only zeros
   * follow.
   */
  offset: number
}

/** Creates a segment. It is durable when the promise resolves. */
export async function createSegment(
  disk: Disk,
  paths: WalPaths,
  identity: WalIdentity,
  sequence: number,
  capacity: number,
): Promise<Segment> {
  const path = paths.segment(sequence)
  const file = await disk.open(path, { create: true })
  await closeOnFailure(file, async () => {
    await file.allocate(capacity)
    await file.write(0, encodeHeader(identity, sequence))
    await file.sync()
    await disk.syncDirectory(paths.segments)
  })
  return { sequence, path, file, capacity, offset: firstFrameOffset }
}

function encodeHeader(identity: WalIdentity, sequence: number): Uint8Array {
  const writer = new ByteWriter(headerLength)
  writer.raw(magic)
  writer.uint32(segmentFormat)
  writeUint64(writer, sequence)
  writeUint64(writer, identity.memberId)
  writer.raw(fromHex(identity.clusterId))
  writer.raw(fromHex(identity.incarnation))
  writer.uint32(crc32(writer.view()))
  assert(writer.length === headerLength, 'a segment header has the expected length')
  return writer.toBytes()
}

function writeUint64(writer: ByteWriter, value: number): void {
  writer.uint32(value % 0x1_0000_0000)
  writer.uint32(Math.floor(value / 0x1_0000_0000))
}

export interface ScannedFrame {
  readonly offset: number
  readonly records: readonly WalRecord[]
}

export type ScannedSegment =
  /** The segment has no whole header and no frames: a crash interrupted its creation. */
  | { readonly kind: 'unused' }
  | {
      readonly kind: 'used'
      readonly frames: readonly ScannedFrame[]
      readonly isSealed: boolean
      /** The offset after the last frame. */
      readonly end: number
      /** The end of the bytes that a torn write left after `end`; 0 when there are none. */
      readonly tornEnd: number
    }

/**
 * Reads all frames of a segment. Throws JGD_WAL_DAMAGED, JGD_WAL_FOREIGN or JGD_WAL_VERSION. The
 * caller decides whether a torn end or a missing seal is allowed: only the last segment may have
 * them.
 */
export function scanSegment(
  bytes: Uint8Array,
  path: string,
  identity: WalIdentity,
  sequence: number,
): ScannedSegment {
  if (!hasHeader(bytes, path, identity, sequence)) {
    if (isZero(bytes, Math.min(bytes.length, firstFrameOffset), bytes.length)) {
      return { kind: 'unused' }
    }
    throw damagedLogError(path, 0, 'its header cannot be read')
  }
  const frames: ScannedFrame[] = []
  let isSealed = false
  let offset = firstFrameOffset
  for (;;) {
    const found = readFrame(bytes, sequence, offset)
    if (found.kind !== 'frame') break
    if (isSealed) throw damagedLogError(path, offset, 'it has data after its seal')
    const records = readRecords(found.payload)
    if (records === undefined) throw damagedLogError(path, offset, 'its records cannot be read')
    isSealed = records.at(-1)?.kind === 'seal'
    frames.push({ offset, records })
    offset = found.end
  }
  return {
    kind: 'used',
    frames,
    isSealed,
    end: offset,
    tornEnd: tornEnd(bytes, path, sequence, offset),
  }
}

/**
 * Returns the end of a torn write at `offset`, or 0 when there is none. Throws when the bytes are
 * not a torn write.
 */
function tornEnd(bytes: Uint8Array, path: string, sequence: number, offset: number): number {
  const end = endOfData(bytes, offset)
  if (end === offset) return 0
  const next = findFrame(bytes, sequence, offset)
  if (next !== undefined) {
    throw damagedLogError(
      path,
      offset,
      `it cannot be read here, but a valid record follows at ${next}`,
    )
  }
  if (!looksTorn(bytes, sequence, offset)) {
    throw damagedLogError(path, offset, 'its content has changed since it was written')
  }
  return end
}

const zeroBlock = new Uint8Array(16_384)

/**
 * Returns the position after the last byte that is not zero, but at least `start`. Most of a preallocated segment is
 * zeros, so this skips whole blocks where it can.
 */
function endOfData(bytes: Uint8Array, start: number): number {
  let end = bytes.length
  for (; end - start >= zeroBlock.length; end -= zeroBlock.length) {
    if (Buffer.compare(bytes.subarray(end - zeroBlock.length, end), zeroBlock) !== 0) break
  }
  while (end > start && bytes[end - 1] === 0) end -= 1
  return end
}

/** Returns false when the header was never written, or only partly. */
function hasHeader(
  bytes: Uint8Array,
  path: string,
  identity: WalIdentity,
  sequence: number,
): boolean {
  if (bytes.length < firstFrameOffset || !bytesEqual(bytes.subarray(0, 8), magic)) return false
  const header = bytes.subarray(0, headerLength)
  const isWhole =
    crc32(header.subarray(0, headerLength - 4)) === readUint32(header, headerLength - 4)
  const reader = new ByteReader(header.subarray(8))
  const format = reader.uint32()
  if (isWhole && format !== segmentFormat) throw unknownVersionError(path, format, segmentFormat)
  if (!isWhole) return false
  const expected = encodeHeader(identity, sequence)
  if (bytesEqual(header, expected)) return true
  throw foreignLogError(
    path,
    'its header names another cluster, member, incarnation or sequence number',
  )
}

/**
 * Overwrites the bytes of a torn write with zeros, so that they can never look like a frame later.
 * Does not sync.
 */
export async function eraseTorn(file: DiskFile, from: number, to: number): Promise<void> {
  const piece = new Uint8Array(Math.min(1024 * 1024, to - from))
  for (let at = from; at < to; at += piece.length) {
    await file.write(at, piece.subarray(0, Math.min(piece.length, to - at)))
  }
}
