/**
 * Serves the API on its listeners: port 7380 plain, port 7381 with TLS 1.3, and a unix socket. `app.ts`
 * registers the routes, and `clients.ts` identifies the clients.
 */
import { once } from 'node:events'
import { chmodSync } from 'node:fs'
import { lstat, rm } from 'node:fs/promises'
import { createServer as createHttpServer, type Server } from 'node:http'
import { createServer as createHttpsServer, Server as HttpsServer } from 'node:https'
import { connect, type Socket } from 'node:net'
import { dirname } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import { assert, assertNever } from '../../base/assert.ts'
import type { Log } from '../../ports/log.ts'
import { makeDirectories } from '../files/file-tree.ts'
import { type IdentityFiles, TlsIdentity } from '../tls/identity.ts'
import type { FastifyInstance } from 'fastify'
import { describeError, JangadaError } from '../../base/errors.ts'
import type { Api } from '../../node/api/api.ts'
import type { ApiListener, Caller } from '../../node/api/route.ts'
import { GrubResponse } from './grub-response.ts'
import { createApp, registerApi } from './app.ts'
import type { Metrics } from '../../ports/metrics.ts'
import { reportLimits } from '../limits/client-limits.ts'
import {
  type ConnectionLimits,
  localConnectionLimits,
  tlsConnectionLimits,
} from '../limits/connection-limits.ts'
import { type ResponseLimits, HttpResponses } from './responses.ts'
import { HttpClients } from './clients.ts'
import { LimitedServer } from '../limits/limited-server.ts'

export type ListenerAddress =
  | { readonly kind: 'plain'; readonly host: string; readonly port: number }
  | {
      readonly kind: 'tls'
      readonly host: string
      readonly port: number
      readonly identity: IdentityFiles
    }
  | { readonly kind: 'socket'; readonly path: string }

export interface OpenListener {
  readonly kind: ApiListener
  /** Undefined for the socket. */
  readonly port: number | undefined
  /** The number of requests that have arrived so far. */
  requestCount(): number
  /** Uses a renewed certificate for new connections. Only for the TLS listener. */
  replaceIdentity(files: IdentityFiles): void
  /** Accepts no new requests, ends open streams, and cuts every connection after `graceMs`. Never rejects. */
  close(): Promise<void>
}

export interface HttpLimits extends ResponseLimits {
  /**
   * The time limit for receiving a buffered body. A streamed upload only has to make progress within this time.
   */
  readonly bodyDeadlineMs: number
  readonly connections: ConnectionLimits
}

export interface ListenerOptions {
  readonly limits?: Partial<HttpLimits>
  readonly metrics?: Metrics
  /** Called for each request of GRUB, before the response. */
  readonly onGrubRequest?: (socket: Socket) => void
  /**
   * True when a machine of the cluster has this address. Some connections are reserved for these
   * machines.
   */
  readonly isMachineAddress?: (address: string) => boolean
}

/** The time limit from the first byte of a request to the end of its headers. */
const headersTimeoutMs = 10_000
const keepAliveTimeoutMs = 15_000
const handshakeTimeoutMs = 10_000
const mebibyte = 1_048_576
const commonLimits = {
  bodyDeadlineMs: 15_000,
  stalledMs: 60_000,
  stalledStreamMs: 600_000,
  slowAfterMs: 5000,
  checkEveryMs: 1000,
  // A quarter of a 1 Gbit/s link.
  anonymousBytesPerSecond: 32 * mebibyte,
}

/** `ConnectionLimits` and `ResponseLimits` explain these limits, and docs/reference/files-and-ports.md lists them. */
const limitsOf: Readonly<Record<ApiListener, HttpLimits>> = {
  // No client of this port authenticates, so it has the smallest share of the memory.
  plain: {
    ...commonLimits,
    unreadBytesMax: 16 * mebibyte,
    unreadBytesPerAddress: 4 * mebibyte,
    connections: { ...tlsConnectionLimits, perAddress: 256, unauthenticated: 768 },
  },
  tls: {
    ...commonLimits,
    unreadBytesMax: 64 * mebibyte,
    unreadBytesPerAddress: 16 * mebibyte,
    connections: tlsConnectionLimits,
  },
  // Only root can connect.
  socket: {
    ...commonLimits,
    unreadBytesMax: 128 * mebibyte,
    unreadBytesPerAddress: 128 * mebibyte,
    connections: localConnectionLimits,
  },
}
/** The interval at which Node looks for requests whose headers exceed `headersTimeoutMs`. */
const headersCheckEveryMs = 5000
/** The time limit after `close` for responses in progress. A node must exit within one second. */
const graceMs = 500
/** The size of `sun_path` without its final zero. Source: unix(7). */
const socketPathBytesMax = 107

