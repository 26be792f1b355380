/**
 * A frame is the data that a single write and sync add to a segment (one file of the log).
 *
 *     magic  length  CRC of payload  CRC of header  payload  end mark  zeros up to a multiple of 16 bytes
 *
 * A frame begins at a multiple of 16, so its header never lies across two sectors. The header's CRC
 * also covers the segment's sequence number and the frame's offset: a frame is valid only in the
 * place where it was written. A frame is written only after the frame before it is durable. A valid
 * frame therefore proves that everything before it was durable when the frame was written. Unreadable bytes before
 * a valid frame are damage, never a torn write.
 */
import { crc32 } from 'node:zlib'
import { assert } from '../../base/assert.ts'
import { readUint32 } from '../../base/encoding/byte-reader.ts'
import { ByteWriter, writeUint32 } from '../../base/encoding/byte-writer.ts'

export const frameAlignment = 16
const headerBytes = 16
/**
 * The magic number and the end mark contain no zero byte, so that unwritten space never looks like
 * one of them.
 */
const magic = 0xf7a3_6d9b
const endMark = 0xe5c1_b2d7
const endMarkBytes = 4
/** A disk writes a sector of this size either completely or not at all. */
const sectorBytes = 512

/** The size in bytes of a frame with a payload of `payloadLength` bytes. */
export function frameLength(payloadLength: number): number {
  const length = headerBytes + payloadLength + endMarkBytes
  return Math.ceil(length / frameAlignment) * frameAlignment
}

/**
 * Returns a writer that leaves space for the header. Pass it to `finishFrame` when the payload is
 * complete.
 */
export function beginFrame(payloadCapacity: number): ByteWriter {
  const writer = new ByteWriter(frameLength(payloadCapacity))
  for (let i = 0; i < headerBytes; i += 4) writer.uint32(0)
  return writer
}

/** Returns the bytes of the frame, to be written at `offset` of the segment `sequence`. */
export function finishFrame(writer: ByteWriter, sequence: number, offset: number): Uint8Array {
  assert(offset % frameAlignment === 0, 'a frame begins at a multiple of its alignment')
  const payloadLength = writer.length - headerBytes
  assert(payloadLength > 0, 'a frame has a payload')
  writer.uint32(endMark)
  while (writer.length % frameAlignment !== 0) writer.uint8(0)
  const bytes = writer.view()
  writeUint32(bytes, 0, magic)
  writeUint32(bytes, 4, payloadLength)
  writeUint32(bytes, 8, crc32(bytes.subarray(headerBytes, headerBytes + payloadLength)))
  writeUint32(bytes, 12, headerCrc(bytes, 0, sequence, offset))
  return bytes
}

function headerCrc(bytes: Uint8Array, at: number, sequence: number, offset: number): number {
  const position = new Uint8Array(12)
  writeUint32(position, 0, sequence % 0x1_0000_0000)
  writeUint32(position, 4, Math.floor(sequence / 0x1_0000_0000))
  writeUint32(position, 8, offset)
  return crc32(bytes.subarray(at, at + 12), crc32(position))
}

export type FrameAt =
  | { readonly kind: 'frame'; readonly payload: Uint8Array; readonly end: number }
  /** Sixteen zeros or the end of the segment: no frame was written here. */
  | { readonly kind: 'nothing' }
  | { readonly kind: 'unreadable' }

/** Reads the frame at `offset`. `segment` contains the whole segment. */
export function readFrame(segment: Uint8Array, sequence: number, offset: number): FrameAt {
  if (offset + headerBytes > segment.length || isZero(segment, offset, offset + headerBytes)) {
    return { kind: 'nothing' }
  }
  const length = readHeader(segment, sequence, offset)
  if (length === undefined) return { kind: 'unreadable' }
  const payload = segment.subarray(offset + headerBytes, offset + headerBytes + length)
  const isWhole = payload.length === length && crc32(payload) === readUint32(segment, offset + 8)
  return isWhole
    ? { kind: 'frame', payload, end: offset + frameLength(length) }
    : { kind: 'unreadable' }
}

/** Returns the length of the payload, or undefined when there is no valid header at `offset`. */
function readHeader(segment: Uint8Array, sequence: number, offset: number): number | undefined {
  if (readUint32(segment, offset) !== magic) return undefined
  const isHeader = readUint32(segment, offset + 12) === headerCrc(segment, offset, sequence, offset)
  return isHeader ? readUint32(segment, offset + 4) : undefined
}

/** Returns the offset of the first valid frame after `offset`, if there is one. */
export function findFrame(
  segment: Uint8Array,
  sequence: number,
  offset: number,
): number | undefined {
  const first = (Math.floor(offset / frameAlignment) + 1) * frameAlignment
  for (let at = first; at + headerBytes <= segment.length; at += frameAlignment) {
    if (readUint32(segment, at) !== magic) continue
    if (readFrame(segment, sequence, at).kind === 'frame') return at
  }
  return undefined
}

/**
 * Whether the unreadable bytes at `offset` can be a write that a crash cut short. The caller has
 * checked that no valid frame follows them. Segments contain zeros before they are written, so a torn write leaves
 * zeros in a whole sector, or from some byte to the end. Any other unreadable
 * bytes were written completely and have changed since.
 */
export function looksTorn(segment: Uint8Array, sequence: number, offset: number): boolean {
  const headerEnd = offset + headerBytes
  const length = readHeader(segment, sequence, offset)
  if (length === undefined) {
    const sectorEnd = Math.min(segment.length, nextSector(offset))
    return isZero(segment, offset, sectorEnd) || isZero(segment, headerEnd, segment.length)
  }
  const end = headerEnd + length + endMarkBytes
  // A frame that is longer than a whole segment extends its segment. Here the crash came before the
  // new length was durable.
  if (end > segment.length) return true
  if (readUint32(segment, end - endMarkBytes) !== endMark) return true
  for (let at = offset; at < end; at = nextSector(at)) {
    if (isZero(segment, at, Math.min(end, nextSector(at)))) return true
  }
  return false
}

const nextSector = (offset: number): number => (Math.floor(offset / sectorBytes) + 1) * sectorBytes

export function isZero(bytes: Uint8Array, from: number, to: number): boolean {
  for (let at = from; at < to; at += 1) if (bytes[at] !== 0) return false
  return true
}
