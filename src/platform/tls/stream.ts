/** Implements `ports/Stream` with one authenticated TLS connection. */
import type { TLSSocket } from 'node:tls'
import { assert } from '../../base/assert.ts'
import { plainBytes } from '../../base/encoding/bytes.ts'
import {
  type PeerIdentity,
  type Stream,
  StreamError,
  type StreamHandlers,
} from '../../ports/network/streams.ts'
import { atEndOfLoopTurn } from '../runtime/loop-turn.ts'

/**
 * How long a stream may keep sending buffered bytes after `close`. The limit is needed because a dead peer never reads
 * them, and a node must exit within one second.
 */
const closeLingerMs = 500
/**
 * TCP keepalive only keeps firewalls and NAT routers from dropping the connection. It is not needed to detect a dead
 * peer, which heartbeats do much sooner.
 */
const keepAliveMs = 15_000
/** A stream is closed if the peer has accepted no data for this long. */
const stalledMs = 60_000
/** A buffer that is longer than this is reported to `onLongBuffer`. */
const longBufferBytes = 4_194_304
/** Errors that mean that the peer's system no longer has this connection. */
const resetCodes = new Set(['ECONNRESET', 'EPIPE'])

export interface TlsStreamEvents {
  /** Called just before `StreamHandlers.onClose`. */
  onSocketClosed(): void
  /** The peer has accepted nothing for `stalledMs`. The stream is closed. */
  onStalled(): void
  /** Many bytes are waiting for the peer. */
  onLongBuffer(): void
}

/**
 * Collects all writes of one turn of the event loop and sends them together at its end. A separate TLS
 * record, system call and packet for each small message would cost more than all other work on that message.
 *
 * Invariant: `onClose` is called exactly once, and no handler is called after it. Nothing is read before the
 * handlers are set, nor after `close`. The first handler is called one turn of the loop after the handlers
 * are set, so that a caller that awaits `connect` has the stream by then.
 */
export class TlsStream implements Stream {
  readonly peer: PeerIdentity
  /** The connection's local address. It stays available after the connection has ended. */
  readonly localAddress: string
  readonly #socket: TLSSocket
  readonly #events: TlsStreamEvents
  #handlers: StreamHandlers | undefined
  #cause: Error | undefined
  #isClosing = false
  #mustReportDrain = false
  /** The writes of this turn, in order. Invariant: `#pendingBytes` is the sum of their lengths. */
  #pendingWrites: Uint8Array[] = []
  #pendingBytes = 0
  #hasStartedReading = false
  #isSocketClosed = false
  #endedByPeer = false
  /** When the peer last accepted a whole write. */
  #acceptedMs = performance.now()

  constructor(socket: TLSSocket, peer: PeerIdentity, events: TlsStreamEvents) {
    this.peer = peer
    this.localAddress = socket.localAddress ?? ''
    this.#socket = socket
    this.#events = events
    socket.setNoDelay(true)
    socket.setKeepAlive(true, keepAliveMs)
    socket.on('error', (error) => {
      this.#cause ??= error
      if ('code' in error && resetCodes.has(String(error.code))) this.#handlePeerEnd()
    })
    socket.on('end', () => this.#handlePeerEnd())
    socket.once('close', () => {
      this.#isSocketClosed = true
      this.#events.onSocketClosed()
      if (this.#hasStartedReading) this.#handlers?.onClose(this.#cause)
    })
  }

  get handlers(): StreamHandlers {
    assert(this.#handlers !== undefined, 'the handlers are set')
    return this.#handlers
  }

  set handlers(handlers: StreamHandlers) {
    const isFirst = this.#handlers === undefined
    this.#handlers = handlers
    if (isFirst) setImmediate(() => this.#startReading())
  }

  #startReading(): void {
    this.#hasStartedReading = true
    if (this.#isSocketClosed) {
      this.#handlers?.onClose(this.#cause)
      return
    }
    this.#socket.on('data', (bytes: Uint8Array) => {
      if (!this.#isClosing) this.#handlers?.onData(plainBytes(bytes))
    })
    this.#socket.resume()
  }

  get hasHandlers(): boolean {
    return this.#handlers !== undefined
  }

  get endedByPeer(): boolean {
    return this.#endedByPeer
  }

  #handlePeerEnd(): void {
    if (!this.#isClosing) this.#endedByPeer = true
  }

  get bufferedBytes(): number {
    return this.#pendingBytes + this.#socket.writableLength
  }

  /**
   * Silently drops `bytes` if `close` was called or the connection is gone. The caller learns of the end through
   * `onClose`.
   */
  write(bytes: Uint8Array): void {
    if (this.#isClosing || this.#socket.destroyed) return
    // Every stream is written to several times a second, so the stall check needs no timer.
    if (this.blockedMs > stalledMs) {
      this.#events.onStalled()
      this.fail(new StreamError('timeout', `the peer has read nothing for ${stalledMs / 1000} s`))
      return
    }
    if (this.#pendingWrites.push(bytes) === 1) atEndOfLoopTurn(this.#flush)
    this.#pendingBytes += bytes.length
    this.#mustReportDrain = true
  }

  readonly #flush = (): void => {
    const [first] = this.#pendingWrites
    if (first === undefined) return
    const bytes =
      this.#pendingWrites.length === 1
        ? first
        : Buffer.concat(this.#pendingWrites, this.#pendingBytes)
    this.#pendingWrites = []
    this.#pendingBytes = 0
    if (this.#socket.destroyed) return
    if (this.#socket.writableLength === 0) this.#acceptedMs = performance.now()
    this.#socket.write(bytes, this.#afterWrite)
    if (this.#socket.writableLength <= longBufferBytes) return
    this.#events.onLongBuffer()
  }

  /** The time since the peer last accepted data, while data is waiting for it; otherwise 0. */
  get blockedMs(): number {
    return this.#socket.writableLength === 0 ? 0 : performance.now() - this.#acceptedMs
  }

  close(): void {
    if (this.#isClosing) return
    this.#isClosing = true
    this.#flush()
    this.#socket.destroySoon()
    setTimeout(() => this.#socket.destroy(), closeLingerMs).unref()
  }

  /** Ends the connection immediately and drops unsent bytes. `onClose` receives `cause`. */
  fail(cause: Error): void {
    this.#isClosing = true
    this.#cause ??= cause
    this.#socket.destroy()
  }

  readonly #afterWrite = (): void => {
    this.#acceptedMs = performance.now()
    if (!this.#mustReportDrain || this.#isClosing || this.#socket.destroyed) return
    if (this.bufferedBytes > 0) return
    this.#mustReportDrain = false
    this.#handlers?.onDrain()
  }
}
