/**
 * The API as a fastify app. `node/api` defines the routes as plain data: method, URL, permissions, schemas,
 * handler. This file registers them, and tells fastify how to read bodies and how to report errors.
 */
import type { IncomingHttpHeaders, Server } from 'node:http'
import type { Socket } from 'node:net'
import { Readable } from 'node:stream'
import type {
  FastifyError,
  FastifyHttpOptions,
  FastifyInstance,
  FastifyReply,
  FastifyRequest,
} from 'fastify'
import { JangadaError } from '../../base/errors.ts'
import type { Api, RouteGroup } from '../../node/api/api.ts'
import type { ApiClient, ApiListener, ApiReply, Caller, Route } from '../../node/api/route.ts'
import { crossOriginError } from './cross-origin.ts'
import { toSlices } from './responses.ts'

declare module 'fastify' {
  interface FastifyRequest {
    client: ApiClient
    caller: Caller
    /** True once the handler has begun to stream its response. */
    isStreaming: boolean
    /** The bytes of a streamed response that stay in memory until the client has read them. */
    bufferedBytes: number | undefined
  }
  interface FastifyContextConfig {
    sendsFiles?: boolean
  }
  interface FastifyReply {
    stream: ApiReply['stream']
  }
}

export interface RegisterOptions {
  readonly listener: ApiListener
  readonly clientOf: (request: FastifyRequest, reply: FastifyReply) => ApiClient
  /**
   * The time limit for the arrival of a body. A body that is read as a stream may take longer, but must make
   * progress within this time.
   */
  readonly bodyDeadlineMs: number
}

/** The largest body that is not a stream, in bytes. This is four times the size limit for unit files. */
export const bodyBytesMax = 1_048_576
/**
 * The largest body for routes without authentication. A machine's request to join is only a few thousand bytes long.
 */
const unauthenticatedBodyBytesMax = 65_536
/** Longer than any name in a URL. */
const parameterLengthMax = 4096
/** An upload that sends fewer bytes than this in `bodyDeadlineMs` (normally 15 s) has stalled. */
const progressBytes = 16_384
/** After an upload is refused, the connection stays open this long, so that the client can read the response. */
const lingerMs = 2000
const methods = ['GET', 'POST', 'PUT', 'PATCH', 'DELETE'] as const

/** Creates an app without routes. `server` holds the fastify options for Node's HTTP server. */
export async function createApp(
  api: Api,
  server: FastifyHttpOptions<Server>,
): Promise<FastifyInstance> {
  const { fastify } = await import('fastify')
  // Without these two functions, fastify would load its own schema compilers, which take several megabytes on every
  // machine.
  const compilers: object = {
    buildValidator: () => api.compileSchema,
    buildSerializer: () => () => JSON.stringify,
  }
  const app = fastify({
    ...server,
    routerOptions: { maxParamLength: parameterLengthMax },
    schemaController: { compilersFactory: compilers },
    // These errors occur before a route is found: for example, the path has invalid percent-encoding.
    frameworkErrors: (error, request: FastifyRequest, reply: FastifyReply) => {
      const group = api.groups.findLast(({ prefix }) => request.url.startsWith(prefix))
      reply.send(group?.toErrorBody(toJangadaError(error, request), request, reply))
    },
  })
  app.addHook('onRequest', ignoreAfterClose)
  app.addHook('onSend', dropUnreadBody)
  return app
}

/** Call this after all hooks have been added to the app. */
export async function registerApi(
  app: FastifyInstance,
  api: Api,
  { listener, clientOf, bodyDeadlineMs }: RegisterOptions,
): Promise<void> {
  // Each route reads bodies in its own way, and the body of a request without a route is not read.
  app.removeAllContentTypeParsers()
  app.decorateRequest('client')
  app.decorateRequest('caller')
  app.decorateRequest('isStreaming', false)
  app.decorateRequest('bufferedBytes')
  app.decorateReply('stream', streamOf)
  app.addHook('onRequest', (request, reply, done) => {
    request.client = clientOf(request, reply)
    done(crossOriginError(request.method, request.headers))
  })
  for (const group of api.groups) {
    const routes = group.routes.filter((route) => isServedOn(listener, route))
    if (routes.length === 0) continue
    const register = async (scope: FastifyInstance): Promise<void> => {
      registerErrorHandlers(scope, group)
      for (const [bodyFormat, sameFormat] of Map.groupBy(
        routes,
        (route) => route.bodyFormat ?? 'json',
      )) {
        const addRoutes = async (inner: FastifyInstance): Promise<void> => {
          registerBodyParsers(inner, bodyFormat, bodyDeadlineMs)
          for (const route of sameFormat) addRoute(inner, api, group, route)
        }
        await scope.register(namePlugin(bodyFormat, addRoutes))
      }
    }
    if (group.prefix === '') await register(app)
    else await app.register(namePlugin(group.prefix, register), { prefix: group.prefix })
  }
}

