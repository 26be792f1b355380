/**
 * Serves etcd's APIs on a restricted worker. The worker itself is not allowed to read or write the user keys in the
 * store, so it sends each request to a Raft member. The member applies its own copy of the setting `etcd`, and checks
 * the token. So an attacker who controls the worker gets no more access than any other process on a machine of the
 * cluster.
 */
import * as Type from 'typebox'
import { describeError, JangadaError } from '../../../base/errors.ts'
import {
  grpcRequestBytesMax,
  grpcStreamRequestBytesMax,
  httpBodyBytesMax,
  responseBytesMax,
} from '../../../base/protocols/etcd-limits.ts'
import { grpcCodes, GrpcError, grpcFrame, GrpcFrameReader } from '../../../base/protocols/grpc.ts'
import { machineId } from '../../../base/ids.ts'
import { cutText } from '../../../base/text/text.ts'
import { bytesSchema, checker, defineStreamingCall, type RequestOf } from '../../wire/calls.ts'
import type { Handler } from '../../wire/handlers.ts'
import { badRequest } from '../errors.ts'
import {
  overloadedError,
  Tunnel,
  type TunnelContext,
  type TunnelOptions,
  uploadSchema,
} from '../tunnel.ts'
import {
  type EtcdApi,
  type EtcdClient,
  type EtcdMode,
  type GrpcCall,
  type HttpRequest,
  type HttpResponse,
  textResponse,
} from './exchange.ts'

/** Responses travel in pieces of this size, so that heartbeats on the same connection do not wait. */
const pieceBytes = 65_536
/**
 * The limit on open forwarded requests per worker. It is below the connection's limit (`maxInFlight` in
 * `wire/call-stream.ts`), to leave capacity for the worker's own calls.
 */
const requestsMax = 1024
/**
 * How many bytes of requests and unread responses a member buffers per worker. Above this limit, requests and responses
 * larger than `pieceBytes` are refused.
 */
const bufferedBytesMax = 2 * responseBytesMax
/** The client's address is cut to this length, so that the worker's own address also fits into an audit log entry. */
const addressLengthMax = 32

const text = Type.String({ maxLength: 16_384 })
const clientSchema = Type.Object({
  mode: text,
  address: text,
  url: text,
  bearer: Type.Optional(text),
})

/** `answerHttp` describes the items. */
const httpCall = defineStreamingCall({
  name: 'etcd.http',
  callers: 'all',
  request: Type.Object({
    ...uploadSchema.properties,
    client: clientSchema,
    method: Type.String({ maxLength: 16 }),
    path: text,
    query: text,
    contentType: text,
    body: Type.Unknown(),
  }),
  item: Type.Unknown(),
})

/** `answerGrpc` describes the items. */
const grpcCall = defineStreamingCall({
  name: 'etcd.grpc',
  callers: 'all',
  request: Type.Object({
    ...uploadSchema.properties,
    client: clientSchema,
    path: text,
    requiresLeader: Type.Boolean(),
    /** The message of a unary call. The messages of a stream are the request's upload. */
    input: Type.Unknown(),
  }),
  item: Type.Unknown(),
})

const uploadCall = defineStreamingCall({
  name: 'etcd.grpc-input',
  callers: 'all',
  request: uploadSchema,
  item: bytesSchema,
})

const checkHead = checker(
  Type.Object({
    status: Type.Integer({ minimum: 200, maximum: 599 }),
    headers: Type.Record(text, text),
  }),
)
const checkStatus = checker(Type.Object({ code: Type.Integer(), message: Type.String() }))

/** The API that a node serves with the current value of the setting `etcd`. */
export interface ServedApi {
  readonly mode: EtcdMode
  readonly api: EtcdApi
  /** Aborts when the setting `etcd` changes. */
  readonly signal: AbortSignal
}

export interface EtcdForwarderOptions extends TunnelOptions {
  /** Returns undefined while the setting `etcd` is `off`. */
  readonly served: () => ServedApi | undefined
  readonly isThisMachineRestrictedWorker: () => boolean
}

/** The context in which a member answers one forwarded request. */
interface ForwardedRequestContext extends Pick<TunnelContext, 'signal' | 'upload'> {
  readonly api: EtcdApi
  /** Throws JGD_UNREACHABLE if the worker and this member have different values of the setting `etcd`. */
  clientOf(sent: Type.Static<typeof clientSchema>): EtcdClient
  /** Sets the number of bytes that are currently buffered for the request. Throws JGD_OVERLOADED. */
  setBufferedBytes(bytes: number): void
}

