/**
 * Limits the memory that unread responses take on one listener. Long responses are passed to the
 * socket in slices, as fast as the client reads them: this shows whether a client makes progress, and TLS
 * encrypts only what is about to be sent.
 */
import type { ServerResponse } from 'node:http'
import { Readable } from 'node:stream'
import type { FastifyReply, FastifyRequest } from 'fastify'
import { utf8 } from '../../base/encoding/bytes.ts'
import { JangadaError } from '../../base/errors.ts'
import type { Caller } from '../../node/api/route.ts'
import type { OnLimit } from '../limits/client-limits.ts'
import { plainAddress } from '../limits/limited-server.ts'
import { SharedBandwidth } from '../limits/shared-bandwidth.ts'

export interface ResponseLimits {
  /** A client that accepts no part of its response for this long is disconnected. */
  readonly stalledMs: number
  /** Like `stalledMs`, for endless streams such as a unit's output, which a user may read in a pager. */
  readonly stalledStreamMs: number
  /** The limit for the unread responses of all clients together. */
  readonly unreadBytesMax: number
  /** The limit for the unread responses of one remote address. */
  readonly unreadBytesPerAddress: number
  /**
   * When there is no capacity for another response, clients that have read nothing for this long are disconnected.
   */
  readonly slowAfterMs: number
  /** The interval at which the limits are checked while there are unread responses. */
  readonly checkEveryMs: number
  /**
   * The bandwidth that all unauthenticated clients share for long responses. Boot files are exempt.
   */
  readonly anonymousBytesPerSecond: number
}

/** A response or stream chunk that is longer than this is passed to the socket in slices of this size. */
const sliceBytes = 65_536
/** The slice size for file downloads. It is larger, because each slice costs a system call and wakes the client. */
const fileSliceBytes = 262_144

interface PendingResponse {
  readonly raw: ServerResponse
  readonly address: string
  readonly stalledMs: number
  /**
   * When a part was last passed to the socket. Each new part resets this time, so a watch that has long been idle
   * does not count as slow when its next value is sent.
   */
  progressMs: number
  /** The part of the response that is in memory for this client alone, and not in its socket yet. */
  bufferedBytes: number
  readonly isFile: boolean
}

interface TrackOptions {
  readonly stream?: Readable
  readonly bufferedBytes?: number
  readonly stalledMs?: number
  readonly isFile?: boolean
}

export class HttpResponses {
  readonly #limits: ResponseLimits
  readonly #onLimit: OnLimit
  readonly #anonymousBandwidth: SharedBandwidth
  readonly #responses = new Set<PendingResponse>()
  #timer: NodeJS.Timeout | undefined

  constructor(limits: ResponseLimits, onLimit: OnLimit) {
    this.#limits = limits
    this.#onLimit = onLimit
    this.#anonymousBandwidth = new SharedBandwidth(limits.anonymousBytesPerSecond / sliceBytes)
  }

  /**
   * A hook for fastify's `onSend`. It must be the last one, because it may replace the payload by a stream.
   */
  readonly onSend = (
    request: FastifyRequest,
    reply: FastifyReply,
    payload: unknown,
    done: (error: Error | null, payload?: unknown) => void,
  ): void => {
    const { raw } = reply
    if (request.method === 'HEAD' || raw.closed) return done(null, payload)
    const address = plainAddress(request.raw.socket.remoteAddress)
    const { stalledMs, stalledStreamMs } = this.#limits
    if (!(payload instanceof Readable) && !isLong(payload)) {
      this.#track(raw, address)
      return done(null, payload)
    }
    const bufferedBytes = bufferedBytesOf(request, payload)
    // Only GET requests are refused. The response to a write is always sent, because the write has already happened.
    if (
      bufferedBytes > 0 &&
      request.method === 'GET' &&
      !this.#hasCapacity(address, bufferedBytes)
    ) {
      this.#onLimit('unread-bytes', address)
      if (payload instanceof Readable) payload.destroy()
      return done(overloadedError(address))
    }
    if (payload instanceof Readable) {
      // Routes declare `bufferedBytes` only for a stream that has an end (`ApiReply.stream`).
      const hasEnd = request.bufferedBytes !== undefined
      const options = {
        stream: payload,
        bufferedBytes,
        stalledMs: hasEnd ? stalledMs : stalledStreamMs,
        isFile: isFileRequest(request),
      }
      this.#track(raw, address, options)
      return done(null, payload)
    }
    reply.header('content-length', Buffer.byteLength(payload))
    const slices = slicesOf(payload)
    const { caller }: { readonly caller?: Caller } = request
    const isAnonymous = caller?.kind === 'anonymous'
    const paced = isAnonymous ? sendInTurns(slices, this.#anonymousBandwidth, raw) : slices
    const stream = Readable.from(paced, { objectMode: true, highWaterMark: 1 })
    this.#track(raw, address, { stream, bufferedBytes })
    return done(null, stream)
  }

  #track(
    raw: ServerResponse,
    address: string,
    {
      stream,
      bufferedBytes = 0,
      stalledMs = this.#limits.stalledMs,
      isFile = false,
    }: TrackOptions = {},
  ): void {
    const progressMs = performance.now()
    const response: PendingResponse = { raw, address, stalledMs, progressMs, bufferedBytes, isFile }
    stream?.on('data', ({ length }: { readonly length: number }) => {
      response.progressMs = performance.now()
      response.bufferedBytes = Math.max(0, response.bufferedBytes - length)
    })
    this.#responses.add(response)
    raw.once('close', () => this.#responses.delete(response))
    this.#timer ??= setTimeout(() => this.#check(), this.#limits.checkEveryMs).unref()
  }

  #check(): void {
    this.#timer = this.#responses.size > 0 ? this.#timer?.refresh() : undefined
    const nowMs = performance.now()
    for (const response of this.#responses) {
      const isStalled = nowMs - response.progressMs >= response.stalledMs
      if (isStalled && unreadBytes(response) > 0) this.#disconnect(response, 'no-progress')
    }
    this.#freeCapacity([...this.#responses], 0, this.#limits.unreadBytesMax)
  }

