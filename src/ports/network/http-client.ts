/**
 * An HTTP client for a node's API, over the node's Unix socket or over TLS. Over TLS, the client verifies the server by
 * the CA pin. Only a machine that may vote gets the request. If a worker answers at the target's address, the client
 * goes to a voter that the worker names.
 */
export interface HttpClient {
  /**
   * Resolves with any status once the response headers have arrived. Rejects with JGD_UNREACHABLE, or, before any secret
   * is sent, with JGD_PIN_MISMATCH or JGD_NOT_A_VOTER.
   */
  request(request: ClientRequest): Promise<ClientResponse>
}

/** The address of a node. */
export type NodeTarget =
  | {
      readonly kind: 'socket'
      readonly path: string
      /**
       * An API token. Only the socket of a restricted worker needs one, because the worker forwards requests
       * to a voter.
       */
      readonly bearer?: string
    }
  | {
      readonly kind: 'tls'
      readonly host: string
      readonly port: number
      /** SHA-256 of the CA's SubjectPublicKeyInfo, lower-case hex. */
      readonly pin: string
      /** The value after `Bearer` in the `Authorization` header. */
      readonly bearer: string
      readonly failover?: Failover
    }

/** The addresses that a client has learned from its cluster, as `IP:PORT`. */
export interface KnownAddresses {
  readonly addresses: readonly string[]
  /** The address that answered last. Absent if that was the target's own. */
  readonly lastUsed?: string
}

/** Lets the client use other nodes of the cluster when the target is off, or has no quorum. */
export interface Failover {
  readonly known: KnownAddresses
  /** Must not reject. */
  readonly onChange: (known: KnownAddresses) => Promise<void>
}

export interface ClientRequest {
  readonly method: 'GET' | 'POST' | 'PUT' | 'PATCH' | 'DELETE'
  /** Includes the query. Percent-encoded. */
  readonly path: string
  readonly body?:
    | { readonly kind: 'json'; readonly value: unknown }
    | { readonly kind: 'stream'; readonly chunks: AsyncIterable<Uint8Array> }
  readonly signal?: AbortSignal
}

export interface ClientResponse {
  readonly status: number
  /**
   * The caller must read it to its end or leave it with `break`. Rejects with JGD_UNREACHABLE when the
   * connection breaks before the end.
   */
  readonly chunks: AsyncIterable<Uint8Array>
}
