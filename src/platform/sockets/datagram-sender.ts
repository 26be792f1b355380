/**
 * Sends datagrams on a connected socket. Equal-sized datagrams pass through the kernel as one large packet, which the
 * kernel or the network card splits just before sending (generic segmentation offload, `UDP_SEGMENT` in udp(7)).
 */
import { linux, type SocketCalls } from './socket-calls.ts'

/** The kernel's limits for one call. */
const segmentsMax = 64
const batchBytesMax = 65_507

/** All senders share this buffer, because the kernel copies it during the call. */
const joined = new Uint8Array(batchBytesMax)

export class DatagramSender {
  readonly #calls: SocketCalls
  readonly #socket: number
  /** Invariant: the value of the socket's option UDP_SEGMENT. 0 switches segmentation off. */
  #segmentBytes = 0

  constructor(calls: SocketCalls, socket: number) {
    this.#calls = calls
    this.#socket = socket
  }

  /** Ignores errors, and drops datagrams when the send buffer is full: UDP does not promise delivery. */
  send(messages: readonly Uint8Array[]): void {
    for (let sent = 0; sent < messages.length;) {
      const batch = nextBatch(messages, sent)
      if (batch.length === 1 || !this.#sendTogether(batch)) this.#sendEach(batch)
      sent += batch.length
    }
  }

  /**
   * Returns false if the kernel refuses, for example because the datagrams would need fragmentation, or the network
   * card lacks support.
   */
  #sendTogether(batch: readonly Uint8Array[]): boolean {
    let length = 0
    for (const message of batch) {
      joined.set(message, length)
      length += message.length
    }
    if (!this.#setSegmentBytes(length / batch.length)) return false
    return this.#calls.send(this.#socket, joined, length, 0) !== -1
  }

  #sendEach(batch: readonly Uint8Array[]): void {
    this.#setSegmentBytes(0)
    for (const message of batch) this.#calls.send(this.#socket, message, message.length, 0)
  }

  #setSegmentBytes(bytes: number): boolean {
    if (bytes === this.#segmentBytes) return true
    const { SOL_UDP, UDP_SEGMENT } = linux
    const value = Uint32Array.of(bytes)
    const result = this.#calls.setsockopt(
      this.#socket,
      SOL_UDP,
      UDP_SEGMENT,
      value,
      value.byteLength,
    )
    if (result === -1) return false
    this.#segmentBytes = bytes
    return true
  }
}

/** The message at `start`, and as many following messages of the same size as one call can send. */
function nextBatch(messages: readonly Uint8Array[], start: number): readonly Uint8Array[] {
  const size = messages[start]?.length ?? 0
  const countMax = size === 0 ? 1 : Math.min(segmentsMax, Math.floor(batchBytesMax / size))
  let count = 1
  while (count < countMax && messages[start + count]?.length === size) count += 1
  return messages.slice(start, start + count)
}
