/**
 * The requests and responses of etcd's APIs, without sockets. `platform/etcd/listener.ts` reads them from its port, and
 * a restricted worker forwards them to a Raft member (`forward.ts`).
 */
import type { MachineId } from '../../../base/ids.ts'
import type { ApiContext } from '../context.ts'
import type { ApiClient, Caller } from '../route.ts'

/** The values of the setting `etcd` that enable the listener. */
export type EtcdMode = 'local' | 'tls'

export type EtcdContext = Pick<
  ApiContext,
  'clusterId' | 'store' | 'crypto' | 'clock' | 'entropy' | 'log' | 'audit'
>

/** The client that sent a request. Its credentials are not verified yet. */
export interface EtcdClient extends Pick<ApiClient, 'address' | 'bearer' | 'markAuthenticated'> {
  /** The mode of the listener that accepted the connection. */
  readonly mode: EtcdMode
  /** The machine that the client has connected to. For a forwarded request, this is the forwarding worker. */
  readonly machineId: MachineId
  /** The URL that the client has connected to, such as `http://127.0.0.1:2379`. */
  readonly url: string
}

/** An HTTP/1.1 request whose body has arrived completely. */
export interface HttpRequest {
  readonly method: string
  /** Without the query, and still percent-encoded. */
  readonly path: string
  /** The text after `?`; empty if there is none. */
  readonly query: string
  /** Empty if the header is absent. No API needs other headers. */
  readonly contentType: string
  readonly body: Uint8Array
  readonly client: EtcdClient
  /** Aborts when the client disconnects or loses its permissions, and when the listener closes. */
  readonly signal: AbortSignal
}

/** A request whose caller has the scope that the request needs. */
export interface AuthorizedRequest extends HttpRequest {
  /** `anonymous`: a process on a machine of the cluster, with the setting `etcd=local`. */
  readonly caller: Caller
}

export interface HttpResponse {
  readonly status: number
  readonly headers: Readonly<Record<string, string>>
  /**
   * If the body is a stream of chunks, the status and the headers are sent at once. The chunks are read no faster than
   * the client reads them, and must end when the request's `signal` aborts. An error cuts the connection.
   */
  readonly body: string | AsyncIterable<string>
}

export interface GrpcCall {
  /** For example `/etcdserverpb.KV/Range`. */
  readonly path: string
  readonly client: EtcdClient
  /** True if the call has the gRPC metadata `hasleader: true`. A stream must then end when the node has no leader. */
  readonly requiresLeader: boolean
}

/** Messages are encoded with Protocol Buffers, and have no gRPC frame. */
export interface EtcdApi {
  /** Never rejects. */
  http(request: HttpRequest): Promise<HttpResponse>
  /** Whether the client of this gRPC method sends a stream of messages. */
  isStream(path: string): boolean
  /** Rejects with `GrpcError`. */
  unary(call: GrpcCall, request: Uint8Array): Promise<Uint8Array>
  /** Ends when `signal` aborts. Throws `GrpcError`. */
  stream(
    call: GrpcCall,
    requests: AsyncIterable<Uint8Array>,
    signal: AbortSignal,
  ): AsyncIterable<Uint8Array>
}

export const jsonResponse = (status: number, value: unknown): HttpResponse => ({
  status,
  headers: { 'Content-Type': 'application/json' },
  body: JSON.stringify(value),
})

/** A plain-text response, formatted like those of Go's `http.Error`. */
export const textResponse = (status: number, text: string): HttpResponse => ({
  status,
  headers: { 'Content-Type': 'text/plain; charset=utf-8' },
  body: `${text}\n`,
})
