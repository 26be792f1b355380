/**
 * Caches responses of the node's own API for the pages that need more than records: graphs, boots, and the reasons for
 * a placement. A page gets the last response at once, and a new one is fetched in the background. So a slow machine
 * never delays a page. The routes check the viewer's permissions, as they do for any other client.
 */
import { setNewest } from '../../../base/collections/set-newest.ts'
import { fromUtf8 } from '../../../base/encoding/bytes.ts'
import { assert } from '../../../base/assert.ts'
import { JangadaError } from '../../../base/errors.ts'
import { TokenBucket } from '../../../base/concurrency/token-bucket.ts'
import { includesScope } from '../../../core/trust/token-check.ts'
import { limitsOf } from '../../../core/trust/token-limits.ts'
import { RecordedReply, requireValid } from '../call-route.ts'
import type { ApiContext } from '../context.ts'
import { codedError } from '../errors.ts'
import { acceptsLimits, type ClientPermissions, type Route } from '../route.ts'

/** The maximum number of cached responses. The least recently used one is dropped first. */
const responsesMax = 512
/** Requests beyond these limits wait for the next refresh of their page. */
const runningMax = 8
const requestsPerSecond = 20
const requestsBurst = 64
/** The delay before a retry after a transient error (status 5xx), such as an unreachable machine. */
const retryMs = 1000
/** Limits the cost of slow requests: with a factor of 10, a request that takes 1 s runs at most every 10 s. */
const refreshIntervalFactor = 10
/**
 * If a request's `maxAgeMs` is at least this long, a routine refresh does not update the browsers immediately. The new
 * response goes out with the dashboard's next periodic update (tick).
 */
const slowMaxAgeMs = 5000

export interface CachedRequest {
  /** The URL of a GET route, with the names of its parameters. */
  readonly url: string
  readonly params?: Readonly<Record<string, string>>
  readonly query?: Readonly<Record<string, string>>
  /** Set if the route responds with JSON Lines. They are parsed into an array. */
  readonly hasLines?: true
  readonly maxAgeMs: number
  /** A change of this value makes the response stale before `maxAgeMs` have passed. */
  readonly dependsOn?: unknown
}

/** Both fields are undefined until the first response has arrived. */
export interface CachedResponse<T> {
  readonly value?: T
  readonly error?: JangadaError
}

interface Entry {
  response: CachedResponse<unknown>
  isRunning: boolean
  dependsOn: unknown
  /** On the monotonic clock. */
  staleAtMs: number
  noRefreshBeforeMs: number
}

export class ApiCache {
  readonly #context: ApiContext
  readonly #routes: readonly Route[]
  readonly #onResponse: (isUrgent: boolean) => void
  readonly #entries = new Map<string, Entry>()
  readonly #rateLimit: TokenBucket
  #running = 0

  constructor(
    context: ApiContext,
    routes: readonly Route[],
    onResponse: (isUrgent: boolean) => void,
  ) {
    this.#context = context
    this.#routes = routes
    this.#onResponse = onResponse
    this.#rateLimit = new TokenBucket(requestsPerSecond, requestsBurst, context.clock.monotonicMs())
  }

  /**
   * Returns the cached response. `isRefreshing` is true if a newer one is being fetched. In that case, `onResponse` is
   * called when the fetch ends.
   */
  get<T>(
    permissions: ClientPermissions,
    request: CachedRequest,
  ): CachedResponse<T> & { readonly isRefreshing: boolean } {
    const { url, params, query, dependsOn } = request
    const route = this.#routes.find((each) => each.method === 'GET' && each.url === url)
    assert(route !== undefined, `the API has the route ${url}`)
    const error = refusalOf(route, permissions)
    if (error !== undefined) return { error, isRefreshing: false }
    const entry = this.#entryOf(JSON.stringify([permissions, url, params, query]))
    const nowMs = this.#context.clock.monotonicMs()
    const isStale = nowMs >= entry.staleAtMs || dependsOn !== entry.dependsOn
    const isDue = isStale && nowMs >= entry.noRefreshBeforeMs && !entry.isRunning
    if (isDue && this.#running < runningMax && this.#rateLimit.take(nowMs)) {
      void this.#refresh(entry, request, () => call(route, permissions, request))
    }
    return { ...(entry.response as CachedResponse<T>), isRefreshing: entry.isRunning }
  }

