/** Applies `LimitedConnections` to a TCP or TLS server. */
import type { Server, Socket } from 'node:net'
import type { OnLimit } from './client-limits.ts'
import {
  type ConnectionLimits,
  type LimitedConnection,
  LimitedConnections,
} from './connection-limits.ts'

export interface LimitedServerOptions {
  readonly limits: ConnectionLimits
  /** Whether a machine of the cluster has this address. */
  readonly isMachineAddress: (address: string) => boolean
  readonly onLimit: OnLimit
}

type ClientSocket = Pick<Socket, 'remoteAddress' | 'remotePort'>

export class LimitedServer {
  readonly #connections: LimitedConnections
  /**
   * The connections by remote address and port. The socket cannot be the key, because a TLS server has two socket
   * objects for each connection.
   */
  readonly #byClient = new Map<string, LimitedConnection>()

  constructor(server: Server, { limits, isMachineAddress, onLimit }: LimitedServerOptions) {
    this.#connections = new LimitedConnections(limits, (address) => onLimit('connections', address))
    server.on('connection', (socket: Socket) => {
      const address = plainAddress(socket.remoteAddress)
      const isLocal = socket.remoteAddress === socket.localAddress || address.startsWith('127.')
      const connection: LimitedConnection = {
        address,
        isInside: isLocal || isMachineAddress(address),
        close: () => socket.destroy(),
      }
      const key = clientKey(socket)
      this.#byClient.set(key, connection)
      socket.once('close', () => {
        this.#connections.remove(connection)
        if (this.#byClient.get(key) === connection) this.#byClient.delete(key)
      })
      this.#connections.add(connection)
    })
  }

  /** Records that a request has begun on this socket. Returns the function to call when the request ends. */
  beginRequest(socket: ClientSocket): () => void {
    return this.requestCounterOf(socket)()
  }

  /** Returns a `beginRequest` that is bound to one socket, so that the connection is looked up only once. */
  requestCounterOf(socket: ClientSocket): () => () => void {
    const connection = this.#byClient.get(clientKey(socket))
    if (connection === undefined) return () => () => undefined
    const endRequest = (): void => this.#connections.endRequest(connection)
    return () => {
      this.#connections.beginRequest(connection)
      return endRequest
    }
  }

  setAuthenticated(socket: ClientSocket): void {
    const connection = this.#byClient.get(clientKey(socket))
    if (connection !== undefined) this.#connections.setAuthenticated(connection)
  }

  /** Stops counting a connection for which the caller has limits of its own. */
  release(socket: ClientSocket): void {
    const connection = this.#byClient.get(clientKey(socket))
    if (connection !== undefined) this.#connections.remove(connection)
  }
}

const clientKey = ({ remoteAddress, remotePort }: ClientSocket): string =>
  `${remoteAddress} ${remotePort}`

/** Restores IPv4 addresses: a dual-stack socket reports an IPv4 client with an IPv4-mapped IPv6 address. */
export const plainAddress = (address: string | undefined): string =>
  (address ?? '').replace(/^::ffff:(?=\d+\.\d+\.\d+\.\d+$)/, '')
