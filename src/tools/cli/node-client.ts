/** The API client of the commands. Requests and responses are JSON. Error responses become a `JangadaError`. */
import { type ErrorBody, JangadaError } from '../../base/errors.ts'
import type { Listing } from '../../node/api/answers.ts'
import type { ClientRequest, ClientResponse, HttpClient } from '../../ports/http-client.ts'
import type { GlobalArguments } from './command.ts'
import { connect, type ConnectionArguments } from './connection.ts'
import type { CliEnvironment } from './environment.ts'

type Method = ClientRequest['method']

/** Larger than any response, even a list of 100,000 units with long names. */
const answerBytesMax = 256 * 1024 * 1024

export class NodeClient {
  readonly #open: () => Promise<HttpClient>
  #http: Promise<HttpClient> | undefined
  readonly #environment: Pick<CliEnvironment, 'signal' | 'stderr'>
  #hasWarned = false

  /** `open` is called at the first request. */
  constructor(
    open: () => Promise<HttpClient>,
    environment: Pick<CliEnvironment, 'signal' | 'stderr'>,
  ) {
    this.#open = open
    this.#environment = environment
  }

  async #request(request: Omit<ClientRequest, 'signal'>): Promise<ClientResponse> {
    this.#http ??= this.#open()
    return (await this.#http).request({ ...request, signal: this.#environment.signal })
  }

  get<T>(path: string): Promise<T> {
    return this.call<T>('GET', path)
  }

  async call<T>(method: Method, path: string, value?: unknown): Promise<T> {
    const response = await this.#request({
      method,
      path,
      ...(value === undefined ? {} : { body: { kind: 'json', value } }),
    })
    return this.#read<T>(response)
  }

  async upload<T>(
    path: string,
    chunks: AsyncIterable<Uint8Array>,
    method: 'POST' | 'PUT' = 'POST',
  ): Promise<T> {
    const body = { kind: 'stream', chunks } as const
    return this.#read<T>(await this.#request({ method, path, body }))
  }

  /** Resolves with the response body as a stream. With `value`, the request is a POST. */
  async stream(path: string, value?: unknown): Promise<AsyncIterable<Uint8Array>> {
    const response = await this.#request(
      value === undefined
        ? { method: 'GET', path }
        : { method: 'POST', path, body: { kind: 'json', value } },
    )
    if (response.status >= 400) await this.#read(response)
    return response.chunks
  }

  /** Sends `chunks` and receives the response body at the same time, both as streams. */
  async exchange(
    path: string,
    chunks: AsyncIterable<Uint8Array>,
  ): Promise<AsyncIterable<Uint8Array>> {
    const body = { kind: 'stream', chunks } as const
    const response = await this.#request({ method: 'POST', path, body })
    if (response.status >= 400) await this.#read(response)
    return response.chunks
  }

  async #read<T>(response: ClientResponse): Promise<T> {
    const value = parseJson(await readAll(response))
    if (response.status >= 400) {
      const { error } = (value ?? {}) as { error?: ErrorBody | string }
      if (typeof error === 'object') throw JangadaError.fromBody(error)
      throw new JangadaError('JGD_INTERNAL', `the node answered with status ${response.status}`, {
        hint: 'check that the endpoint is a Jangada node: jangada version',
      })
    }
    this.#warnIfStale(value as Partial<Listing> | undefined)
    return value as T
  }

  /** Warns once per command that a response is stale. The response is still used. */
  #warnIfStale(value: Partial<Listing> | undefined): void {
    const stale = value?.stale
    if (this.#hasWarned || stale === undefined || stale === false) return
    this.#hasWarned = true
    const age = `${(stale.forMs / 1000).toFixed(1)} s`
    this.#environment.stderr(
      `jangada: this node has no contact with a quorum; its data is at least ${age} old\n`,
    )
  }
}

async function readAll({ chunks }: ClientResponse): Promise<string> {
  const parts: string[] = []
  const decoder = new TextDecoder()
  let bytes = 0
  for await (const chunk of chunks) {
    bytes += chunk.length
    if (bytes > answerBytesMax) {
      throw new JangadaError('JGD_TOO_LARGE', 'the answer of the node is larger than 256 MiB')
    }
    parts.push(decoder.decode(chunk, { stream: true }))
  }
  return parts.join('')
}

function parseJson(text: string): unknown {
  try {
    return JSON.parse(text) as unknown
  } catch {
    return undefined
  }
}

/**
 * Returns a client for the node that `connection.ts` chooses. Its first request rejects with JGD_USAGE when the
 * endpoint or the token is not valid, and with JGD_NOT_FOUND for an unknown context.
 */
export const openNode = (
  args: ConnectionArguments & Pick<GlobalArguments, 'json' | 'shared'>,
): NodeClient => new NodeClient(() => (args.shared.client ??= connect(args)), args.environment)

/** Encodes a segment of a URL path. */
export const encodeUrlPart = (text: string): string => encodeURIComponent(text)
