/**
 * Ends long requests whose token was revoked or has expired: watches, followed logs, exec sessions and
 * uploads. This happens in one place for all routes, including requests that a worker
 * has forwarded.
 */
import { type Clock, sleep } from '../../ports/clock.ts'
import { LazyDisconnect } from '../../base/concurrency/lazy-disconnect.ts'
import { JangadaError } from '../../base/errors.ts'
import { isRefusal } from './errors.ts'
import {
  type ApiClient,
  type RouteGroup,
  type ApiReply,
  type ApiRequest,
  type Caller,
  type ClientPermissions,
  type Route,
  type RoutePermissions,
  asByteStream,
} from './route.ts'

/** A revocation must take effect within a second. This interval leaves time to read the records. */
const checkEveryMs = 400

interface OpenRequest {
  readonly client: ApiClient
  /** The permissions that the client had when the request began. */
  readonly permissions: ClientPermissions
  readonly route: RoutePermissions
  readonly revoked: AbortController
}

export interface OpenRequestsOptions {
  readonly clock: Clock
  /** Rejects when the client is no longer allowed to send this request. Reads up-to-date records. */
  readonly authorize: (client: ApiClient, route: RoutePermissions) => Promise<Caller>
}

export class OpenRequests {
  readonly #options: OpenRequestsOptions
  /** The uploads and streamed responses in progress. A request can have one of each. */
  readonly #open = new Set<{ readonly request: OpenRequest }>()
  /** Stops the repeated checks. Undefined while no long request is open. */
  #checking: AbortController | undefined

  constructor(options: OpenRequestsOptions) {
    this.#options = options
  }

  /** Wraps the routes so that their long requests end when the caller loses access. */
  guardGroup(group: RouteGroup): RouteGroup {
    const routes = group.routes.map((route) => ({
      ...route,
      handler: (request: ApiRequest, reply: ApiReply): unknown => {
        const { caller } = request
        return 'permissions' in caller
          ? this.#handle(route, request, reply, caller.permissions)
          : route.handler(request, reply)
      },
    }))
    return { ...group, routes }
  }

