/**
 * The API client that the commands use. Its methods are generated from the OpenAPI document, and this file sends their
 * requests. Error responses become a `JangadaError`.
 */
import { readAtMost, fromUtf8 } from '../../base/encoding/bytes.ts'
import { parseJson } from '../../base/encoding/parse-json.ts'
import { describeError, type ErrorBody, isJangadaError, JangadaError } from '../../base/errors.ts'
import type { Listing } from '../../node/api/response-schemas.ts'
import type { ClientRequest, ClientResponse, HttpClient } from '../../ports/network/http-client.ts'
import type { GlobalArguments } from './command.ts'
import { connect, type ConnectionArguments } from './connection.ts'
import type { CliEnvironment } from './environment.ts'
import { type OperationRequest, Operations, type RequestQuery } from './generated/api.ts'
import type { NamePrinter, TextKind } from './name-printer.ts'
import type { KnownService } from '../../core/units/name-meanings.ts'
import { despiteElection, type ElectionWait, electionWaitMsDefault } from './election-wait.ts'

/** With `--no-block` or `--no-wait`, a command waits through an election, but not through an outage. */
const nonBlockingWaitMsMax = 20_000

/** The query type of an operation. Use it only for operations whose only argument is the query. */
export type QueryOf<Name extends keyof Operations> = NonNullable<Parameters<Operations[Name]>[0]>

/** Larger than any response, even a list of 100,000 units with long names. */
const responseBytesMax = 256 * 1024 * 1024

/** The keys and values of users are printed unchanged. */
const pathsWithoutMessages = /^\/v1\/(?:kv|names)\b/
const pathsWithHistory = /^\/v1\/(?:events|audit)\b/

const outageCodes = new Set([
  'JGD_UNREACHABLE',
  'JGD_NO_QUORUM',
  'JGD_OVERLOADED',
  'JGD_SHUTTING_DOWN',
])
/** Whether the same request may succeed after an election, or after the node has restarted. */
export const isOutage = (error: unknown): boolean =>
  isJangadaError(error) && outageCodes.has(error.code)

/** For a request that only looks up names. The command itself may succeed without them, or has a better error. */
export function ignoreRefusal(error: unknown): undefined {
  if (!isJangadaError(error) || isOutage(error)) throw error
}

const outagePauseMs = 1000
/** The longest outage to wait for: enough for a reboot of the node's machine. */
export const outageMsMax = 300_000

/** Repeats a read during an outage, until `givesUp`. The cluster carries on without the command. */
export async function despiteOutage<T>(
  { environment }: Pick<GlobalArguments, 'environment'>,
  read: () => Promise<T>,
  givesUp = (outageMs: number) => outageMs > outageMsMax,
): Promise<T> {
  const { signal, monotonicMs, stderr, sleep } = environment
  for (let isFirst = true, sinceMs = monotonicMs(); ; isFirst = false) {
    try {
      return await read()
    } catch (error) {
      if (!isOutage(error) || signal.aborted || givesUp(monotonicMs() - sinceMs)) throw error
      if (isFirst) stderr(`warning: ${describeError(error)}. Still waiting\n`)
    }
    await sleep(outagePauseMs)
  }
}

export class NodeClient extends Operations {
  readonly #open: () => Promise<HttpClient>
  #http: Promise<HttpClient> | undefined
  readonly #environment: Pick<CliEnvironment, 'signal' | 'stderr'>
  readonly #names: NamePrinter | undefined
  readonly #electionWait: ElectionWait | undefined
  #hasWarned = false

  /** `open` is called at the first request. `names` is undefined if the output is for a program. */
  constructor(
    open: () => Promise<HttpClient>,
    environment: Pick<CliEnvironment, 'signal' | 'stderr'>,
    names?: NamePrinter,
    electionWait?: ElectionWait,
  ) {
    super()
    this.#open = open
    this.#environment = environment
    this.#names = names
    this.#electionWait = electionWait
  }

  warn(message: string): void {
    this.#environment.stderr(`warning: ${message}\n`)
  }

  async readNames(query: QueryOf<'listNames'> = {}): Promise<readonly KnownService[]> {
    const { services } = await this.listNames(query)
    this.#names?.learn(services)
    return services
  }

