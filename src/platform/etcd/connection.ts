/** Code shared by the HTTP/1.1 and gRPC servers of the etcd-compatible API. */
import type { Writable } from 'node:stream'
import type { EtcdClient } from '../../node/api/etcd/exchange.ts'
import type { HeldRequest } from '../limits/held-bytes.ts'

/** An accepted connection, as `listener.ts` passes it to the server of its protocol. */
export interface EtcdConnection {
  /** The client, without the token that each request may bring. */
  readonly client: EtcdClient
  /** Marks the connection as busy, until the returned function is called. */
  beginRequest(): () => void
  /** Starts to track the memory of a request. `close` is called if the requests on this port use too much memory. */
  openRequest(close: () => void): HeldRequest
}

/** The time limit for receiving a request. */
export const requestTimeoutMs = 15_000

/**
 * Adds the token to the client. etcd v2 clients send the token as the Basic authentication password, and v3 clients
 * send the bare token.
 */
export function withToken(client: EtcdClient, authorization: unknown): EtcdClient {
  if (typeof authorization !== 'string' || authorization === '') return client
  const basic = /^Basic +(\S+)$/i.exec(authorization)?.[1]
  const bearer =
    basic === undefined
      ? authorization.replace(/^Bearer +/i, '')
      : Buffer.from(basic, 'base64')
          .toString()
          .replace(/^[^:]*:/, '')
  return { ...client, bearer }
}

/**
 * Resolves when `chunk` has been passed on to the kernel, or when `signal` aborts. Never rejects. Until then, the chunk
 * counts against the port's memory limit: `held.setBytes` sets the request's total bytes, so passing 0 releases them.
 */
export function writeChunk(
  output: Writable,
  chunk: Uint8Array | string,
  held: HeldRequest,
  signal: AbortSignal,
): Promise<void> {
  held.setBytes(chunk.length)
  return new Promise((resolve) => {
    const finish = (): void => {
      signal.removeEventListener('abort', finish)
      held.setBytes(0)
      resolve()
    }
    if (signal.aborted) return finish()
    signal.addEventListener('abort', finish)
    output.write(chunk, finish)
  })
}
