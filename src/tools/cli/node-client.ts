/** The API client of the commands. Requests and responses are JSON. Error responses become a `JangadaError`. */
import { type ErrorBody, JangadaError } from '../../base/errors.ts'
import { formatBearer, parseToken, rootNeedsNoToken } from '../../core/trust/token-text.ts'
import type { Listing } from '../../node/api/answers.ts'
import type {
  ClientRequest,
  ClientResponse,
  HttpClient,
  NodeTarget,
} from '../../ports/http-client.ts'
import { type GlobalArguments, usageError } from './command.ts'
import type { CliEnvironment } from './environment.ts'
import { isTokenGiven, readToken } from './token-file.ts'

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
 * Returns a client for the node given in the options or the environment. Its first request rejects with
 * JGD_USAGE when the endpoint or the token is not valid.
 */
export function openNode(
  args: Pick<GlobalArguments, 'environment' | 'endpoint' | 'token-file' | 'cert-file'>,
): NodeClient {
  const { environment, endpoint } = args
  const { defaults } = environment
  const open = async (): Promise<HttpClient> => {
    const given = endpoint ?? defaults.endpoint
    const certificate = await readCertificateFile(args)
    if (certificate !== undefined) {
      const { host, port } = addressOf(given, defaults.ports.api)
      return environment.openNode({ kind: 'certificate', host, port, pem: certificate })
    }
    const token = await readToken(args)
    return environment.openNode(targetOf(given, token, defaults.socketPath, defaults.ports.api))
  }
  return new NodeClient(open, environment)
}

/**
 * Parses the endpoint and the token. Without an endpoint, the target is the node on this machine. Throws
 * JGD_USAGE.
 */
export function targetOf(
  endpoint: string | undefined,
  token: string | undefined,
  socketPath: string,
  apiPort: number,
): NodeTarget {
  const path = endpoint === undefined ? socketPath : /^unix:\/\/(\/.+)$/.exec(endpoint)?.[1]
  const accessHint =
    'on a machine of the cluster: jangada user add NAME, or jangada token --scope read'
  const parsed = token === undefined ? undefined : parseToken(token)
  if (token !== undefined && parsed?.use !== 'api') {
    throw usageError(
      'the token is not a complete API token; API tokens begin with A1.',
      path === undefined ? accessHint : rootNeedsNoToken,
    )
  }
  if (path !== undefined) {
    return { kind: 'socket', path, ...(parsed && { bearer: formatBearer(parsed) }) }
  }
  const address = addressOf(endpoint, apiPort)
  if (parsed === undefined) {
    throw usageError(
      'an https endpoint needs --cert-file, or an API token in --token-file or $JANGADA_TOKEN',
      accessHint,
    )
  }
  return { kind: 'tls', ...address, pin: parsed.pin, bearer: formatBearer(parsed) }
}

function addressOf(
  endpoint: string | undefined,
  apiPort: number,
): { readonly host: string; readonly port: number } {
  const match = /^(?:https:\/\/)?(\[[0-9a-fA-F:]+\]|[^/:@\s]+)(?::(\d{1,5}))?\/?$/.exec(
    endpoint ?? '',
  )
  const host = match?.[1]
  if (host === undefined) {
    throw usageError(`"${endpoint}" is not an endpoint`, 'use https://HOST:7381 or unix:///PATH')
  }
  return { host: host.replace(/^\[|\]$/g, ''), port: Number(match?.[2] ?? apiPort) }
}

const isSocket = (endpoint: string | undefined): boolean =>
  endpoint === undefined || endpoint.startsWith('unix://')

/**
 * The contents of `--cert-file`, or of `$JANGADA_CERT_FILE` if no token is given. Undefined if neither is
 * given, and for a socket: root needs no certificate there.
 */
async function readCertificateFile(
  args: Pick<GlobalArguments, 'environment' | 'endpoint' | 'token-file' | 'cert-file'>,
): Promise<string | undefined> {
  const { defaults, readFile } = args.environment
  const option = args['cert-file']
  if (option !== undefined && args['token-file'] !== undefined) {
    throw usageError('--cert-file and --token-file exclude each other')
  }
  if (isSocket(args.endpoint ?? defaults.endpoint)) {
    if (option === undefined) return undefined
    throw usageError(
      '--cert-file needs --endpoint https://HOST',
      'HOST must be a machine that may vote: the others cannot check certificates',
    )
  }
  const file = option ?? (isTokenGiven(args) ? undefined : defaults.certFile)
  if (file === undefined) return undefined
  const text = await readFile(file)
  if (text === undefined) throw usageError(`the certificate file ${file} does not exist`)
  return text
}

/** Encodes a segment of a URL path. */
export const encodeUrlPart = (text: string): string => encodeURIComponent(text)
