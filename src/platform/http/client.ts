/** Implements `ports/HttpClient` with node:http, over the unix socket or over TLS with a pinned CA. */
import { type ClientRequest as RawRequest, type IncomingMessage, request as send } from 'node:http'
import { connect as connectSocket, type Socket } from 'node:net'
import { pipeline, Readable } from 'node:stream'
import type { TLSSocket } from 'node:tls'
import { describeError, isJangadaError, JangadaError } from '../../base/errors.ts'
import { splitAddress } from '../../base/network/failover.ts'
import type {
  ClientRequest,
  ClientResponse,
  Failover,
  HttpClient,
  NodeTarget,
} from '../../ports/network/http-client.ts'
import type { PinnedTarget } from '../../ports/network/pinned-https.ts'
import type { FailoverClient } from './failover.ts'
import { watchForPowerLoss } from './power-loss.ts'

/** The limit for connecting only. The response may take longer. */
const connectTimeoutMs = 10_000
const keepAliveMs = 15_000
/** How long a machine may be silent before its response. A request that no other node can take over waits longer. */
const silenceMs = { repeatable: 4000, final: 20_000 }

/**
 * Opens a connection for each request, because a command makes only a few requests and then ends. TLS and
 * certificates are loaded only for a target that needs them: loading them takes a fifth of a command's run time.
 */
export function openHttpClient(target: NodeTarget): HttpClient {
  let failoverClient: FailoverClient | undefined
  const sendTo = async (request: ClientRequest, failover: Failover | undefined) => {
    if (target.kind === 'socket' || failover === undefined) {
      const socket = await connectTo(target, request.signal)
      return responseOf(await sendRequest(socket, target, request), target)
    }
    const { FailoverClient } = await import('./failover.ts')
    failoverClient ??= new FailoverClient(`${target.host}:${target.port}`, failover)
    const targetAt = (address: string) => ({ ...target, ...splitAddress(address) })
    let used = target
    const response = await failoverClient.request(request, {
      connect: (address, signal) => connectTls(targetAt(address), signal),
      send: ({ address, socket }, headers) => {
        used = targetAt(address)
        return sendRequest(socket, used, request, headers)
      },
    })
    return responseOf(response, used)
  }
  let failover = target.kind === 'socket' ? undefined : target.failover
  return {
    request: async (request) => {
      try {
        return await sendTo(request, failover)
      } catch (error) {
        if (target.kind === 'socket' || !isJangadaError(error, 'JGD_NOT_A_VOTER')) throw error
        // A worker answers at the endpoint, and no node has acted on the request.
        const { askForVoters } = await import('./pinned-https.ts')
        const addresses = await askForVoters(target, connectDeadline(request.signal))
        if (addresses.length === 0) throw error
        failover = { known: { addresses }, onChange: failover?.onChange ?? (async () => {}) }
        failoverClient = undefined
        return sendTo(request, failover)
      }
    },
  }
}

async function connectTls(
  target: NodeTarget & PinnedTarget,
  signal: AbortSignal | undefined,
): Promise<TLSSocket> {
  const { connectPinned } = await import('./pinned-https.ts')
  if (signal?.aborted === true) throw unreachableError(target, signal.reason)
  const socket = await connectPinned(target, connectDeadline(signal))
  // TCP keepalive detects a machine that has lost power. A read timeout is unsuitable, because a command such as
  // `run` may get no data for a long time.
  return socket.setKeepAlive(true, keepAliveMs)
}

function connectDeadline(signal: AbortSignal | undefined): AbortSignal {
  const timeout = AbortSignal.timeout(connectTimeoutMs)
  return signal === undefined ? timeout : AbortSignal.any([timeout, signal])
}

function connectTo(target: NodeTarget, signal: AbortSignal | undefined): Promise<Socket> {
  if (target.kind !== 'socket') return connectTls(target, signal)
  return new Promise((resolve, reject) => {
    const socket = connectSocket({ path: target.path })
    socket.once('error', (error) => reject(unreachableError(target, error)))
    socket.once('connect', () => resolve(socket))
  })
}

function sendRequest(
  socket: Socket,
  target: NodeTarget,
  { method, path, body, signal }: ClientRequest,
  headers: Readonly<Record<string, string>> = {},
): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    const raw: RawRequest = send({
      method,
      path,
      host: target.kind === 'socket' ? 'localhost' : target.host,
      headers: {
        ...headers,
        accept: 'application/json',
        ...('bearer' in target && { authorization: `Bearer ${target.bearer}` }),
        ...(body === undefined ? {} : { 'content-type': contentTypes[body.kind] }),
      },
      // Without an `http.Agent`, the request uses exactly this connection.
      createConnection: () => socket,
      ...(signal === undefined ? {} : { signal }),
    })
    if (target.kind !== 'socket') {
      const isRepeatable = method === 'GET' && (target.failover?.known.addresses.length ?? 0) > 1
      const stop = watchForPowerLoss(socket, isRepeatable ? silenceMs.repeatable : silenceMs.final)
      raw.once('response', stop).once('close', stop)
    }
    let answered = false
    raw.once('error', (error) => {
      if (!answered) reject(unreachableError(target, error))
    })
    raw.once('response', (response) => {
      answered = true
      resolve(response)
    })
    sendBody(raw, body, (error) => {
      // A JangadaError means that reading the data to upload has failed. The `error` event of the request reports all
      // other errors. Errors after the response are ignored: a server may refuse an upload before it has read all
      // of it.
      if (!answered && isJangadaError(error)) reject(error)
    })
  })
}

const contentTypes = { json: 'application/json', stream: 'application/octet-stream' } as const

function sendBody(
  raw: RawRequest,
  body: ClientRequest['body'],
  onFailure: (error: unknown) => void,
): void {
  if (body === undefined) raw.end()
  else if (body.kind === 'json') raw.end(JSON.stringify(body.value))
  else {
    pipeline(Readable.from(body.chunks, { objectMode: false }), raw, (error) => {
      if (error !== null && error !== undefined) onFailure(error)
    })
  }
}

const responseOf = (response: IncomingMessage, target: NodeTarget): ClientResponse => ({
  status: response.statusCode ?? 0,
  chunks: chunksOf(response, response.socket, target),
})

async function* chunksOf(
  response: IncomingMessage,
  socket: Socket,
  target: NodeTarget,
): AsyncGenerator<Uint8Array> {
  try {
    yield* response as AsyncIterable<Uint8Array>
  } catch (error) {
    throw unreachableError(target, error)
  } finally {
    socket.destroy()
  }
}

function unreachableError(target: NodeTarget, error: unknown): JangadaError {
  const addressText = target.kind === 'socket' ? target.path : `${target.host}:${target.port}`
  const code = error instanceof Error && 'code' in error ? error.code : undefined
  const hint = connectionHint(target, code)
  return new JangadaError(
    'JGD_UNREACHABLE',
    `cannot reach ${addressText}: ${describeError(error)}`,
    {
      hint,
      cause: error,
    },
  )
}

function connectionHint({ kind }: NodeTarget, code: unknown): string {
  if (kind !== 'socket') return 'check the address, and that a node runs there'
  if (code === 'EACCES') return 'only root may use the socket: use sudo'
  return (
    'start the node: "systemctl start jangada" or "jangada daemon"; a new machine needs "jangada init" or ' +
    '"jangada join" first. To use the node of another machine: "jangada context add", or --endpoint'
  )
}
