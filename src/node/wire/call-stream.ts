/**
 * RPC in both directions on one stream: a call has one response, and a streaming call has many items. The side that
 * sends the items may be at most `streamingWindow` items ahead of the side that reads
 * them. Pings detect a silent peer, because a machine that lost its power sends no FIN. A stream without requests
 * *rests*: it pings only to stay open, and `wake` checks it before its next use.
 */
import { Packr } from 'msgpackr/pack'
import { assert } from '../../base/assert.ts'
import { describeError, type ErrorBody, isJangadaError, JangadaError } from '../../base/errors.ts'
import { InFlightMap } from '../../base/collections/in-flight-map.ts'
import { type Clock, type Timer, untilTickMs } from '../../ports/clock.ts'
import type { PeerIdentity, Stream } from '../../ports/network/streams.ts'
import { type Call, type Calls, type Sent, type StreamingCall, streamingWindow } from './calls.ts'
import { encodeFrame, FrameReader } from './frames.ts'
import type { Handlers } from './handlers.ts'
import type { HandshakeResult } from './handshake.ts'
import { frameKind } from './kinds.ts'

/** The maximum number of requests in flight on one stream. Further requests are refused with JGD_OVERLOADED. */
export const maxInFlight = 4096
/** While more than this many bytes wait to be sent, no further items of streaming calls are sent. */
const bufferedItemBytesMax = 1_048_576
/** While more than this many bytes wait to be sent to a peer, responses above `shortResponseBytes` fail. */
const unreadBytesMax = 67_108_864
const shortResponseBytes = 65_536
/** How often each side checks for silence. A member has accepted thousands of streams, and no failover waits for them. */
const checkEveryMs = { opened: 250, accepted: 3000 }
/** No ping is sent if both sides have sent something within this time. So the heartbeats of an agent replace its pings. */
const quietMs = 300
/** A resting stream sends a ping after this time, which is below the peer's `idleTimeoutMs`. */
const restMs = 11_000
/**
 * `closeAfterResponses` closes the stream after this time. That is enough, because a committed write is answered within
 * a round trip.
 */
const lastResponsesMs = 2000

export interface CallStreamOptions {
  readonly handlers: Handlers
  readonly clock: Clock
  /** The stream is closed when the peer has sent nothing for this long. */
  readonly idleTimeoutMs: number
  /** Only the side that has opened the stream sends pings. That is the default. */
  readonly side?: 'opened' | 'accepted'
  /** The stream is closed when it has had no request for this long. By default it stays open, and never rests. */
  readonly unusedMsMax?: number
  /** Multiplies `idleTimeoutMs` and the time between pings. */
  readonly timeScale?: (() => number) | undefined
  readonly onClose?: (cause: Error | undefined) => void
}

interface OutgoingCall {
  readonly kind: 'call'
  readonly resolve: (body: unknown) => void
  readonly reject: (error: Error) => void
  readonly timer: Timer
}

interface OutgoingStreamingCall {
  readonly kind: 'streaming-call'
  /** Invariant: at most `window` items. */
  readonly items: unknown[]
  readonly window: number
  wake: (() => void) | undefined
  ended: Error | 'ended' | undefined
}

interface IncomingStreamingCall {
  readonly method: string
  readonly abort: AbortController
  /** Items that may still be sent. Invariant: 0 <= credit <= streamingWindow. */
  credit: number
  wake: (() => void) | undefined
}

/**
 * `useToJSON` is off, because users choose some keys, such as label names, so an object may have a key `toJSON`.
 * `structuredClone` is off, because with references to earlier values a short frame could stand for a huge message.
 */
const packr = new Packr({ useRecords: false, useToJSON: false, structuredClone: false })

const pingFrame = encodeFrame(frameKind.ping, new Uint8Array(0))