/**
 * Resolves once the listener accepts connections.
 *
 * Rejects with JGD_PORT_TAKEN, with JGD_USAGE for a socket whose path is too long, or with JGD_STATE_DIR when the
 * identity cannot be read.
 */
export async function openListener(
  api: Api,
  address: ListenerAddress,
  log: Log,
  { limits, metrics, onGrubRequest, isMachineAddress = () => false }: ListenerOptions = {},
): Promise<OpenListener> {
  let identity = address.kind === 'tls' ? new TlsIdentity(address.identity) : undefined
  const { bodyDeadlineMs, connections, ...responseLimits } = {
    ...limitsOf[address.kind],
    ...limits,
  }
  const onLimit = reportLimits(address.kind, log, metrics)
  const server = createServer(address.kind, identity)
  const limitedServer = new LimitedServer(server, {
    limits: connections,
    isMachineAddress,
    onLimit,
  })
  const clients = new HttpClients(
    address.kind,
    () => identity,
    (socket) => limitedServer.setAuthenticated(socket),
  )
  // Each step blocks the event loop. Heartbeats are sent between the steps.
  await setImmediate()
  const app = await createApp(api, { serverFactory: () => server })
  await setImmediate()
  clients.addHooks(app)
  limitRequests(app, limitedServer, new HttpResponses(responseLimits, onLimit))
  const options = { listener: address.kind, clientOf: clients.clientOf, bodyDeadlineMs }
  await registerApi(app, api, options)
  await app.ready()
  log.debug('the API is loaded', { listener: address.kind })
  let requestCount = 0
  server.on('request', (request, response) => {
    requestCount += 1
    if (request.headers['user-agent']?.startsWith('GRUB')) onGrubRequest?.(request.socket)
    app.routing(request, response)
  })
  const sockets = openSocketsOf(server)
  await listen(server, address).catch((error: unknown) => {
    throw toListenError(address, error)
  })
  const bound = server.address()
  const port = typeof bound === 'object' ? bound?.port : undefined
  log.info('listening', { listener: address.kind, port })
  return {
    kind: address.kind,
    port,
    requestCount: () => requestCount,
    replaceIdentity: (files) => {
      assert(server instanceof HttpsServer, 'only the TLS listener has an identity')
      identity = new TlsIdentity(files)
      identity.applyTo(server)
    },
    close: () => close(server, app, sockets),
  }
}

function openSocketsOf(server: Server): ReadonlySet<Socket> {
  const sockets = new Set<Socket>()
  server.on('connection', (socket) => {
    sockets.add(socket)
    socket.once('close', () => sockets.delete(socket))
  })
  return sockets
}

/**
 * Tells `server` which connections have active requests and which clients have authenticated. Also applies the limits
 * of `responses`.
 */
function limitRequests(
  app: FastifyInstance,
  server: LimitedServer,
  responses: HttpResponses,
): void {
  app.addHook('onRequest', ({ raw: { socket } }, { raw }, done) => {
    raw.once('close', server.beginRequest(socket))
    done()
  })
  // Runs after the `onRequest` hooks, the last of which authorizes the client.
  app.addHook('preParsing', (request, _reply, _payload, done) => {
    // A request without a route has no caller.
    const { caller }: { readonly caller?: Caller } = request
    if (caller !== undefined && caller.kind !== 'anonymous') {
      server.setAuthenticated(request.raw.socket)
    }
    done()
  })
  app.addHook('onSend', responses.onSend)
}