/** Naming a plugin saves time: without a name, fastify searches all loaded modules for the plugin's file name. */
const namePlugin = <Plugin extends object>(name: string, plugin: Plugin): Plugin =>
  Object.assign(plugin, { [Symbol.for('fastify.display-name')]: name })

const isServedOn = (listener: ApiListener, { listeners }: Route): boolean =>
  listeners?.includes(listener) ?? listener !== 'plain'

function registerErrorHandlers(scope: FastifyInstance, group: RouteGroup): void {
  scope.setErrorHandler((error, request, reply) => {
    // If a stream failed before its first byte, its handler has already set another content type.
    reply.type('application/json; charset=utf-8')
    return group.toErrorBody(toJangadaError(error, request), request, reply)
  })
  scope.setNotFoundHandler((request) => {
    const [url = ''] = request.url.split('?', 1)
    const allowed = methods.filter((method) => scope.findRoute({ method, url }) !== null)
    throw group.notFound(request, allowed)
  })
}

function addRoute(
  scope: FastifyInstance,
  api: Api,
  { answersHead }: RouteGroup,
  route: Route,
): void {
  const { method, url, schema, access, sendsFiles = false } = route
  scope.route({
    method,
    url,
    schema,
    config: { sendsFiles },
    exposeHeadRoute: answersHead && method === 'GET',
    bodyLimit: access === 'open' ? unauthenticatedBodyBytesMax : bodyBytesMax,
    // Authorize before the body is read, so that the body of an unauthorized request is never buffered.
    onRequest: async (request: FastifyRequest) => {
      request.caller = await api.authorize(request.client, route)
    },
    // Authorize again after the body, because the caller's access may have been revoked during a slow upload.
    preHandler: async (request: FastifyRequest) => {
      if (announcesBody(request.headers)) {
        request.caller = await api.authorize(request.client, route)
      }
    },
    handler: (request, reply) => route.handler(request, reply),
  })
}

/**
 * A body without a content type is read as JSON. An empty JSON body counts as no body; fastify's own parser
 * would refuse it.
 */
function registerBodyParsers(
  scope: FastifyInstance,
  bodyFormat: NonNullable<Route['bodyFormat']>,
  deadlineMs: number,
): void {
  if (bodyFormat === 'text') {
    scope.addHook('preParsing', (request, reply, _payload, done) => {
      refuseLateBody(request, reply, deadlineMs)
      done()
    })
    scope.addContentTypeParser('*', { parseAs: 'string' }, (_request, text, done) =>
      done(null, text),
    )
    return
  }
  scope.addHook('onRequest', ({ headers }, _reply, done) => {
    headers['content-type'] ??= 'application/json'
    done()
  })
  scope.addHook('preParsing', (request, reply, _payload, done) => {
    if (isJson(request)) refuseLateBody(request, reply, deadlineMs)
    done()
  })
  const parse = scope.getDefaultJsonParser('error', 'error')
  scope.addContentTypeParser('application/json', { parseAs: 'string' }, (request, text, done) => {
    if (text === '') done(null)
    else void parse(request, text as string, done)
  })
  if (bodyFormat === 'json') return
  // `destroyOnReturn: false` keeps the connection open when the handler stops reading early, because the response has
  // yet to be sent.
  scope.addContentTypeParser('*', (request, payload, done) =>
    done(
      null,
      refuseStalledUpload(request, payload.iterator({ destroyOnReturn: false }), deadlineMs),
    ),
  )
}

const isJson = ({ mediaType }: FastifyRequest): boolean => mediaType === 'application/json'

function refuseLateBody({ raw }: FastifyRequest, reply: FastifyReply, deadlineMs: number): void {
  if (raw.complete || !announcesBody(raw.headers)) return
  const timer = setTimeout(() => {
    const seconds = deadlineMs / 1000
    void reply.send(new JangadaError('JGD_TOO_SLOW', `the body did not arrive within ${seconds} s`))
  }, deadlineMs)
  const stop = (): void => clearTimeout(timer)
  raw.once('end', stop).once('close', stop)
}

/**
 * An upload has no time limit, but at least `progressBytes` must arrive per `deadlineMs` of waiting for the client.
 * This rule ends once the handler begins to respond, because the client may then be an idle terminal.
 */
