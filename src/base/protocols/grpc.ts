/** The status codes and message frames of gRPC: https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md */
import { GrowingBytes, pooledBytes, utf8 } from '../encoding/bytes.ts'

export const grpcCodes = {
  ok: 0,
  unknown: 2,
  invalidArgument: 3,
  notFound: 5,
  permissionDenied: 7,
  resourceExhausted: 8,
  failedPrecondition: 9,
  outOfRange: 11,
  unimplemented: 12,
  internal: 13,
  unavailable: 14,
  unauthenticated: 16,
} as const

/** A call that failed. The client receives the code and the message. */
export class GrpcError extends Error {
  override readonly name = 'GrpcError'
  readonly code: number

  constructor(code: number, message: string) {
    super(message)
    this.code = code
  }
}

/** The frame header has a byte for the compression, and four bytes for the length. */
const prefixBytes = 5

export function grpcFrame(message: Uint8Array): Uint8Array {
  const { length } = message
  const frame = pooledBytes(prefixBytes + length)
  // No masks are needed: a `Uint8Array` stores only the lowest byte of a number.
  frame[1] = length >>> 24
  frame[2] = length >>> 16
  frame[3] = length >>> 8
  frame[4] = length
  frame.set(message, prefixBytes)
  return frame
}

/** Splits a stream of bytes into messages. */
export class GrpcFrameReader {
  readonly #messageBytesMax: number
  /** The bytes of a partly received frame; undefined between frames. Invariant: shorter than `#neededBytes`. */
  #incomplete: GrowingBytes | undefined
  #neededBytes = prefixBytes

  constructor(messageBytesMax: number) {
    this.#messageBytesMax = messageBytesMax
  }

  /** The size of the incomplete frame. */
  get bufferedBytes(): number {
    return this.#incomplete?.length ?? 0
  }

  /**
   * Returns the messages that `chunk` completes. Throws `GrpcError` for a compressed or oversized message, as soon
   * as its prefix has arrived.
   */
  read(chunk: Uint8Array): Uint8Array[] {
    this.#incomplete?.append(chunk)
    const bytes = this.#incomplete?.bytes ?? chunk
    if (this.#incomplete !== undefined && bytes.length < this.#neededBytes) return []
    const messages: Uint8Array[] = []
    let at = 0
    for (;;) {
      const left = bytes.length - at
      this.#neededBytes = prefixBytes + (left < prefixBytes ? 0 : this.#lengthAt(bytes, at))
      if (left < this.#neededBytes) break
      messages.push(bytes.subarray(at + prefixBytes, at + this.#neededBytes))
      at += this.#neededBytes
    }
    this.#incomplete = at === bytes.length ? undefined : new GrowingBytes()
    this.#incomplete?.append(bytes.subarray(at))
    return messages
  }

  #lengthAt(bytes: Uint8Array, at: number): number {
    if (bytes[at] !== 0) {
      throw new GrpcError(
        grpcCodes.unimplemented,
        'jangada: compressed messages are not supported; turn compression off in the client',
      )
    }
    let length = 0
    for (let offset = 1; offset < prefixBytes; offset += 1) {
      length = length * 256 + (bytes[at + offset] ?? 0)
    }
    if (length <= this.#messageBytesMax) return length
    throw new GrpcError(
      grpcCodes.resourceExhausted,
      `grpc: received message larger than max (${length} vs. ${this.#messageBytesMax})`,
    )
  }
}

/**
 * The value of the header `grpc-message`. Clients compare error messages literally, so printable ASCII other than `%`
 * is not encoded.
 */
export const encodeGrpcMessage = (text: string): string =>
  text.replace(/[^ -$&-~]+/g, (run) =>
    Array.from(utf8(run), (byte) => `%${byte.toString(16).toUpperCase().padStart(2, '0')}`).join(
      '',
    ),
  )
