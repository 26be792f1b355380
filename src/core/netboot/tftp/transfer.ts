/**
 * The transfer of one file to one client: decides what to send after each packet and each timeout.
 * The caller owns the socket and the clock, and has checked that packets come from the client's
 * port.
 */
import { assert, assertNever } from '../../../base/assert.ts'
import type { TransferOptions } from './options.ts'
import { encodeData, encodeError, encodeOptionAck, errorCode } from './packet.ts'
import type { TftpPacket } from './packet.ts'

export type TransferInput =
  { readonly kind: 'packet'; readonly packet: TftpPacket | undefined } | { readonly kind: 'tick' }

export type TransferEffect =
  | { readonly kind: 'send'; readonly bytes: Uint8Array }
  /** The transfer is over and the socket can be closed. */
  | { readonly kind: 'finished'; readonly outcome: TransferOutcome }

export type TransferOutcome =
  | 'complete'
  /** The client sent ERROR. This is normal when the client only asked for the size. */
  | 'stopped-by-client'
  | 'timed-out'
  | 'protocol-error'

/**
 * The waits between retransmissions. After the last wait without a response, the transfer ends. The long waits are for
 * clients that repeat a lost ACK only after several seconds of silence (five seconds for atftp).
 */
export const retransmitAfterMs = [500, 1000, 2000, 6000, 6000, 6000] as const
/**
 * Once the round-trip time is known, the first retransmission of a window comes after this many round trips. The server
 * does not wait for the client, because most clients take seconds to request a lost packet again.
 */
const quickWaitRoundTrips = 4
/**
 * The shortest wait before that first retransmission. Without this minimum, a brief stall of this process would cause
 * needless retransmissions, which also cost time.
 */
const quickWaitMsMin = 50

export class Transfer {
  readonly #content: Uint8Array
  readonly #options: TransferOptions
  /**
   * The number of blocks of the file. The last block is always shorter than a full block, and may
   * be empty.
   */
  readonly #blocks: number
  /** Invariant: 0 <= acknowledged <= sent <= min(blocks, acknowledged + windowBlocks). */
  #acknowledged = 0
  #sent = 0
  /** True until the client has answered the OACK with ACK 0. */
  #negotiating: boolean
  /** How many times the window was sent again without a response. Any progress resets it to zero. */
  #timeouts = 0
  /**
   * Whether to ignore duplicate ACKs for the current window. Clients also repeat an ACK for each duplicate packet,
   * and for each packet that follows a lost one. Answering all of them would duplicate every window from then on.
   */
  #ignoresRepeatedAcks = false
  /**
   * When the window was sent; undefined after a retransmission, because it is then unknown which copy an ACK answers.
   */
  #sentAtMs: number | undefined
  /** A decaying maximum of the recent round-trip times. */
  #roundTripMs: number | undefined
  #finished = false
  #deadlineMs: number

  constructor(content: Uint8Array, options: TransferOptions, nowMs: number) {
    assert(
      options.blockBytes >= 8 && options.windowBlocks >= 1,
      'the options are within the limits of the RFCs',
    )
    this.#content = content
    this.#options = options
    this.#blocks = Math.floor(content.length / options.blockBytes) + 1
    this.#negotiating = options.granted.size > 0
    this.#deadlineMs = nowMs + retransmitAfterMs[0]
  }

  /** The time at which the caller must pass a tick to `step`, on the clock that `step` uses. */
  get deadlineMs(): number {
    return this.#deadlineMs
  }

  /** Whether the client has received a block of the file. */
  get hasProgress(): boolean {
    return this.#acknowledged > 0
  }

  get finished(): boolean {
    return this.#finished
  }