export class EtcdForwarder {
  readonly #options: EtcdForwarderOptions
  readonly #tunnel: Tunnel
  /** On a worker: the number of forwarded requests that are open. */
  #sentRequests = 0

  constructor(options: EtcdForwarderOptions) {
    this.#options = options
    this.#tunnel = new Tunnel(options, { uploadCall, requestsMax })
  }

  /**
   * Returns an API that forwards requests while this machine is a restricted worker, and otherwise passes them to
   * `own`.
   */
  wrap(own: EtcdApi): EtcdApi {
    const { isThisMachineRestrictedWorker } = this.#options
    return {
      isStream: (path) => own.isStream(path),
      http: (request) =>
        isThisMachineRestrictedWorker() ? this.#sendHttp(request) : own.http(request),
      unary: (call, request) =>
        isThisMachineRestrictedWorker() ? this.#sendUnary(call, request) : own.unary(call, request),
      stream: (call, requests, signal) =>
        isThisMachineRestrictedWorker()
          ? this.#sendGrpc(call, requests, signal)
          : own.stream(call, requests, signal),
    }
  }

  handlers(): readonly Handler[] {
    return [
      this.#tunnel.handler(httpCall, (...args) => this.#respond(answerHttp, ...args)),
      this.#tunnel.handler(grpcCall, (...args) => this.#respond(answerGrpc, ...args)),
      this.#tunnel.uploadHandler(),
    ]
  }

  async #sendHttp({ client, signal, ...request }: HttpRequest): Promise<HttpResponse> {
    const sent = { ...request, client: sentClient(client) }
    const items = this.#withLimit(this.#tunnel.send(httpCall, sent, signal))
    // Once the client has disconnected, the listener does not read the response body, so close the generator here.
    signal.addEventListener('abort', () => void items.return(undefined).catch(() => undefined))
    try {
      const head = checkHead((await items.next()).value)
      return { ...head, body: items as AsyncIterable<string> }
    } catch (error) {
      return textResponse(503, unreachableText(error))
    }
  }

  async #sendUnary(call: GrpcCall, request: Uint8Array): Promise<Uint8Array> {
    const { signal } = new AbortController()
    for await (const response of this.#sendGrpc(call, request, signal)) return response
    throw new GrpcError(grpcCodes.unavailable, 'jangada: the member sent no response')
  }

  async *#sendGrpc(
    call: GrpcCall,
    input: Uint8Array | AsyncIterable<Uint8Array>,
    signal: AbortSignal,
  ): AsyncGenerator<Uint8Array> {
    const reader = new GrpcFrameReader(Infinity)
    const [unary, upload] = input instanceof Uint8Array ? [input] : [undefined, input]
    const body = { ...call, client: sentClient(call.client), input: unary }
    try {
      for await (const item of this.#withLimit(this.#tunnel.send(grpcCall, body, signal, upload))) {
        if (!(item instanceof Uint8Array)) {
          const { code, message } = checkStatus(item)
          throw new GrpcError(code, message)
        }
        yield* reader.read(item)
      }
    } catch (error) {
      if (error instanceof GrpcError) throw error
      throw new GrpcError(grpcCodes.unavailable, unreachableText(error))
    }
  }

  async *#withLimit(response: AsyncGenerator): AsyncGenerator {
    if (this.#sentRequests >= requestsMax) throw overloadedError()
    this.#sentRequests += 1
    try {
      yield* response
    } finally {
      this.#sentRequests -= 1
    }
  }

  async *#respond<Request>(
    respond: (body: Request, answering: ForwardedRequestContext) => AsyncIterable<unknown>,
    body: Request,
    { worker, usage, signal, upload }: TunnelContext,
  ): AsyncGenerator {
    const served = this.#options.served()
    if (served === undefined) throw settingChangedError()
    if (this.#options.isThisMachineRestrictedWorker()) {
      throw new JangadaError('JGD_FORBIDDEN', 'this machine is a worker, and cannot check tokens')
    }
    let bufferedBytes = 0
    const setBufferedBytes = (bytes: number): void => {
      usage.bytes += bytes - bufferedBytes
      bufferedBytes = bytes
      if (bytes > pieceBytes && usage.bytes > bufferedBytesMax) throw overloadedError()
    }
    const clientOf: ForwardedRequestContext['clientOf'] = ({ mode, address, url, bearer }) => {
      // While the setting changes, a remote client on the worker's TLS port must not be treated as a local process.
      if (mode !== served.mode) throw settingChangedError()
      return {
        mode: served.mode,
        machineId: machineId(worker.machineId),
        // The worker could forge its client's address, so the worker's own address is appended.
        address: `${cutText(address, addressLengthMax)} via ${worker.remoteAddress}`,
        url,
        ...(bearer !== undefined && { bearer }),
      }
    }
    const ended = new AbortController()
    const end = (): void => ended.abort('closed')
    for (const each of [signal, served.signal]) each.addEventListener('abort', end)
    try {
      const { api } = served
      yield* respond(body, { api, signal: ended.signal, upload, clientOf, setBufferedBytes })
      if (served.signal.aborted) throw settingChangedError()
    } finally {
      for (const each of [signal, served.signal]) each.removeEventListener('abort', end)
      end()
      setBufferedBytes(0)
    }
  }
}

