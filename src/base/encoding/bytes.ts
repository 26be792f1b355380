/** Small functions for `Uint8Array`. Modules without I/O use them instead of `Buffer`. */
import { assert } from '../assert.ts'

const encoder = new TextEncoder()
const decoder = new TextDecoder()

export const utf8 = (text: string): Uint8Array => encoder.encode(text)
/** Like `utf8(text).length`, without the copy. */
export const utf8Length = (text: string): number => Buffer.byteLength(text)
/** Invalid sequences become U+FFFD. Use this only where that is harmless. */
export const fromUtf8 = (bytes: Uint8Array): string => decoder.decode(bytes)

/** Maps each byte to one character. Works for arbitrary bytes. */
export const toLatin1 = (bytes: Uint8Array): string =>
  Buffer.prototype.latin1Slice.call(bytes, 0, bytes.length)

/** Reverses `toLatin1`. */
export function fromLatin1(text: string): Uint8Array {
  const bytes = new Uint8Array(text.length)
  Buffer.prototype.latin1Write.call(bytes, text, 0, text.length)
  return bytes
}

const poolBytes = 32_768

/**
 * Allocates small arrays from shared buffers, as `Buffer.allocUnsafe` does. An array with its own buffer costs a
 * `malloc` call, and work in each garbage collection. A pooled array keeps the whole shared buffer in memory, so the
 * arrays of one pool should have similar lifetimes.
 */
export class BytePool {
  #buffer = new ArrayBuffer(0)
  #used = 0

  /** Returns a zero-filled array, like `new Uint8Array(length)`. */
  allocate(length: number): Uint8Array {
    if (length > poolBytes / 4) return new Uint8Array(length)
    if (this.#used + length > this.#buffer.byteLength) {
      this.#buffer = new ArrayBuffer(poolBytes)
      this.#used = 0
    }
    this.#used += length
    return new Uint8Array(this.#buffer, this.#used - length, length)
  }
}

const shortLivedPool = new BytePool()

/** Returns a zero-filled array from a `BytePool`. Use this only for short-lived bytes. */
export const pooledBytes = (length: number): Uint8Array => shortLivedPool.allocate(length)

/** Returns a plain `Uint8Array` view of a `Buffer`. On this view, `slice` makes a copy and `subarray` is faster. */
export const plainBytes = ({ buffer, byteOffset, length }: Uint8Array): Uint8Array =>
  new Uint8Array(buffer, byteOffset, length)

export function concat(parts: readonly Uint8Array[]): Uint8Array {
  let length = 0
  for (const part of parts) length += part.length
  const joined = new Uint8Array(length)
  let at = 0
  for (const part of parts) {
    joined.set(part, at)
    at += part.length
  }
  return joined
}

const hexOfByte = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, '0'))

/** Lower-case hex, two digits for each byte. */
export function toHex(bytes: Uint8Array, separator = ''): string {
  let text = ''
  for (const byte of bytes) text += (text === '' ? '' : separator) + hexOfByte[byte]
  return text
}

/** Throws `AssertionError` unless `text` is an even number of hex digits. */
export function fromHex(text: string): Uint8Array {
  assert(/^([0-9a-fA-F]{2})*$/.test(text), 'hex digits come in pairs')
  return Uint8Array.fromHex(text)
}

/** Negative if `a` sorts before `b`, 0 if they are equal, and positive otherwise. */
export function compareBytes(a: Uint8Array, b: Uint8Array): number {
  const length = Math.min(a.length, b.length)
  for (let at = 0; at < length; at += 1) if (a[at] !== b[at]) return a[at]! - b[at]!
  return a.length - b.length
}

export function bytesEqual(a: Uint8Array, b: Uint8Array): boolean {
  if (a.length !== b.length) return false
  for (let i = 0; i < a.length; i += 1) if (a[i] !== b[i]) return false
  return true
}

/** Standard base64 with padding (RFC 4648, section 4). */
export const toBase64 = (bytes: Uint8Array): string => bytes.toBase64()

/** Undefined when `text` is not base64. */
export function fromBase64(text: string): Uint8Array | undefined {
  if (!/^[A-Za-z0-9+/]*={0,2}$/.test(text) || text.length % 4 !== 0) return undefined
  return Uint8Array.fromBase64(text)
}

/**
 * Collects a message that arrives in chunks, using at most twice the message's size in memory. A list of the chunks
 * would have no such bound: even a one-byte chunk costs an object, and may keep a whole socket buffer alive.
 */
export class GrowingBytes {
  #buffer = new Uint8Array(0)
  #length = 0

  get length(): number {
    return this.#length
  }

  /** The bytes collected so far. Later calls of `append` do not change the returned array. */
  get bytes(): Uint8Array {
    return this.#buffer.subarray(0, this.#length)
  }

  /** Copies `chunk`. */
  append(chunk: Uint8Array): void {
    const length = this.#length + chunk.length
    if (length > this.#buffer.length) {
      const larger = new Uint8Array(Math.max(length, 2 * this.#buffer.length))
      larger.set(this.bytes)
      this.#buffer = larger
    }
    this.#buffer.set(chunk, this.#length)
    this.#length = length
  }
}

/** Joins the chunks. Undefined as soon as they have more than `bytesMax` bytes. */
export async function readAtMost(chunks: AsyncIterable<Uint8Array>, bytesMax: number) {
  const parts: Uint8Array[] = []
  let bytes = 0
  for await (const part of chunks) {
    bytes += part.length
    if (bytes > bytesMax) return undefined
    parts.push(part)
  }
  return concat(parts)
}
