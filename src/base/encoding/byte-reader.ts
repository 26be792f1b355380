/**
 * Reads the format that `ByteWriter` writes. The bytes may come from other machines, so every field is
 * checked.
 */

/** Thrown by `ByteReader`. Decoders use `readWhole`, which catches it and returns a typed failure. */
export class MalformedBytesError extends Error {
  override readonly name = 'MalformedBytesError'
}

const strictDecoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })

export class ByteReader {
  readonly #bytes: Uint8Array
  /** Invariant: 0 <= #at <= #bytes.length. */
  #at = 0

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes
  }

  /** The number of bytes that were not read yet. */
  get remaining(): number {
    return this.#bytes.length - this.#at
  }

  uint8(): number {
    this.#need(1)
    this.#at += 1
    return this.#bytes[this.#at - 1] as number
  }

  uint32(): number {
    this.#need(4)
    this.#at += 4
    return readUint32(this.#bytes, this.#at - 4)
  }

  varint(): number {
    let value = 0
    let scale = 1
    for (let length = 1; ; length += 1) {
      const byte = this.uint8()
      value += (byte & 0x7f) * scale
      if (byte < 0x80) {
        // Each value has one encoding, so that equal values always have equal bytes.
        if (byte === 0 && length > 1)
          throw new MalformedBytesError('an integer has superfluous bytes')
        if (!Number.isSafeInteger(value)) throw new MalformedBytesError('an integer is too large')
        return value
      }
      if (length === 8) throw new MalformedBytesError('an integer is too long')
      scale *= 0x80
    }
  }

  /** Reads a varint of at most `max`. */
  count(max: number): number {
    const value = this.varint()
    if (value > max) throw new MalformedBytesError(`a count is ${value}; the limit is ${max}`)
    return value
  }

  /** Returns a view of the next `length` bytes, not a copy. */
  raw(length: number): Uint8Array {
    this.#need(length)
    this.#at += length
    return this.#bytes.subarray(this.#at - length, this.#at)
  }

  /** Reads a length, and returns a view of that many bytes, not a copy. */
  bytes(maxLength: number): Uint8Array {
    return this.raw(this.count(maxLength))
  }

  /** Reads a length and that many bytes of UTF-8. `maxBytes` is the limit for this length. */
  text(maxBytes: number): string {
    const bytes = this.bytes(maxBytes)
    try {
      return strictDecoder.decode(bytes)
    } catch {
      throw new MalformedBytesError('text is not valid UTF-8')
    }
  }

  /** Throws unless all bytes have been read. */
  expectEnd(): void {
    if (this.remaining > 0) throw new MalformedBytesError(`${this.remaining} bytes follow the end`)
  }

  #need(length: number): void {
    if (length > this.remaining) throw new MalformedBytesError('the bytes end too early')
  }
}

/** Little-endian. */
export function readUint32(bytes: Uint8Array, at: number): number {
  return (
    ((bytes[at] as number) |
      ((bytes[at + 1] as number) << 8) |
      ((bytes[at + 2] as number) << 16) |
      ((bytes[at + 3] as number) << 24)) >>>
    0
  )
}

/** Decodes all of `bytes` with `read`. When the bytes are malformed, returns the reason. */
export function readWhole<T>(
  bytes: Uint8Array,
  read: (reader: ByteReader) => T,
):
  | { readonly kind: 'read'; readonly value: T }
  | { readonly kind: 'malformed'; readonly reason: string } {
  try {
    const reader = new ByteReader(bytes)
    const value = read(reader)
    reader.expectEnd()
    return { kind: 'read', value }
  } catch (error) {
    if (error instanceof MalformedBytesError) return { kind: 'malformed', reason: error.message }
    throw error
  }
}