async function* refuseStalledUpload(
  request: FastifyRequest,
  chunks: AsyncIterator<Uint8Array>,
  deadlineMs: number,
): AsyncGenerator<Uint8Array> {
  let waitedMs = 0
  let bytes = 0
  try {
    for (;;) {
      const startedMs = performance.now()
      const next = await readNextInTime(request, chunks, deadlineMs - waitedMs)
      if (next.done === true) return
      waitedMs += performance.now() - startedMs
      bytes += next.value.length
      if (bytes >= progressBytes) {
        bytes = 0
        waitedMs = 0
      }
      yield next.value
    }
  } finally {
    // Without `await`, because a read may be in progress and would never end.
    void chunks.return?.()
  }
}

async function readNextInTime<T>(
  request: FastifyRequest,
  chunks: AsyncIterator<T>,
  remainingMs: number,
): Promise<IteratorResult<T>> {
  const { promise: timedOut, reject } = Promise.withResolvers<never>()
  const timer = setTimeout(() => {
    const message = 'the client has stopped sending, or sends too slowly'
    if (!request.isStreaming) reject(new JangadaError('JGD_TOO_SLOW', message))
  }, remainingMs)
  try {
    return await Promise.race([chunks.next(), timedOut])
  } catch (error) {
    throw toJangadaError(error, request)
  } finally {
    clearTimeout(timer)
  }
}

/**
 * Whether a request has a body (RFC 9112, section 6). A request without a body gets no time limit: Node marks
 * it as complete only after the first handlers have run, so the limit could cut off a long response, such as a boot file.
 */
const announcesBody = (headers: IncomingHttpHeaders): boolean =>
  headers['transfer-encoding'] !== undefined || Number(headers['content-length'] ?? 0) > 0

/**
 * A client that is still sending its body would not read the response. So the rest of the body is discarded, and the
 * connection closes after the response. Streamed responses are exempt, because they may read the body as they go.
 */
function dropUnreadBody(
  { raw }: FastifyRequest,
  reply: FastifyReply,
  payload: unknown,
  done: (error: null, payload: unknown) => void,
): void {
  if (!raw.complete && !(payload instanceof Readable)) {
    raw.resume()
    reply.header('connection', 'close')
    enableLingeringClose(raw.socket)
  }
  done(null, payload)
}

/**
 * Node closes the socket as soon as the response is sent. The client's next write would then fail, and most clients
 * report that error instead of the response. So keep reading the socket for a while (RFC 9112, section 9.6).
 */
function enableLingeringClose(socket: Socket): void {
  socket.destroySoon = () => {
    socket.end()
    setTimeout(() => socket.destroy(), lingerMs).unref()
  }
}

/** A request that arrives after `enableLingeringClose` must not be executed, because it would get no response. */
function ignoreAfterClose({ raw }: FastifyRequest, reply: FastifyReply, done: () => void): void {
  if (!raw.socket.writableEnded) return done()
  reply.hijack()
  raw.socket.destroy()
}

/** Implements `reply.stream`. Reads at most one chunk ahead, so that a slow client slows down the source. */
function streamOf(
  this: FastifyReply,
  chunks: AsyncIterable<Uint8Array | string>,
  bufferedBytes?: number,
): Readable | undefined {
  if (this.request.method !== 'HEAD') {
    this.request.isStreaming = true
    this.request.bufferedBytes = bufferedBytes
    return Readable.from(toSlices(chunks, this.request), { objectMode: true, highWaterMark: 1 })
  }
  // A response to HEAD has no body, so no client would read the stream or end it.
  chunks[Symbol.asyncIterator]()
    .return?.()
    .catch(() => undefined)
  return undefined
}

/** Converts the errors of fastify and of the request's connection to Jangada error codes. */
function toJangadaError(error: unknown, { url, routeOptions, raw }: FastifyRequest): unknown {
  if (error === raw.errored) {
    return new JangadaError('JGD_BAD_REQUEST', 'the connection ended before the body had arrived')
  }
  const { code, statusCode, message } = error as Partial<FastifyError>
  switch (code) {
    case 'FST_ERR_BAD_URL':
      return new JangadaError('JGD_BAD_REQUEST', 'the percent-encoding of the path is not valid')
    case 'FST_ERR_CTP_INVALID_JSON_BODY':
      return new JangadaError('JGD_BAD_REQUEST', 'the body is not valid JSON')
    case 'FST_ERR_CTP_BODY_TOO_LARGE': {
      const limit = `the body of this request may have at most ${routeOptions.bodyLimit} bytes`
      return new JangadaError('JGD_TOO_LARGE', limit)
    }
    case 'FST_ERR_CTP_INVALID_MEDIA_TYPE':
      return new JangadaError('JGD_MEDIA_TYPE', `${url} reads no body of this content type`, {
        hint: 'send JSON, with the header "content-type: application/json"',
      })
    default: {
      const isClientError = code?.startsWith('FST_') === true && (statusCode ?? 500) < 500
      return isClientError ? new JangadaError('JGD_BAD_REQUEST', message ?? code) : error
    }
  }
}