export class CallStream implements Calls {
  readonly #stream: Stream
  readonly #options: CallStreamOptions
  readonly #clock: Clock
  readonly #side: 'opened' | 'accepted'
  readonly #reader = new FrameReader()
  readonly #outgoing = new InFlightMap<number, OutgoingCall | OutgoingStreamingCall>()
  readonly #incoming = new Map<number, IncomingStreamingCall | 'call'>()
  #nextId = 1
  #receivedAtMs: number
  /** For how long this process has stalled or this stream has rested since `#receivedAtMs`. */
  #stalledMs = 0
  #sentAtMs: number
  /** Whether the peer has sent something after this side's last frame. */
  #isAnswered = true
  #waking: PromiseWithResolvers<void> | undefined
  readonly #timeScale: () => number
  #checkTimer: Timer | undefined
  #closed = false
  /** When this side last began a call, or saw a request in flight. */
  #usedAtMs: number
  #unusedMsMax: number
  /** Set by `closeAfterResponses`. From then on, nothing that the peer sends is read. */
  #lastResponsesTimer: Timer | undefined

  /** Takes over the stream of the handshake: reads its frames, and watches it for silence. */
  static start(handshake: HandshakeResult, options: CallStreamOptions): CallStream {
    const calls = new CallStream(handshake.stream, options)
    calls.#start(handshake)
    return calls
  }

  private constructor(stream: Stream, options: CallStreamOptions) {
    const { clock, side = 'opened', unusedMsMax = Infinity } = options
    this.#options = options
    this.#side = side
    this.#timeScale = options.timeScale ?? (() => 1)
    this.#unusedMsMax = unusedMsMax
    this.#clock = clock
    this.#receivedAtMs = clock.monotonicMs()
    this.#sentAtMs = this.#receivedAtMs
    this.#usedAtMs = this.#receivedAtMs
    this.#stream = stream
  }

  #start(handshake: HandshakeResult): void {
    this.#scheduleCheck()
    handshake.attach({
      onData: (bytes) => this.#receive(bytes),
      onDrain: () => {
        for (const call of this.#incoming.values()) if (call !== 'call') call.wake?.()
      },
      onClose: (cause) => this.#streamClosed(cause),
    })
  }

  get peer(): PeerIdentity {
    return this.#stream.peer
  }

  get closed(): boolean {
    return this.#closed
  }

  /** Whether the stream is open, and the peer has not missed a ping. */
  get isResponsive(): boolean {
    return !this.#closed && this.#clock.monotonicMs() - this.#receivedAtMs < 2 * quietMs
  }

  /** See `Stream.endedByPeer`. */
  get endedByPeer(): boolean {
    return this.#stream.endedByPeer
  }