  #hasCapacity(address: string, bytes: number): boolean {
    const { unreadBytesMax, unreadBytesPerAddress } = this.#limits
    const sameAddress = [...this.#responses].filter((response) => response.address === address)
    return (
      this.#freeCapacity(sameAddress, bytes, unreadBytesPerAddress) &&
      this.#freeCapacity([...this.#responses], bytes, unreadBytesMax)
    )
  }

  /**
   * Disconnects slow clients, those with the longest responses first, until `bytes` more fit. Returns whether
   * they fit. If nothing else is unread, a single response is allowed to exceed the limit.
   */
  #freeCapacity(responses: readonly PendingResponse[], bytes: number, bytesMax: number): boolean {
    let unread = responses.reduce((sum, response) => sum + unreadBytes(response), 0)
    const hasCapacity = (): boolean => unread === 0 || unread + bytes <= bytesMax
    if (hasCapacity()) return true
    const slowSinceMs = performance.now() - this.#limits.slowAfterMs
    const slowResponses = responses
      .filter((response) => response.progressMs <= slowSinceMs && unreadBytes(response) > 0)
      .toSorted((a, b) => unreadBytes(b) - unreadBytes(a))
    for (const response of slowResponses) {
      unread -= unreadBytes(response)
      this.#disconnect(response, 'unread-bytes')
      if (hasCapacity()) return true
    }
    return false
  }

  #disconnect(response: PendingResponse, limit: Parameters<OnLimit>[0]): void {
    this.#responses.delete(response)
    response.raw.destroy()
    this.#onLimit(limit, response.address)
  }
}

const isFileRequest = ({ routeOptions }: FastifyRequest): boolean =>
  routeOptions.config.sendsFiles === true

/**
 * The unread bytes that count towards the limits. A file download counts as at most `sliceBytes`, although its slices
 * are four times as large. Otherwise 64 booting machines would leave no capacity for other responses. As a result,
 * downloads can hold four times the limit, unless they share their chunks (`node/blobs/shared-chunks.ts`).
 */
function unreadBytes({ raw, bufferedBytes, isFile }: PendingResponse): number {
  const queuedBytes = raw.socket?.writableLength ?? 0
  return bufferedBytes + (isFile ? Math.min(queuedBytes, sliceBytes) : queuedBytes)
}

/**
 * The bytes in memory for this response alone: its text, or what the handler declared for a stream. A `Uint8Array` is
 * not counted, because many responses may share it.
 */
const bufferedBytesOf = (
  request: FastifyRequest,
  payload: Readable | string | Uint8Array,
): number => (typeof payload === 'string' ? payload.length : (request.bufferedBytes ?? 0))

const isLong = (payload: unknown): payload is string | Uint8Array =>
  (typeof payload === 'string' || payload instanceof Uint8Array) && payload.length > sliceBytes

/** A text is encoded slice by slice, so that it is not in memory twice. */
function* slicesOf(payload: string | Uint8Array, bytes = sliceBytes): Generator<Uint8Array> {
  for (let at = 0; at < payload.length;) {
    let end = at + bytes
    if (typeof payload === 'string') {
      if (isHighSurrogate(payload.charCodeAt(end - 1))) end -= 1
      yield utf8(payload.slice(at, end))
    } else yield payload.subarray(at, end)
    at = end
  }
}

/**
 * Yields the first slice immediately, and each later one as soon as `bandwidth` allows it. If the first slice
 * waited too, a client could send request after request on the same connection, and all of them would wait
 * here: Node stops reading requests from a connection only while response data is queued on that connection.
 */
async function* sendInTurns(
  slices: Iterable<Uint8Array>,
  bandwidth: SharedBandwidth,
  response: ServerResponse,
): AsyncGenerator<Uint8Array> {
  let isFirst = true
  for (const slice of slices) {
    if (!isFirst) await bandwidth.takeTurn(() => response.closed)
    isFirst = false
    if (response.closed) return
    yield slice
  }
}

/** Whether `unit` is the first half of a UTF-16 surrogate pair. Both halves must be encoded together. */
const isHighSurrogate = (unit: number): boolean => unit >= 0xd800 && unit <= 0xdbff

/**
 * Divides `chunks` into slices for the response to `request`. Calling `return` on the result also ends `chunks`,
 * even during a read.
 */
export function toSlices(
  chunks: AsyncIterable<Uint8Array | string>,
  request: FastifyRequest,
): AsyncIterableIterator<Uint8Array | string> {
  const bytes = isFileRequest(request) ? fileSliceBytes : sliceBytes
  const source = chunks[Symbol.asyncIterator]()
  let slices: Iterator<Uint8Array> | undefined
  return {
    next: async () => {
      const slice = slices?.next()
      if (slice !== undefined && slice.done !== true) return slice
      slices = undefined
      const chunk = await source.next()
      if (chunk.done === true || !isLong(chunk.value)) return chunk
      slices = slicesOf(chunk.value, bytes)
      return slices.next()
    },
    return: async () => {
      await source.return?.()
      return { done: true, value: undefined }
    },
    [Symbol.asyncIterator]() {
      return this
    },
  }
}

const overloadedError = (address: string): JangadaError =>
  new JangadaError(
    'JGD_OVERLOADED',
    `clients have not read their earlier responses, at ${address} or elsewhere`,
    {
      hint: 'read them first or try again in a moment, or request less: many lists have a "limit"',
    },
  )
