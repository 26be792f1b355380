/** Serves HTTP/1.1 on etcd's ports: the v2 API, the JSON gateway, `/version` and the health checks. */
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import { GrowingBytes } from '../../base/encoding/bytes.ts'
import { httpBodyBytesMax } from '../../base/protocols/etcd-limits.ts'
import type { EtcdApi, EtcdClient } from '../../node/api/etcd/exchange.ts'
import { type EtcdConnection, requestTimeoutMs, withToken, writeChunk } from './connection.ts'
import type { HeldRequest } from '../limits/held-bytes.ts'

/** The timeout is long, because clients leave connections idle between requests: Patroni for 10 s, others longer. */
const keepAliveTimeoutMs = 300_000
const timeoutsCheckEveryMs = 5000
const loopbackHost = /^(localhost|127(\.\d{1,3}){3}|\[::1\])(:\d+)?$/i

export class EtcdHttpServer {
  readonly #api: EtcdApi
  readonly #connections = new WeakMap<Socket, EtcdConnection>()
  readonly #server = createServer({
    keepAliveTimeout: keepAliveTimeoutMs,
    headersTimeout: requestTimeoutMs,
    requestTimeout: requestTimeoutMs,
    connectionsCheckingInterval: timeoutsCheckEveryMs,
  })

  constructor(api: EtcdApi) {
    this.#api = api
    this.#server.on('request', (request, response) => {
      this.#respond(request, response).catch(() => request.socket.destroy())
    })
    // Node enforces the time limits only after a `listening` event, and this server never listens on a port.
    this.#server.emit('listening')
  }

  accept(socket: Socket, connection: EtcdConnection): void {
    this.#connections.set(socket, connection)
    this.#server.emit('connection', socket)
  }

  /** Stops the timers. The listener closes the connections. */
  close(): void {
    this.#server.close()
  }

  async #respond(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { socket, headers, method = '', url = '' } = request
    const connection = this.#connections.get(socket)
    if (connection === undefined) throw new Error('the listener has not accepted this connection')
    const held = connection.openRequest(() => socket.destroy())
    const signal = trackUntilClosed(request, response, [connection.beginRequest(), held.release])
    const refusal = refusalOf(request, connection.client)
    if (refusal !== undefined) return refuse(response, 403, refusal)
    const body = await readBody(request, held)
    if (body === undefined) {
      return refuse(response, 413, `a request has at most ${httpBodyBytesMax} bytes`)
    }
    const [path = ''] = url.split('?', 1)
    const result = await this.#api.http({
      method,
      path,
      query: url.slice(path.length + 1),
      contentType: headers['content-type'] ?? '',
      body,
      client: withToken(connection.client, headers.authorization),
      signal,
    })
    response.statusCode = result.status
    for (const [name, value] of Object.entries(result.headers)) response.setHeader(name, value)
    if (typeof result.body === 'string') {
      held.setBytes(result.body.length)
      return void response.end(result.body)
    }
    response.flushHeaders()
    // A watch keeps its request body in memory, so count the body together with the unsent output.
    const output: HeldRequest = { ...held, setBytes: (bytes) => held.setBytes(body.length + bytes) }
    for await (const chunk of result.body) await writeChunk(response, chunk, output, signal)
    response.end()
  }
}

/** When the response is over, calls the `onClosed` callbacks and aborts the returned signal. */
function trackUntilClosed(
  { socket }: IncomingMessage,
  response: ServerResponse,
  onClosed: readonly (() => void)[],
): AbortSignal {
  const closed = new AbortController()
  const close = (): void => {
    if (closed.signal.aborted) return
    socket.off('close', close)
    for (const callback of onClosed) callback()
    closed.abort('closed')
  }
  response.once('close', close)
  // A pipelined response that still waits for its turn gets no event when the connection closes.
  if (response.socket === null) socket.setMaxListeners(0).once('close', close)
  return closed.signal
}

/**
 * Returns the reason for refusing a request that a web page may have sent. A web page can make a browser on this
 * machine send requests to the loopback address. The browser then sends `Origin`, or, after DNS rebinding, the page's
 * own name as `Host`. A page's GET for an image or a script has no `Origin`, and is recognised by `Sec-Fetch-Site`.
 * If the user has typed the address, that header is `none` and the request is allowed.
 */
function refusalOf({ headers }: IncomingMessage, { mode }: EtcdClient): string | undefined {
  if (headers.origin !== undefined) return 'requests of web pages are refused; omit "Origin"'
  if ((headers['sec-fetch-site'] ?? 'none') !== 'none') return 'requests of web pages are refused'
  const isAllowedHost = mode === 'tls' || loopbackHost.test(headers.host ?? 'localhost')
  return isAllowedHost
    ? undefined
    : 'this port answers only to the names 127.0.0.1 and localhost; use one of them'
}

function refuse(response: ServerResponse, status: number, reason: string): void {
  response.writeHead(status, { 'Content-Type': 'text/plain; charset=utf-8' })
  response.end(`jangada: ${reason}\n`)
}

/** Resolves with undefined when the body is too large. Node's `requestTimeout` limits the time. */
async function readBody(
  request: IncomingMessage,
  held: HeldRequest,
): Promise<Uint8Array | undefined> {
  const body = new GrowingBytes()
  let bytes = 0
  // The rest of a large body is read and dropped: clients read the response only after sending the whole body.
  for await (const chunk of request as AsyncIterable<Buffer>) {
    bytes += chunk.length
    if (bytes > httpBodyBytesMax) continue
    body.append(chunk)
    held.setBytes(bytes)
  }
  return bytes > httpBodyBytesMax ? undefined : body.bytes
}