  /** Resolves when the peer is known to have been there within `idleTimeoutMs`, or the stream has closed. */
  wake(): Promise<void> | undefined {
    const silentMs = this.#clock.monotonicMs() - this.#receivedAtMs
    if (this.#closed || silentMs <= this.#options.idleTimeoutMs * this.#timeScale())
      return undefined
    if (this.#isAnswered) this.#write(pingFrame)
    this.#waking ??= Promise.withResolvers()
    return this.#waking.promise
  }

  /**
   * Rejects with the `JangadaError` of the other side, with JGD_OUTCOME_UNKNOWN when no response came in
   * `timeoutMs` or the stream broke, or with JGD_UNREACHABLE when the stream was closed before the call. Rejects with
   * JGD_BAD_REQUEST if the response does not match its schema.
   */
  call<Request, Response>(
    call: Call<Request, Response>,
    request: Sent<Request>,
    timeoutMs = call.timeoutMs,
  ): Promise<Response> {
    return this.#sendCall(call.name, request, timeoutMs).then(call.checkResponse)
  }

  #sendCall(method: string, body: unknown, timeoutMs: number): Promise<unknown> {
    if (this.#closed) return Promise.reject(unreachableError())
    if (this.#outgoing.size >= maxInFlight) return Promise.reject(overloadedError())
    const id = this.#nextId
    this.#nextId += 1
    return new Promise((resolve, reject) => {
      const timer = this.#clock.after(timeoutMs, () => {
        this.#outgoing.delete(id)
        reject(
          new JangadaError(
            'JGD_OUTCOME_UNKNOWN',
            `no response to ${method} within ${timeoutMs} ms`,
          ),
        )
      })
      this.#outgoing.set(id, { kind: 'call', resolve, reject, timer })
      this.#send(frameKind.request, [id, method, body, 0])
      this.#usedAtMs = this.#sentAtMs
    })
  }

  /**
   * Ends without an error when `signal` aborts, or when the other side has sent all items. Fails with the same
   * errors as `call`, but has no time limit.
   */
  async *streamingCall<Request, Item>(
    { name, window, checkItem }: StreamingCall<Request, Item>,
    request: Sent<Request>,
    signal: AbortSignal,
  ): AsyncGenerator<Item> {
    if (this.#closed) throw unreachableError()
    if (this.#outgoing.size >= maxInFlight) throw overloadedError()
    const id = this.#nextId
    this.#nextId += 1
    const streamingCall: OutgoingStreamingCall = {
      kind: 'streaming-call',
      items: [],
      window,
      wake: undefined,
      ended: undefined,
    }
    this.#outgoing.set(id, streamingCall)
    const stop = (): void => {
      streamingCall.ended ??= 'ended'
      streamingCall.wake?.()
    }
    signal.addEventListener('abort', stop, { once: true })
    try {
      this.#send(frameKind.request, [id, name, request, 1, window])
      while (!signal.aborted) {
        if (streamingCall.items.length > 0) {
          const items = streamingCall.items.splice(0)
          this.#send(frameKind.credit, [id, items.length])
          for (const item of items) yield checkItem(item)
        } else if (streamingCall.ended === 'ended') return
        else if (streamingCall.ended !== undefined) throw streamingCall.ended
        else {
          await new Promise<void>((resolve) => {
            streamingCall.wake = resolve
          })
        }
      }
    } finally {
      signal.removeEventListener('abort', stop)
      if (this.#outgoing.delete(id)) this.#send(frameKind.cancel, [id])
    }
  }

  close(): void {
    this.#stream.close()
  }

  /** Closes the stream at the first check at which neither side has a request in flight. */
  closeWhenIdle(): void {
    this.#unusedMsMax = 0
  }

  /**
   * Ignores the peer from now on, but answers the calls that it has made, and closes the stream after
   * `lastResponsesMs`. A streaming call may finish if its method is in `finishedMethods`. The other streaming calls get
   * no more items. Returns the underlying stream. Idempotent.
   */
  closeAfterResponses(finishedMethods: readonly string[]): Stream {
    this.#lastResponsesTimer ??= this.#clock.after(lastResponsesMs, () => this.close())
    for (const call of this.#incoming.values()) {
      if (call !== 'call' && !finishedMethods.includes(call.method)) call.credit = 0
    }
    return this.#stream
  }

  #receive(bytes: Uint8Array): void {
    const nowMs = this.#clock.monotonicMs()
    const isIgnored = this.#lastResponsesTimer !== undefined
    const frames = isIgnored ? [] : this.#reader.push(bytes)
    // Any bytes count as a ping, because the peer's pings may be queued behind them. A lone request gets its response.
    const isLoneRequest = frames?.length === 1 && frames[0]?.kind === frameKind.request
    if (this.#side === 'accepted' && nowMs - this.#sentAtMs >= quietMs && !isLoneRequest)
      this.#write(pingFrame)
    if (isIgnored) return
    this.#receivedAtMs = nowMs
    this.#stalledMs = 0
    this.#isAnswered = true
    this.#waking?.resolve()
    this.#waking = undefined
    if (frames === undefined) {
      this.#stream.close()
      return
    }
    for (const frame of frames) {
      if (this.#closed) return
      if (!this.#handleFrame(frame.kind, frame.payload)) {
        this.#stream.close()
        return
      }
    }
  }

  /** Returns false when the frame is invalid. */
  #handleFrame(kind: number, payload: Uint8Array): boolean {
    if (kind === frameKind.ping) return true
    let value: unknown
    try {
      value = packr.unpack(payload)
    } catch {
      return false
    }
    if (!Array.isArray(value) || !Number.isSafeInteger(value[0])) return false
    const fields = value as [number, ...unknown[]]
    switch (kind) {
      case frameKind.request:
        return this.#request(fields)
      case frameKind.response:
      case frameKind.failure:
        this.#settle(fields[0], kind === frameKind.response, fields[1])
        return true
      case frameKind.item:
      case frameKind.end:
        return this.#receiveItem(kind, fields)
      case frameKind.cancel:
      case frameKind.credit:
        return this.#receiveControl(kind, fields)
      default:
        return false
    }
  }

  #settle(id: number, ok: boolean, body: unknown): void {
    const call = this.#outgoing.get(id)
    if (call === undefined) return
    this.#outgoing.delete(id)
    const error = ok ? undefined : readError(body)
    if (call.kind === 'call') {
      call.timer.cancel()
      if (error === undefined) call.resolve(body)
      else call.reject(error)
    } else {
      call.ended = error ?? 'ended'
      call.wake?.()
    }
  }

  #receiveItem(kind: number, fields: readonly unknown[]): boolean {
    const streamingCall = this.#outgoing.get(fields[0] as number)
    if (streamingCall === undefined) return true
    if (streamingCall.kind !== 'streaming-call') return false
    if (kind === frameKind.item) {
      if (streamingCall.items.length >= streamingCall.window) return false
      streamingCall.items.push(fields[1])
    } else streamingCall.ended = 'ended'
    streamingCall.wake?.()
    return true
  }

  #receiveControl(kind: number, fields: readonly unknown[]): boolean {
    const streamingCall = this.#incoming.get(fields[0] as number)
    if (streamingCall === undefined || streamingCall === 'call') return true
    if (kind === frameKind.cancel) streamingCall.abort.abort()
    else {
      const addedCredit = fields[1]
      if (!Number.isSafeInteger(addedCredit)) return false
      streamingCall.credit = Math.min(
        streamingWindow,
        streamingCall.credit + (addedCredit as number),
      )
    }
    streamingCall.wake?.()
    return true
  }

  #request(fields: readonly unknown[]): boolean {
    // Only a streaming call has a `window`.
    const [id, method, body, isStreaming, window = streamingWindow] = fields
    if (typeof id !== 'number' || typeof method !== 'string') return false
    if (this.#incoming.has(id) || !Number.isSafeInteger(window) || Number(window) < 1) return false
    if (this.#incoming.size >= maxInFlight) {
      this.#fail(id, overloadedError())
      return true
    }
    if (isStreaming === 1) void this.#serveStreamingCall(id, method, body, Number(window))
    else void this.#serveCall(id, method, body)
    return true
  }

  async #serveCall(id: number, method: string, body: unknown): Promise<void> {
    this.#incoming.set(id, 'call')
    try {
      const context = { peer: this.peer, callsToPeer: this }
      this.#respond(id, method, await this.#options.handlers.answer(method, body, context))
    } catch (error) {
      this.#fail(id, error)
    } finally {
      this.#incoming.delete(id)
    }
  }