  /** Returns the first packets: the OACK, or the first window when no option was granted. */
  start(): readonly TransferEffect[] {
    assert(this.#sent === 0 && !this.#finished, 'a transfer starts once')
    return this.#resend()
  }

  /** A tick before the deadline does nothing. After `finished`, no packet is sent. */
  step(input: TransferInput, nowMs: number): readonly TransferEffect[] {
    if (this.#finished) return []
    switch (input.kind) {
      case 'tick':
        return nowMs < this.#deadlineMs ? [] : this.#onTimeout(nowMs)
      case 'packet':
        return this.#onPacket(input.packet, nowMs)
      default:
        return assertNever(input)
    }
  }

  #onTimeout(nowMs: number): readonly TransferEffect[] {
    this.#timeouts += 1
    // The wait based on the round-trip time is an extra step before those in `retransmitAfterMs`.
    const waitMs = retransmitAfterMs[this.#timeouts - (this.#roundTripMs === undefined ? 0 : 1)]
    if (waitMs === undefined) {
      // A client that has the whole file does not repeat a lost final ACK, so assume that the transfer succeeded.
      const isLastAckMissing = this.hasProgress && this.#sent === this.#blocks
      return this.#finish(isLastAckMissing ? 'complete' : 'timed-out')
    }
    this.#deadlineMs = nowMs + waitMs
    return this.#resend()
  }

  #onPacket(packet: TftpPacket | undefined, nowMs: number): readonly TransferEffect[] {
    // A malformed datagram is treated as a lost one.
    if (packet === undefined) return []
    switch (packet.kind) {
      case 'ack':
        return this.#negotiating
          ? this.#onFirstAck(packet.block, nowMs)
          : this.#onAck(packet.block, nowMs)
      case 'error':
        return this.#finish('stopped-by-client')
      case 'read-request':
      case 'write-request':
      case 'not-for-servers': {
        const bytes = encodeError(errorCode.illegalOperation, 'an ACK was expected')
        return [{ kind: 'send', bytes }, ...this.#finish('protocol-error')]
      }
      default:
        return assertNever(packet)
    }
  }

  #onFirstAck(block: number, nowMs: number): readonly TransferEffect[] {
    if (block !== 0) return []
    this.#negotiating = false
    return this.#sendNextWindow(nowMs)
  }

  #onAck(block: number, nowMs: number): readonly TransferEffect[] {
    // How many blocks this acknowledgement is ahead of the last one. The message contains only the
    // lower 16 bits of the block number.
    const ahead = (block - this.#acknowledged) & 0xffff
    if (ahead > this.#sent - this.#acknowledged) return []
    if (ahead === 0) return this.#onRepeatedAck(nowMs)
    this.#acknowledged += ahead
    if (this.#acknowledged === this.#blocks) return this.#finish('complete')
    // RFC 7440: an ACK within the window means that the blocks after it were lost.
    const isWithinWindow = this.#acknowledged < this.#sent
    const wasSentAgain = this.#timeouts > 0
    this.#sent = this.#acknowledged
    const effects = this.#sendNextWindow(nowMs)
    this.#ignoresRepeatedAcks = isWithinWindow || wasSentAgain
    return effects
  }

  /**
   * Handles a repeated ACK. If the window has several blocks, a repeated ACK means that the first block was lost, so
   * the window is resent once. If the window is a single block, the ACK is ignored, because a response would double
   * every packet from then on (RFC 1123, section 4.2.3.1).
   */
  #onRepeatedAck(nowMs: number): readonly TransferEffect[] {
    if (this.#options.windowBlocks === 1 || this.#ignoresRepeatedAcks) return []
    this.#deadlineMs = nowMs + this.#firstWaitMs()
    return this.#resend()
  }

  #sendNextWindow(nowMs: number): readonly TransferEffect[] {
    if (this.#sentAtMs !== undefined) {
      // The maximum decays with each ACK.
      this.#roundTripMs = Math.max(nowMs - this.#sentAtMs, (this.#roundTripMs ?? 0) * 0.9)
    }
    this.#sentAtMs = nowMs
    this.#timeouts = 0
    this.#ignoresRepeatedAcks = false
    this.#deadlineMs = nowMs + this.#firstWaitMs()
    return this.#sendWindow()
  }

  #firstWaitMs(): number {
    if (this.#roundTripMs === undefined) return retransmitAfterMs[0]
    const waitMs = Math.max(quickWaitMsMin, this.#roundTripMs * quickWaitRoundTrips)
    return Math.min(waitMs, retransmitAfterMs[0])
  }

  #resend(): readonly TransferEffect[] {
    this.#sentAtMs = undefined
    this.#ignoresRepeatedAcks = true
    if (this.#negotiating) return [{ kind: 'send', bytes: encodeOptionAck(this.#options.granted) }]
    this.#sent = this.#acknowledged
    return this.#sendWindow()
  }

  #sendWindow(): readonly TransferEffect[] {
    const end = Math.min(this.#blocks, this.#acknowledged + this.#options.windowBlocks)
    assert(this.#acknowledged <= this.#sent && this.#sent < end, 'a window has blocks to send')
    const effects: TransferEffect[] = []
    const { blockBytes } = this.#options
    for (; this.#sent < end; this.#sent += 1) {
      const from = this.#sent * blockBytes
      const bytes = encodeData(this.#sent + 1, this.#content.subarray(from, from + blockBytes))
      effects.push({ kind: 'send', bytes })
    }
    return effects
  }

  #finish(outcome: TransferOutcome): readonly TransferEffect[] {
    this.#finished = true
    return [{ kind: 'finished', outcome }]
  }
}