  #handle(
    route: Route,
    request: ApiRequest,
    reply: ApiReply,
    permissions: ClientPermissions,
  ): unknown {
    const open = { client: request.client, permissions, route, revoked: new AbortController() }
    const upload = asByteStream(request.body)
    // `...request` would miss these fields, because fastify defines them in the prototype.
    const { method, url, params, query, headers, caller } = request
    const guarded: ApiRequest = {
      method,
      url,
      params,
      query,
      headers,
      caller,
      client: clientWith(open),
      body: upload === undefined ? request.body : untilAborted(upload, open.revoked.signal),
    }
    const respond = (): unknown => route.handler(guarded, this.#replyOf(open, reply))
    if (upload === undefined) return respond()
    const end = this.begin(open)
    return Promise.resolve().then(respond).finally(end)
  }

  #replyOf(open: OpenRequest, reply: ApiReply): ApiReply {
    const guarded: ApiReply = {
      code: (status) => {
        reply.code(status)
        return guarded
      },
      headers: (values) => {
        reply.headers(values)
        return guarded
      },
      type: (contentType) => {
        reply.type(contentType)
        return guarded
      },
      stream: (chunks, bufferedBytes) => {
        const begin = (): (() => void) => this.begin(open)
        return reply.stream(untilAborted(chunks, open.revoked.signal, begin), bufferedBytes)
      },
    }
    return guarded
  }

  /** Checks the caller's permissions repeatedly, until the client disconnects or the returned function is called. */
  begin(request: OpenRequest): () => void {
    const entry = { request }
    this.#open.add(entry)
    if (this.#checking === undefined) {
      this.#checking = new AbortController()
      void this.#checkUntil(this.#checking.signal)
    }
    const { disconnectSignal } = request.client
    const end = (): void => {
      disconnectSignal.removeEventListener('abort', end)
      this.#open.delete(entry)
      if (this.#open.size > 0) return
      this.#checking?.abort()
      this.#checking = undefined
    }
    // Once the client has disconnected, nothing reads the response to its end, so `end` would not be called.
    disconnectSignal.addEventListener('abort', end)
    if (disconnectSignal.aborted) end()
    return end
  }

  async #checkUntil(signal: AbortSignal): Promise<void> {
    for (;;) {
      await sleep(this.#options.clock, checkEveryMs, signal)
      if (signal.aborted) return
      const requests = [...this.#open].map(({ request }) => request)
      // Many requests may have the same token, so check each token only once.
      const byCredentials = Map.groupBy(requests, credentialsOf)
      await Promise.all([...byCredentials.values()].map((group) => this.#check(group)))
    }
  }

  async #check(requests: readonly OpenRequest[]): Promise<void> {
    const [first] = requests
    if (first === undefined) return
    try {
      const caller = await this.#options.authorize(first.client, first.route)
      const current = 'permissions' in caller ? caller.permissions : undefined
      for (const { permissions, revoked } of requests) {
        if (!hasSamePermissions(permissions, current)) revoked.abort(changedPermissionsError())
      }
    } catch (error) {
      // Other errors, such as a store that cannot be read, do not show that the client has lost access, so its requests
      // continue.
      if (!isRefusal(error)) return
      for (const { revoked } of requests) revoked.abort(error)
    }
  }
}

/**
 * A handler may have checked more than the scope of its route, so any change of the permissions ends the request.
 */
const hasSamePermissions = (
  before: ClientPermissions,
  current: ClientPermissions | undefined,
): boolean => JSON.stringify(before) === JSON.stringify(current)

const changedPermissionsError = (): JangadaError =>
  new JangadaError('JGD_FORBIDDEN', 'the permissions of this client have changed', {
    hint: 'send the request again',
  })

const credentialsOf = ({ client: { bearer }, route }: OpenRequest): string =>
  [bearer, route.access, route.allowsLimitedTokens].join(' ')

/** Copies the client, with a `disconnectSignal` that also aborts when its access is revoked. */
function clientWith({ client, revoked }: OpenRequest): ApiClient {
  const { listener, address, localAddress, bearer } = client
  const base = new LazyDisconnect(() => AbortSignal.any([client.disconnectSignal, revoked.signal]))
  return Object.assign(base, { listener, address, localAddress, bearer })
}

/**
 * Passes `items` through until `signal` aborts. Then reads reject with the abort reason, even a read in progress.
 * `begin` is called before the first read, and the function that it returns is called at the end.
 */
function untilAborted<T>(
  items: AsyncIterable<T>,
  signal: AbortSignal,
  begin: () => () => void = () => () => undefined,
): AsyncIterableIterator<T> {
  const iterator = items[Symbol.asyncIterator]()
  let end: (() => void) | undefined
  let fail: (reason: unknown) => void = () => undefined
  const stop = (): void => {
    signal.removeEventListener('abort', onAbort)
    end?.()
  }
  const onAbort = (): void => {
    stop()
    fail(signal.reason)
    // If a generator is waiting for data, it handles `return` only after the wait ends. The `disconnectSignal` from
    // `clientWith` ends the wait.
    iterator.return?.().catch(() => undefined)
  }
  const start = (): (() => void) => {
    signal.addEventListener('abort', onAbort, { once: true })
    return begin()
  }
  return {
    next: async () => {
      signal.throwIfAborted()
      end ??= start()
      // Do not race every read against one shared promise: `Promise.race` would keep each result in memory.
      const result = await new Promise<IteratorResult<T>>((resolve, reject) => {
        fail = reject
        iterator.next().then(resolve, reject)
      }).catch((error: unknown) => {
        stop()
        throw error
      })
      if (result.done === true) stop()
      return result
    },
    return: async () => {
      stop()
      await iterator.return?.()
      return { done: true, value: undefined }
    },
    [Symbol.asyncIterator]() {
      return this
    },
  }
}