  /** The request has already been executed, so a response that cannot be sent must not look like a refusal. */
  #respond(id: number, method: string, body: unknown): void {
    if (this.#closed) return
    try {
      const frame = encodeFrame(frameKind.response, packr.pack([id, body]))
      if (frame.length > shortResponseBytes && this.#stream.bufferedBytes > unreadBytesMax) {
        throw new JangadaError('JGD_OVERLOADED', 'the peer has not read the earlier responses')
      }
      this.#write(frame)
    } catch (cause) {
      const why = `${method} was executed, but its response cannot be sent`
      throw new JangadaError('JGD_OUTCOME_UNKNOWN', why, { cause })
    }
  }

  async #serveStreamingCall(
    id: number,
    method: string,
    body: unknown,
    window: number,
  ): Promise<void> {
    const streamingCall: IncomingStreamingCall = {
      method,
      abort: new AbortController(),
      credit: Math.min(streamingWindow, window),
      wake: undefined,
    }
    this.#incoming.set(id, streamingCall)
    try {
      const context = { peer: this.peer, callsToPeer: this }
      const { signal } = streamingCall.abort
      for await (const item of this.#options.handlers.answerStreaming(
        method,
        body,
        context,
        signal,
      )) {
        while (this.#mustWait(streamingCall) && !signal.aborted) {
          await new Promise<void>((resolve) => {
            streamingCall.wake = resolve
          })
        }
        if (signal.aborted) break
        assert(streamingCall.credit > 0, 'a streaming call sends no more than its credit')
        streamingCall.credit -= 1
        this.#send(frameKind.item, [id, item])
      }
      this.#send(frameKind.end, [id])
    } catch (error) {
      if (!streamingCall.abort.signal.aborted) this.#fail(id, error)
    } finally {
      this.#incoming.delete(id)
    }
  }

  /**
   * Credit applies per call. Without the byte limit, a peer could fill the memory by opening many calls and not reading
   * their items.
   */
  #mustWait({ credit }: IncomingStreamingCall): boolean {
    return credit === 0 || this.#stream.bufferedBytes > bufferedItemBytesMax
  }

  #fail(id: number, error: unknown): void {
    this.#send(frameKind.failure, [id, toBody(error)])
  }

  #send(kind: number, value: unknown): void {
    if (!this.#closed) this.#write(encodeFrame(kind, packr.pack(value)))
  }

  #write(frame: Uint8Array): void {
    this.#sentAtMs = this.#clock.monotonicMs()
    this.#isAnswered = false
    this.#stream.write(frame)
  }

  #scheduleCheck(): void {
    const scale = this.#timeScale()
    const delayMs = untilTickMs(this.#clock, Math.round(checkEveryMs[this.#side] * scale))
    const dueMs = this.#clock.monotonicMs() + delayMs
    this.#checkTimer = this.#clock.after(delayMs, () => {
      if (this.#closed) return
      const isIdle = this.#outgoing.size === 0 && this.#incoming.size === 0
      const nowMs = this.#clock.monotonicMs()
      const silentMs = nowMs - this.#receivedAtMs
      // If this timer is late, the process has stalled and could not read what the peer sent meanwhile.
      this.#stalledMs += nowMs - dueMs
      const isResting =
        isIdle && silentMs >= quietMs * scale && this.#isAnswered && this.#unusedMsMax < Infinity
      if (isResting) this.#stalledMs = silentMs
      if (!isIdle) this.#usedAtMs = nowMs
      const isUnused = isIdle && nowMs - this.#usedAtMs >= this.#unusedMsMax
      if (silentMs - this.#stalledMs > this.#options.idleTimeoutMs * scale || isUnused) {
        this.#stream.close()
        return
      }
      // This side also sends pings while it receives a long response, or the peer would close the stream as silent.
      const isQuiet =
        Math.max(silentMs, nowMs - this.#sentAtMs) >= (isResting ? restMs : quietMs * scale)
      if (isQuiet && this.#side === 'opened') this.#write(pingFrame)
      this.#scheduleCheck()
    })
  }

  #streamClosed(cause: Error | undefined): void {
    if (this.#closed) return
    this.#closed = true
    this.#waking?.resolve()
    this.#checkTimer?.cancel()
    this.#lastResponsesTimer?.cancel()
    for (const call of this.#outgoing.values()) {
      const error = new JangadaError('JGD_OUTCOME_UNKNOWN', 'the connection broke', { cause })
      if (call.kind === 'call') {
        call.timer.cancel()
        call.reject(error)
      } else {
        call.ended = error
        call.wake?.()
      }
    }
    this.#outgoing.clear()
    for (const streamingCall of this.#incoming.values()) {
      if (streamingCall === 'call') continue
      streamingCall.abort.abort()
      streamingCall.wake?.()
    }
    this.#options.onClose?.(cause)
  }
}

const unreachableError = (): JangadaError =>
  new JangadaError('JGD_UNREACHABLE', 'the connection is closed')
const overloadedError = (): JangadaError =>
  new JangadaError('JGD_OVERLOADED', `more than ${maxInFlight} requests are in flight`)

/**
 * An error without a code is a bug in this program. The peer gets JGD_INTERNAL and at most 500 characters of
 * its description.
 */
function toBody(error: unknown): ErrorBody {
  if (isJangadaError(error)) return error.toBody()
  return { code: 'JGD_INTERNAL', message: describeError(error).slice(0, 500) }
}

function readError(body: unknown): JangadaError {
  if (typeof body === 'object' && body !== null && 'code' in body && 'message' in body) {
    const { code, message } = body
    if (typeof code === 'string' && typeof message === 'string') {
      return JangadaError.fromBody(body as ErrorBody)
    }
  }
  return new JangadaError('JGD_INTERNAL', 'the peer failed without giving a reason')
}
