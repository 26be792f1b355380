/**
 * Frames on a byte stream: a 32-bit big-endian length, one byte for the kind, and the payload. The length
 * counts kind and payload. A length beyond the limit ends the stream before the payload is collected.
 */
import { assert } from '../../base/assert.ts'
import { concat, pooledBytes } from '../../base/encoding/bytes.ts'

/** An append of `maxAppendBytes` (`replica/member/raft-config.ts`) or the response to a range request fits easily. */
export const maxFrameBytes = 16 * 1024 * 1024
const headerBytes = 5

export interface Frame {
  readonly kind: number
  readonly payload: Uint8Array
}

export function encodeFrame(kind: number, payload: Uint8Array): Uint8Array {
  assert(kind >= 0 && kind <= 255, 'a frame kind is one byte')
  assert(payload.length + 1 <= maxFrameBytes, 'a frame is within its size limit')
  const bytes = pooledBytes(headerBytes + payload.length)
  writeLength(bytes, payload.length + 1)
  bytes[4] = kind
  bytes.set(payload, headerBytes)
  return bytes
}

/**
 * Cuts a byte stream into frames.
 *
 * Invariant: `#buffered` is the sum of the lengths of `#chunks`, and less than a whole frame
 * remains after `push` has returned.
 */
export class FrameReader {
  #chunks: Uint8Array[] = []
  #buffered = 0

  /**
   * Returns the frames that `bytes` completes, or undefined when the stream is invalid and must be closed.
   */
  push(bytes: Uint8Array): Frame[] | undefined {
    // Most frames are short and arrive whole.
    const available = this.#buffered === 0 ? bytes : this.#join(bytes)
    const frames: Frame[] = []
    let at = 0
    while (at + headerBytes <= available.length) {
      const length = readLength(available, at)
      if (length < 1 || length > maxFrameBytes) return undefined
      const end = at + 4 + length
      if (end > available.length) break
      frames.push({
        kind: available[at + 4] as number,
        payload: available.subarray(at + headerBytes, end),
      })
      at = end
    }
    // If a frame was found or nothing was buffered, `available` has all pending bytes. Keep only its unparsed tail.
    if (at > 0 || this.#buffered === 0) this.#keep(available, at)
    return frames
  }

  /** Returns the bytes after the last complete frame. The reader is empty afterwards. */
  remainder(): Uint8Array {
    const rest = concat(this.#chunks)
    this.#chunks = []
    this.#buffered = 0
    return rest
  }

  /** Replaces the buffer with the part of `bytes` that starts at index `at`. */
  #keep(bytes: Uint8Array, at: number): void {
    this.#buffered = bytes.length - at
    if (this.#buffered > 0) this.#chunks = [at === 0 ? bytes : bytes.subarray(at)]
    else if (this.#chunks.length > 0) this.#chunks = []
  }

  /**
   * Adds `bytes` to the chunks. While a long frame arrives, its chunks are joined only when enough bytes are
   * buffered to complete it. Until then, this method returns only the first chunk.
   */
  #join(bytes: Uint8Array): Uint8Array {
    this.#chunks.push(bytes)
    this.#buffered += bytes.length
    const first = this.#chunks[0] as Uint8Array
    const isLengthKnown = first.length >= 4
    const needed = isLengthKnown ? 4 + readLength(first, 0) : headerBytes
    if (!isLengthKnown || needed > maxFrameBytes + 4 || this.#buffered >= needed) {
      this.#chunks = [concat(this.#chunks)]
    }
    return this.#chunks[0] as Uint8Array
  }
}

/**
 * This does not use a `DataView`, because creating one for each frame costs as much as all other work on the frame.
 */
function writeLength(bytes: Uint8Array, length: number): void {
  bytes[0] = length >>> 24
  bytes[1] = (length >>> 16) & 0xff
  bytes[2] = (length >>> 8) & 0xff
  bytes[3] = length & 0xff
}

function readLength(bytes: Uint8Array, at: number): number {
  const high = ((bytes[at] as number) << 24) | ((bytes[at + 1] as number) << 16)
  return (high | ((bytes[at + 2] as number) << 8) | (bytes[at + 3] as number)) >>> 0
}