function createServer(kind: ApiListener, identity: TlsIdentity | undefined): Server {
  const options = {
    connectionsCheckingInterval: headersCheckEveryMs,
    headersTimeout: headersTimeoutMs,
    // Whole requests have no time limit, because an image upload may take a long time.
    requestTimeout: 0,
    keepAliveTimeout: keepAliveTimeoutMs,
  }
  if (kind === 'plain') return createHttpServer({ ...options, ServerResponse: GrubResponse })
  if (identity === undefined) return createHttpServer(options)
  const server = createHttpsServer({
    ...options,
    handshakeTimeout: handshakeTimeoutMs,
    requestCert: true,
    rejectUnauthorized: false,
  })
  return identity.applyTo(server)
}

async function listen(server: Server, address: ListenerAddress): Promise<void> {
  switch (address.kind) {
    case 'plain':
    case 'tls':
      await once(server.listen({ host: address.host, port: address.port }), 'listening')
      return
    case 'socket':
      if (Buffer.byteLength(address.path) > socketPathBytesMax) {
        throw new JangadaError('JGD_USAGE', `the path of the socket is too long: ${address.path}`, {
          hint: `use a --socket with at most ${socketPathBytesMax} bytes`,
        })
      }
      // Without systemd the directory may be missing, and libuv would report that as a missing permission.
      await makeDirectories(dirname(address.path))
      await removeStaleSocket(address.path)
      await listenPrivately(server, address.path)
      return
    default:
      assertNever(address)
  }
}

/**
 * Listens on a unix socket to which only root may connect. The umask restricts the socket from its creation on.
 */
async function listenPrivately(server: Server, path: string): Promise<void> {
  const previousMask = process.umask(0o177)
  try {
    await once(server.listen({ path }), 'listening')
    chmodSync(path, 0o600)
  } finally {
    process.umask(previousMask)
  }
}

/**
 * Removes a socket that a killed process left behind. Throws if a process still listens there, or if `path` is not a
 * socket.
 */
async function removeStaleSocket(path: string): Promise<void> {
  const file = await lstat(path).catch(() => undefined)
  if (file === undefined) return
  if (!file.isSocket()) {
    throw new JangadaError('JGD_PORT_TAKEN', `${path} exists, and is not a socket`, {
      hint: 'move it away, or use another --socket',
    })
  }
  if (await isListening(path)) {
    throw new JangadaError('JGD_PORT_TAKEN', `another node answers at ${path}`, {
      hint: 'run one node on each machine, or use another --socket',
    })
  }
  await rm(path, { force: true })
}

function isListening(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ path })
    socket.once('connect', () => {
      socket.destroy()
      resolve(true)
    })
    // EAGAIN means that a process listens, but its backlog is full.
    socket.once('error', (error: NodeJS.ErrnoException) => resolve(error.code === 'EAGAIN'))
  })
}

function toListenError(address: ListenerAddress, error: unknown): unknown {
  const code = error instanceof Error && 'code' in error ? error.code : undefined
  if (code === 'EEXIST' || code === 'ENOTDIR') {
    return new JangadaError('JGD_USAGE', `cannot create the socket: ${describeError(error)}`)
  }
  if (code !== 'EADDRINUSE' && code !== 'EADDRNOTAVAIL' && code !== 'EACCES') return error
  const addressText = address.kind === 'socket' ? address.path : `${address.host}:${address.port}`
  return new JangadaError(
    'JGD_PORT_TAKEN',
    `cannot listen on ${addressText}: ${describeError(error)}`,
    {
      hint: 'another program or node may use it: see "ss -ltnp"',
      cause: error,
    },
  )
}

async function close(
  server: Server,
  app: FastifyInstance,
  sockets: ReadonlySet<Socket>,
): Promise<void> {
  const graceTimer = setTimeout(() => {
    server.closeAllConnections()
    // `closeAllConnections` leaves out clients that have not finished their TLS handshake.
    for (const socket of sockets) socket.destroy()
  }, graceMs)
  const idleTimer = setInterval(() => server.closeIdleConnections(), 50)
  try {
    await Promise.all([new Promise((resolve) => server.close(resolve)), app.close()])
  } finally {
    clearTimeout(graceTimer)
    clearInterval(idleTimer)
  }
}
