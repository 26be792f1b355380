/**
 * Runs a method for gRPC or for the gateway: checks the permissions, decodes the request, records writes in the audit
 * log, and encodes the response.
 */
import type { ApiScope } from '../../../../core/trust/token-check.ts'
import { sleep } from '../../../../ports/clock.ts'
import type { Caller } from '../../route.ts'
import type { EtcdClient } from '../exchange.ts'
import { ResponseBudget, type V3Node } from './call.ts'
import { type Codec, decode, encode } from './codecs.ts'
import { etcdError, toGrpcError } from './errors.ts'
import { auditUrl, type Method, type StreamMethod, type UnaryMethod } from './methods.ts'

/** Methods with the scope `open` need no credentials, so their requests must be cheap to decode. */
const openRequestBytesMax = 4096
const leaderCheckMs = 500
/**
 * A stream that requires a leader (gRPC metadata `hasleader`) ends when there has been no leader for this long. An
 * election takes less time.
 */
const leaderSilentMs = 2000

export interface Exchange<Output> {
  readonly node: V3Node
  readonly client: EtcdClient
  readonly codec: Codec<Output>
}

/** Rejects with `GrpcError`. */
export async function runUnary<Output>(
  { node, client, codec }: Exchange<Output>,
  method: UnaryMethod,
  input: Uint8Array,
): Promise<Output> {
  const { access, context } = node
  const responseBudget = new ResponseBudget(node)
  try {
    if (method.scope === 'open' && input.length > openRequestBytesMax) throw etcdError('tooLarge')
    let caller = await identify(node, client, method)
    const request = decode(codec, method.request, input)
    const write = method.describeWrite?.(request)
    if (write !== undefined && method.scope === 'read') {
      caller = await authorize(node, client, method, 'deploy')
    }
    if (node.isTermStale) await node.readTerm()
    const handle = (): Promise<object> =>
      method.handle({ node, client, caller, responseBudget }, request)
    // For local clients, the audit log records only the number of writes, so it does not need the keys.
    const url = auditUrl(method, client.mode === 'local' ? undefined : write)
    const response = await (write === undefined
      ? handle()
      : access.audited({ client, method: 'POST', url }, caller, handle))
    return await encode(codec, method.response, response, context.clock)
  } catch (error) {
    throw toGrpcError(error, context.log)
  } finally {
    responseBudget.releaseAll()
  }
}

function identify(node: V3Node, client: EtcdClient, method: Method): Promise<Caller> | Caller {
  if (method.scope !== 'open') return authorize(node, client, method, method.scope)
  const anonymous = { kind: 'anonymous' } as const
  if (client.bearer === undefined) return anonymous
  // Treat an invalid token as no token: a client still sends its expired token when it authenticates again.
  return authorize(node, client, method, 'read').catch(() => anonymous)
}

const authorize = (
  { access }: V3Node,
  client: EtcdClient,
  method: Method,
  scope: ApiScope,
): Promise<Caller> => access.authorize({ client, method: 'POST', url: auditUrl(method) }, scope)

/** Ends when `options.signal` aborts. Throws `GrpcError`. */
export async function* runStream<Output>(
  { node, client, codec }: Exchange<Output>,
  method: StreamMethod,
  inputs: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  options: { readonly signal: AbortSignal; readonly requiresLeader: boolean },
): AsyncGenerator<Output> {
  const outbox = new Outbox(options.signal)
  const { signal, send, sendLazily, fail } = outbox
  async function* requests(): AsyncGenerator {
    for await (const input of inputs) {
      if (signal.aborted) return
      yield decode(codec, method.request, input)
    }
  }
  async function render(build: UnsentResponse['build']): Promise<Output | undefined> {
    const responseBudget = new ResponseBudget(node)
    try {
      const response = await node.slices.runPiece(() =>
        signal.aborted ? undefined : build(responseBudget),
      )
      if (response === undefined) return undefined
      return await node.slices.runPiece(() =>
        encode(codec, method.response, response, node.context.clock),
      )
    } finally {
      responseBudget.releaseAll()
    }
  }
  try {
    const caller = await authorize(node, client, method, method.scope)
    const authorized = node.access.untilRevoked(client, caller, method.scope, signal)
    authorized.addEventListener('abort', () => fail(authorized.reason))
    if (options.requiresLeader) {
      await requireLeader(node)
      keepRequiringLeader(node, signal).catch(fail)
    }
    const call = { node, client, caller, signal, send, sendLazily, fail }
    method.handle(call, requests()).then(outbox.end, fail)
    for await (const { build, isLarge } of outbox.responses()) {
      if (node.isTermStale) await node.readTerm()
      const output = await (isLarge ? node.inTurn(() => render(build)) : render(build))
      if (output !== undefined) yield output
    }
  } catch (error) {
    throw toGrpcError(error, node.context.log)
  } finally {
    outbox.end()
  }
}

async function requireLeader({ context: { store } }: V3Node): Promise<void> {
  if ((await store.view()).staleForMs >= leaderSilentMs) throw etcdError('noLeader')
}

async function keepRequiringLeader(node: V3Node, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    await requireLeader(node)
    await sleep(node.context.clock, leaderCheckMs, signal)
  }
}

/** See `StreamCall.sendLazily`. */
interface UnsentResponse {
  readonly build: (responseBudget: ResponseBudget) => Promise<object | undefined>
  readonly isLarge: boolean
}

/** Passes the responses of a stream's handler to its reader. Each sender waits until its response is taken. */
class Outbox {
  readonly #ended = new AbortController()
  /** Invariant: at most one response for each sender, and none after the stream has ended. */
  readonly #waiting: { readonly response: UnsentResponse; readonly onTaken: () => void }[] = []
  #failure: { readonly error: unknown } | undefined
  #wake: (() => void) | undefined

  constructor(closed: AbortSignal) {
    if (closed.aborted) this.end()
    closed.addEventListener('abort', this.end, { signal: this.#ended.signal })
  }

  get signal(): AbortSignal {
    return this.#ended.signal
  }

  readonly send = (response: object): Promise<void> => this.sendLazily(async () => response, false)

  readonly sendLazily = (build: UnsentResponse['build'], isLarge: boolean): Promise<void> =>
    new Promise((onTaken) => {
      if (this.signal.aborted) onTaken()
      else this.#waiting.push({ response: { build, isLarge }, onTaken })
      this.#wake?.()
    })

  /** Has no effect after the stream has ended. */
  readonly fail = (error: unknown): void => {
    if (!this.signal.aborted) this.#failure = { error }
    this.end()
  }

  readonly end = (): void => {
    this.#ended.abort('closed')
    for (const { onTaken } of this.#waiting.splice(0)) onTaken()
    this.#wake?.()
  }

  async *responses(): AsyncGenerator<UnsentResponse> {
    while (!this.signal.aborted) {
      const next = this.#waiting.shift()
      if (next === undefined) await new Promise<void>((resolve) => (this.#wake = resolve))
      else {
        try {
          yield next.response
        } finally {
          next.onTaken()
        }
      }
    }
    if (this.#failure !== undefined) throw this.#failure.error
  }
}