/** Yields the status and the headers, and then the body in pieces. */
async function* answerHttp(
  sent: RequestOf<typeof httpCall>,
  answering: ForwardedRequestContext,
): AsyncGenerator {
  const { method, path, query, contentType, ...request } = sent
  const body = requireBytes(request.body, httpBodyBytesMax)
  answering.setBufferedBytes(body.length)
  const { api, signal } = answering
  const client = answering.clientOf(request.client)
  const response = await api.http({ method, path, query, contentType, body, client, signal })
  const chunks = typeof response.body === 'string' ? [response.body] : response.body
  if (typeof response.body === 'string')
    answering.setBufferedBytes(body.length + response.body.length)
  yield { status: response.status, headers: response.headers }
  for await (const chunk of chunks) {
    answering.setBufferedBytes(body.length + chunk.length)
    for (let at = 0; at < chunk.length;) {
      // A piece must not end between the halves of a surrogate pair.
      const end = at + pieceBytes + ((chunk.codePointAt(at + pieceBytes - 1) ?? 0) > 0xffff ? 1 : 0)
      yield chunk.slice(at, end)
      at = end
    }
    answering.setBufferedBytes(body.length)
  }
}

/** Yields the frames of the responses in pieces, and then the status if the call fails. */
async function* answerGrpc(
  sent: RequestOf<typeof grpcCall>,
  answering: ForwardedRequestContext,
): AsyncGenerator {
  const { path, requiresLeader, client, input } = sent
  const { api, signal, upload } = answering
  const call = { path, requiresLeader, client: answering.clientOf(client) }
  async function* requests(): AsyncGenerator<Uint8Array> {
    for await (const item of upload?.(signal) ?? [])
      yield requireBytes(item, grpcStreamRequestBytesMax)
  }
  const answerUnary = (request: Uint8Array): Promise<Uint8Array> => {
    answering.setBufferedBytes(request.length)
    return api.unary(call, request)
  }
  try {
    const responses = api.isStream(path)
      ? api.stream(call, requests(), signal)
      : [await answerUnary(requireBytes(input, grpcRequestBytesMax))]
    for await (const response of responses) {
      answering.setBufferedBytes(response.length)
      const frame = grpcFrame(response)
      for (let at = 0; at < frame.length; at += pieceBytes)
        yield frame.subarray(at, at + pieceBytes)
      answering.setBufferedBytes(0)
    }
  } catch (error) {
    if (!(error instanceof GrpcError)) throw error
    yield { code: error.code, message: error.message }
  }
}

const sentClient = ({
  mode,
  address,
  url,
  bearer,
}: EtcdClient): Type.Static<typeof clientSchema> => ({
  mode,
  address,
  url,
  ...(bearer !== undefined && { bearer }),
})

function requireBytes(value: unknown, bytesMax: number): Uint8Array {
  if (value instanceof Uint8Array && value.length <= bytesMax) return value
  throw badRequest(`a forwarded message must be at most ${bytesMax} bytes`)
}

const settingChangedError = (): JangadaError =>
  new JangadaError('JGD_UNREACHABLE', 'the member has another value of the setting etcd')

const unreachableText = (error: unknown): string =>
  `jangada: this worker cannot forward the request to a member: ${describeError(error)}`
