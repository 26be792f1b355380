/** HTTP over a Unix socket in the file system of a simulated host, which is reachable through /proc/PID/root. */
import { createReadStream } from 'node:fs'
import { stat } from 'node:fs/promises'
import { type IncomingMessage, request } from 'node:http'
import { timeLimit } from '../../src/platform/time-limits.ts'
import { rackError } from '../until.ts'

/**
 * The time limit of an ordinary request. It is long, so that it catches only hung processes: on a shared computer,
 * even a healthy process sometimes stalls for several seconds.
 */
export const requestTimeoutMs = 30_000
/** The maximum response size. The responses that the rack expects are far smaller. */
const responseBytesMax = 8 * 1024 * 1024

export interface SocketRequest {
  readonly method: 'GET' | 'POST' | 'PUT' | 'DELETE'
  readonly path: string
  readonly timeoutMs: number
  readonly body?:
    | { readonly file: string; readonly type: string }
    | { readonly text: string; readonly type: string }
}

/**
 * Sends a request and resolves with the response body. Rejects with a plain `Error` for a status of 300 or
 * above.
 */
export async function requestSocket(socketPath: string, options: SocketRequest): Promise<string> {
  const response = await requestStream(
    socketPath,
    options,
    AbortSignal.timeout(timeLimit(options.timeoutMs)),
  )
  const parts: Buffer[] = []
  let bytes = 0
  const what = `${options.method} ${options.path}`
  for await (const chunk of response as AsyncIterable<Buffer>) {
    bytes += chunk.length
    if (bytes > responseBytesMax) throw rackError(`${what}: the response is too long`)
    parts.push(chunk)
  }
  const text = Buffer.concat(parts).toString()
  const status = response.statusCode ?? 0
  // A server may refuse requests while it starts. `until` retries after a plain `Error` but not after a `rackError`,
  // so throw a plain one.
  if (status >= 300) throw new Error(`${what}: ${status} ${text.trim().slice(0, 500)}`)
  return text
}

/**
 * Sends a request and resolves with the response as a stream, which stays open until `signal` aborts. Use it for
 * endless responses such as event streams.
 */
export async function requestStream(
  socketPath: string,
  options: Omit<SocketRequest, 'timeoutMs'>,
  signal: AbortSignal,
): Promise<IncomingMessage> {
  const { method, path, body } = options
  const length = await bodyBytes(body)
  return new Promise((resolve, reject) => {
    const outgoing = request({
      socketPath,
      method,
      path,
      headers: {
        host: 'localhost',
        ...(body === undefined ? {} : { 'content-type': body.type }),
        ...(method === 'GET' ? {} : { 'content-length': length }),
      },
      signal,
      // A connection pool would reuse connections to hosts that have been switched off in the meantime.
      agent: false,
    })
    outgoing.once('response', resolve)
    // Use `on`, not `once`: when a host is switched off, both sending and receiving may fail.
    outgoing.on('error', reject)
    if (body === undefined) outgoing.end()
    else if ('text' in body) outgoing.end(body.text)
    else createReadStream(body.file).once('error', reject).pipe(outgoing)
  })
}

async function bodyBytes(body: SocketRequest['body']): Promise<number> {
  if (body === undefined) return 0
  return 'text' in body ? Buffer.byteLength(body.text) : (await stat(body.file)).size
}
