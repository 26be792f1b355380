/** A connection of the load generator to a store: to Jangada over HTTP, or to etcd over gRPC. */
import { connect as connectPlain, type Socket } from 'node:net'
import { connect as connectTls } from 'node:tls'

export type Endpoint =
  | { readonly kind: 'socket'; readonly path: string }
  | {
      readonly kind: 'tls'
      readonly host: string
      readonly port: number
    }

/**
 * With a `value`, the operation puts that value to each key, in one transaction if there are several keys.
 * Without a `value`, it is a linearizable read of a single key.
 */
export interface Operation {
  readonly keys: readonly [string, ...string[]]
  readonly value: string | undefined
}

export interface Connection {
  /**
   * Resolves to false when the store refuses the request or does not have the key. Rejects when the
   * connection breaks.
   */
  request(operation: Operation): Promise<boolean>
  close(): void
}

/** Opens the socket for a connection. With TLS, `protocol` is offered to the server through ALPN. */
export function openSocket(endpoint: Endpoint, protocol: string): Promise<Socket> {
  return new Promise((resolve, reject) => {
    const socket =
      endpoint.kind === 'socket'
        ? connectPlain(endpoint.path, () => resolve(socket))
        : connectTls(
            {
              host: endpoint.host,
              port: endpoint.port,
              // The certificates are not checked, because both stores have just created them.
              rejectUnauthorized: false,
              minVersion: 'TLSv1.3',
              ALPNProtocols: [protocol],
            },
            () => resolve(socket),
          )
    socket.setNoDelay(true)
    socket.once('error', reject)
  })
}
