/**
 * Writes bytes field by field, for the formats on disk and between members. Integers are LEB128 varints of up
 * to 53 bits, or fixed little-endian. Text and byte strings are length-prefixed. `ByteReader` reads
 * this format.
 */
import { assert } from '../assert.ts'
import { pooledBytes, utf8 } from './bytes.ts'

const initialBytes = 256
/** Above this length `TextEncoder` is faster than a loop over the characters. */
const shortTextLength = 128

export class ByteWriter {
  #bytes: Uint8Array
  /** Invariant: 0 <= #length <= #bytes.length. */
  #length = 0

  constructor(capacity = initialBytes) {
    this.#bytes = pooledBytes(capacity)
  }

  get length(): number {
    return this.#length
  }

  /** The written bytes as a view, which is valid only until the next write or `clear`. */
  view(): Uint8Array {
    return this.#bytes.subarray(0, this.#length)
  }

  /** A copy of the written bytes. */
  toBytes(): Uint8Array {
    return this.#bytes.slice(0, this.#length)
  }

  clear(): void {
    this.#length = 0
  }

  uint8(value: number): void {
    this.#reserve(1)
    this.#bytes[this.#length] = value
    this.#length += 1
  }

  uint32(value: number): void {
    this.#reserve(4)
    writeUint32(this.#bytes, this.#length, value)
    this.#length += 4
  }

  /** Writes a safe integer >= 0 in one to eight bytes. */
  varint(value: number): void {
    assert(Number.isSafeInteger(value) && value >= 0, 'a varint is a safe integer >= 0')
    this.#reserve(8)
    let rest = value
    while (rest >= 0x80) {
      this.#bytes[this.#length] = (rest % 0x80) | 0x80
      this.#length += 1
      rest = Math.floor(rest / 0x80)
    }
    this.#bytes[this.#length] = rest
    this.#length += 1
  }

  /** Writes `bytes` without a length prefix. */
  raw(bytes: Uint8Array): void {
    this.#reserve(bytes.length)
    this.#bytes.set(bytes, this.#length)
    this.#length += bytes.length
  }

  bytes(bytes: Uint8Array): void {
    this.varint(bytes.length)
    this.raw(bytes)
  }

  /** Writes a Latin-1 string (one byte per character), with a length prefix. */
  latin1(text: string): void {
    this.varint(text.length)
    this.#reserve(text.length)
    Buffer.prototype.latin1Write.call(this.#bytes, text, this.#length, text.length)
    this.#length += text.length
  }

  /** Writes text as UTF-8. Asserts that it has no lone surrogates, which UTF-8 cannot represent. */
  text(text: string): void {
    if (text.length > shortTextLength || !this.#tryWriteAscii(text)) {
      assert(text.isWellFormed(), 'the text is well-formed Unicode')
      this.bytes(utf8(text))
    }
  }

  /** Returns false and writes nothing when a character is not ASCII. */
  #tryWriteAscii(text: string): boolean {
    this.#reserve(text.length + 8)
    const start = this.#length
    this.varint(text.length)
    for (let i = 0; i < text.length; i += 1) {
      const code = text.charCodeAt(i)
      if (code >= 0x80) {
        this.#length = start
        return false
      }
      this.#bytes[this.#length] = code
      this.#length += 1
    }
    return true
  }

  #reserve(more: number): void {
    const needed = this.#length + more
    if (needed <= this.#bytes.length) return
    const grown = pooledBytes(Math.max(needed, this.#bytes.length * 2))
    grown.set(this.#bytes.subarray(0, this.#length))
    this.#bytes = grown
  }
}

/** Little-endian. */
export function writeUint32(bytes: Uint8Array, at: number, value: number): void {
  bytes[at] = value & 0xff
  bytes[at + 1] = (value >>> 8) & 0xff
  bytes[at + 2] = (value >>> 16) & 0xff
  bytes[at + 3] = value >>> 24
}