  /** Prepares the printer for the names in `text`. Commands need this only for the messages in a stream. */
  async learnNamesIn(text: string, kind: TextKind = {}): Promise<void> {
    try {
      await this.#names?.learnNamesIn(text, (query) => this.readNames(query), kind)
    } catch (error) {
      // The command has its response, and can print the names of units.
      if (!isJangadaError(error)) throw error
    }
  }

  protected override async requestJson<Body>(request: OperationRequest): Promise<Body> {
    const send = async (): Promise<Body> => this.#read<Body>(request, await this.#send(request))
    return this.#electionWait ? despiteElection(this.#electionWait, request, send) : send()
  }

  /** The response can be read while a streamed request body is still being sent. */
  protected override async requestStream(
    request: OperationRequest,
  ): Promise<AsyncIterable<Uint8Array>> {
    const response = await this.#send(request)
    if (response.status >= 400) await this.#read(request, response)
    return response.chunks
  }

  async #send({ method, path, query = {}, body }: OperationRequest): Promise<ClientResponse> {
    this.#http ??= this.#open()
    return (await this.#http).request({
      method,
      path: path + formatQuery(query),
      ...(body !== undefined && { body: bodyOf(body) }),
      signal: this.#environment.signal,
    })
  }

  async #read<T>({ path }: OperationRequest, response: ClientResponse): Promise<T> {
    const text = await readAll(response)
    if (!pathsWithoutMessages.test(path))
      await this.learnNamesIn(text, {
        isRefusal: response.status >= 400,
        isHistory: pathsWithHistory.test(path),
      })
    const value = parseJson(text)
    if (response.status >= 400) {
      const { error } = (value ?? {}) as { error?: ErrorBody | string }
      if (typeof error === 'object') throw JangadaError.fromBody(error)
      // While its listener closes, the web server refuses requests with a 503 that has no error code.
      if (response.status === 503) {
        throw new JangadaError('JGD_UNREACHABLE', 'the node does not accept requests now', {
          hint: 'it may be restarting: try again',
        })
      }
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

/** For example `?a=1&b=2`. Undefined values are left out, and a list becomes one `name=value` pair per element. */
function formatQuery(query: RequestQuery): string {
  const pairs = Object.entries(query).flatMap(([name, values = []]) =>
    [values].flat().map((value) => `${name}=${encodeURIComponent(value)}`),
  )
  return pairs.length === 0 ? '' : `?${pairs.join('&')}`
}

const bodyOf = (body: object): NonNullable<ClientRequest['body']> =>
  Symbol.asyncIterator in body
    ? { kind: 'stream', chunks: body as AsyncIterable<Uint8Array> }
    : { kind: 'json', value: body }

async function readAll({ chunks }: ClientResponse): Promise<string> {
  const body = await readAtMost(chunks, responseBytesMax)
  if (body !== undefined) return fromUtf8(body)
  throw new JangadaError('JGD_TOO_LARGE', 'the response of the node is larger than 256 MiB')
}

/**
 * Returns a client for the node that `connection.ts` chooses. The client's first request rejects with JGD_USAGE when
 * the endpoint or the token is not valid, and with JGD_NOT_FOUND for an unknown context. Requests wait for a leader for
 * `timeoutMs`, by default for Compose's `--wait-timeout`.
 */
export const openNode = (
  args: ConnectionArguments &
    Pick<GlobalArguments, 'environment' | 'json' | 'shared'> & {
      readonly 'wait-timeout'?: number
      readonly block?: unknown
      readonly wait?: unknown
    },
  timeoutMs = (args['wait-timeout'] ?? 0) * 1000 || electionWaitMsDefault,
): NodeClient =>
  new NodeClient(
    () => (args.shared.client ??= connect(args)),
    args.environment,
    args.json ? undefined : args.environment.names,
    {
      environment: args.environment,
      timeoutMs:
        args.block === false || args.wait === false
          ? Math.min(timeoutMs || Infinity, nonBlockingWaitMsMax)
          : timeoutMs,
      isQuiet: args.json === true,
      shared: args.shared,
    },
  )