  #entryOf(key: string): Entry {
    const entry = this.#entries.get(key) ?? {
      response: {},
      isRunning: false,
      dependsOn: undefined,
      staleAtMs: -Infinity,
      noRefreshBeforeMs: -Infinity,
    }
    setNewest(this.#entries, key, entry, responsesMax)
    return entry
  }

  async #refresh(
    entry: Entry,
    request: CachedRequest,
    read: () => Promise<unknown>,
  ): Promise<void> {
    const { clock } = this.#context
    const startMs = clock.monotonicMs()
    const isRoutineRefresh =
      entry.response.value !== undefined && entry.dependsOn === request.dependsOn
    entry.isRunning = true
    this.#running += 1
    const response: CachedResponse<unknown> = await read().then(
      (value) => ({ value }),
      (error: unknown) => ({ error: codedError(this.#context, { method: 'GET' }, error) }),
    )
    this.#running -= 1
    const endMs = clock.monotonicMs()
    entry.isRunning = false
    if ((response.error?.status ?? 200) >= 500) {
      if (entry.response.value === undefined) entry.response = response
      entry.noRefreshBeforeMs = endMs + retryMs
    } else {
      entry.response = response
      entry.dependsOn = request.dependsOn
      entry.staleAtMs = startMs + request.maxAgeMs
      entry.noRefreshBeforeMs = startMs + refreshIntervalFactor * (endMs - startMs)
    }
    this.#onResponse(!isRoutineRefresh || request.maxAgeMs < slowMaxAgeMs)
  }
}

function refusalOf(
  { access, allowsLimitedTokens }: Route,
  permissions: ClientPermissions,
): JangadaError | undefined {
  assert(access !== 'open' && access !== 'machine', 'the dashboard asks only routes with a scope')
  if (permissions.scope === 'machine' || !includesScope(permissions.scope, access)) {
    return new JangadaError('JGD_FORBIDDEN', `this page needs the scope ${access}`, {
      hint: `sign in with a token that has it: jangada token add --scope ${access}`,
    })
  }
  if (acceptsLimits(allowsLimitedTokens, permissions) || limitsOf(permissions) === undefined)
    return undefined
  return new JangadaError('JGD_FORBIDDEN', 'this page concerns the whole cluster', {
    hint: 'sign in with a token that was created without --units, --machines and --project',
  })
}

/**
 * Calls the route's handler with the viewer's permissions. The request carries no token. So if the
 * handler authenticates the client again to check for a higher scope, that check fails.
 */
async function call(
  route: Route,
  permissions: ClientPermissions,
  request: CachedRequest,
): Promise<unknown> {
  const { url, params = {} } = request
  const query = requireValid('querystring', route.schema.querystring, {
    ...request.query,
  })
  const { signal: disconnectSignal } = new AbortController()
  const client = { listener: 'tls', address: '', localAddress: '', disconnectSignal } as const
  const caller = { kind: 'token', id: 'dashboard', permissions } as const
  const routeRequest = {
    method: 'GET',
    url,
    params,
    query,
    body: undefined,
    headers: {},
    client,
    caller,
  }
  const reply = new RecordedReply()
  const { value, chunks } = reply.toResponse(await route.handler(routeRequest, reply))
  if (chunks === undefined) return value
  let text = ''
  for await (const chunk of chunks) text += typeof chunk === 'string' ? chunk : fromUtf8(chunk)
  return JSON.parse(request.hasLines ? `[${text.trimEnd().replaceAll('\n', ',')}]` : text)
}
