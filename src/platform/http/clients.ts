/** Identifies the clients of one listener, and detects when they disconnect. */
import type { ServerResponse } from 'node:http'
import type { Socket } from 'node:net'
import { TLSSocket } from 'node:tls'
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify'
import { LazyDisconnect } from '../../base/concurrency/lazy-disconnect.ts'
import { JangadaError } from '../../base/errors.ts'
import type { ApiClient, ApiListener } from '../../node/api/route.ts'
import { plainAddress } from '../limits/limited-server.ts'
import { checkPeer, type TlsIdentity } from '../tls/identity.ts'

/**
 * The abort reason of `disconnectSignal`. The signal aborts when the client disconnects or this listener closes.
 * All requests share one error, because creating an error per request would cost a stack trace.
 */
const disconnectedError = new JangadaError('JGD_SHUTTING_DOWN', 'the connection is closed')

export class HttpClients {
  readonly #listener: ApiListener
  readonly #identity: () => TlsIdentity | undefined
  /** One controller for each open request whose handler has read `disconnectSignal`. */
  readonly #disconnectControllers = new Map<ServerResponse, AbortController>()
  readonly #markAuthenticated: (socket: Socket) => void
  #closing = false

  /** `markAuthenticated` is documented in `ApiClient`. */
  constructor(
    listener: ApiListener,
    identity: () => TlsIdentity | undefined,
    markAuthenticated: (socket: Socket) => void,
  ) {
    this.#listener = listener
    this.#identity = identity
    this.#markAuthenticated = markAuthenticated
  }

  /** Adds the hook that ends all streams when the app closes. */
  addHooks(app: FastifyInstance): void {
    app.addHook('preClose', (done) => {
      this.#closing = true
      for (const controller of this.#disconnectControllers.values())
        controller.abort(disconnectedError)
      done()
    })
  }

  readonly clientOf = ({ raw }: FastifyRequest, reply: FastifyReply): ApiClient => {
    const { socket, headers } = raw
    return Object.assign(new LazyDisconnect(() => this.#signalOf(reply.raw)), {
      listener: this.#listener,
      address: plainAddress(socket.remoteAddress),
      localAddress: plainAddress(socket.localAddress),
      bearer: tokenOf(headers.authorization ?? ''),
      resetConnection: () => socket.resetAndDestroy(),
      markAuthenticated: () => this.#markAuthenticated(socket),
      ...peerOf(socket, this.#identity()),
    })
  }

  /**
   * fastify's own `request.signal` is unsuitable, because it aborts as soon as the body has been read. So is
   * `AbortSignal.any` with a listener-wide signal: each request's signal would stay in memory until the listener
   * closes.
   */
  #signalOf(raw: ServerResponse): AbortSignal {
    const known = this.#disconnectControllers.get(raw)
    if (known !== undefined) return known.signal
    const controller = new AbortController()
    if (this.#closing || raw.closed) controller.abort(disconnectedError)
    this.#disconnectControllers.set(raw, controller)
    raw.once('close', () => {
      this.#disconnectControllers.delete(raw)
      controller.abort(disconnectedError)
    })
    return controller.signal
  }
}

/** A browser sends the token as the password of basic authentication (RFC 7617), with any user name. */
function tokenOf(authorization: string): string | undefined {
  const [, scheme, credentials] = /^(Bearer|Basic) +(\S+) *$/i.exec(authorization) ?? []
  if (scheme?.toLowerCase() !== 'basic') return credentials
  const text = Buffer.from(credentials ?? '', 'base64').toString()
  const colon = text.indexOf(':')
  // People also paste the token into the user name field.
  return text.slice(colon + 1).trim() || text.slice(0, colon).trim() || undefined
}

/** A client may connect without a certificate. Only that of a machine identifies it. */
function peerOf(
  socket: unknown,
  identity: TlsIdentity | undefined,
): Pick<ApiClient, 'machine' | 'certificateError'> {
  if (identity === undefined || !(socket instanceof TLSSocket)) return {}
  const certificate = socket.getPeerX509Certificate()
  if (certificate === undefined) return {}
  // Accept any key here. The API checks later whether the machine's admission record lists the key
  // (`node/api/auth.ts`). If the key is not listed, the machine has no permissions.
  const check = checkPeer(socket, identity, () => 'listed')
  if (check.kind === 'accepted') return { machine: check.peer }
  return { certificateError: { code: check.code, message: check.message } }
}
