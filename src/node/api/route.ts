/**
 * A route of the HTTP API as plain data. `platform/http/app.ts` registers the routes with fastify, and the
 * simulation calls them without a server. A handler has the form of fastify's handlers: it returns the response body,
 * or throws. It uses only the part of fastify's request and reply that is declared here.
 */
import type { Static, TSchema } from 'typebox'
import type { ErrorCode } from '../../base/errors.ts'
import type { TokenRecord } from '../../core/records/schemas/trust.ts'
import type { ApiScope } from '../../core/trust/token-check.ts'
import type { PeerIdentity } from '../../ports/network/streams.ts'
import type { BodyOf, Responses } from './responses.ts'
import { limitsOf } from '../../core/trust/token-limits.ts'
import type { Permissions } from '../workloads/permissions.ts'

export type ApiListener =
  /** 7380: plain HTTP, read-only, no credentials. */
  | 'plain'
  /** 7381: TLS 1.3. */
  | 'tls'
  /** The unix socket, which only root can open. */
  | 'socket'

/** The client that sent a request, and the connection that it used. */
export interface ApiClient {
  readonly listener: ApiListener
  readonly address: string
  /** The local address of the connection. It identifies the network interface that the client connected to. */
  readonly localAddress: string
  /** The token: the text after `Bearer` in the Authorization header, or a browser's password. */
  readonly bearer?: string | undefined
  /**
   * The machine in the client certificate. The API still checks that the machine's admission record
   * lists the key.
   */
  readonly machine?: PeerIdentity
  /** Set when the client certificate does not belong to this cluster. */
  readonly certificateError?: { readonly code: ErrorCode; readonly message: string }
  /** Aborts when the client disconnects, and when this node stops. */
  readonly disconnectSignal: AbortSignal
  /** Resets the connection, which closes it at both ends immediately. Data that the client has not received is lost. */
  readonly resetConnection?: () => void
  /**
   * Call this once the client is authenticated, for example by the voter to which its request was forwarded.
   * Stricter limits apply until then.
   */
  readonly markAuthenticated?: () => void
}

/** The permissions of a token: see `core/records/schemas/trust.ts`. */
export type ClientPermissions = Pick<
  TokenRecord,
  'scope' | 'privileged' | 'hostUnits' | 'units' | 'machines' | 'project'
>

/** The identity behind a request, as `auth.ts` has authenticated it. */
export type Caller =
  /** Root on this machine, over the socket. */
  | { readonly kind: 'root' }
  /** A client with an API token. */
  | {
      readonly kind: 'token'
      readonly id: string
      readonly name?: string | undefined
      readonly permissions: ClientPermissions
    }
  | { readonly kind: 'machine'; readonly machineId: string }
  /**
   * The caller of an `open` route. A restricted worker also uses this kind for a request that it forwards to a voter,
   * which then authenticates the request.
   */
  | { readonly kind: 'anonymous' }

export function permissionsOf(caller: Caller): Permissions {
  if (caller.kind !== 'token') {
    const isRoot = caller.kind === 'root'
    return {
      isPrivileged: isRoot,
      mayUseHostUnits: isRoot,
      limits: undefined,
      hasOnlyMonitorScope: false,
    }
  }
  const { scope, privileged, hostUnits } = caller.permissions
  const mayUseHostUnits = scope === 'admin' || (scope === 'deploy' && hostUnits === true)
  return {
    isPrivileged: mayUseHostUnits || (scope === 'deploy' && privileged === true),
    mayUseHostUnits,
    limits: limitsOf(caller.permissions),
    hasOnlyMonitorScope: scope === 'monitor',
  }
}

export const isAdministrator = (caller: Caller): boolean =>
  caller.kind === 'root' || ('permissions' in caller && caller.permissions.scope === 'admin')

/**
 * The permission that a route requires.
 * - `open`: no authentication, or the handler checks a credential in the request itself.
 * - `machine`: the certificate of an admitted machine.
 * - The others: a token with at least that scope.
 */
export type Access = 'open' | 'machine' | ApiScope

/** The parameters of a URL: `/v1/units/:name` has `name`. */
type Params<Url extends string> = Url extends `${string}:${infer Name}/${infer Rest}`
  ? Readonly<Record<Name, string>> & Params<Rest>
  : Url extends `${string}:${infer Name}`
    ? Readonly<Record<Name, string>>
    : unknown

export interface ApiRequest<
  Url extends string = string,
  Query extends TSchema = TSchema,
  Body extends TSchema = TSchema,
> {
  readonly method: string
  /** With the query, and still percent-encoded. */
  readonly url: string
  readonly params: Params<Url>
  readonly query: Static<Query>
  readonly body: Static<Body>
  /** Names in lower case. */
  readonly headers: Readonly<Record<string, string | readonly string[] | undefined>>
  readonly client: ApiClient
  readonly caller: Caller
}

/** A request that failed, perhaps before its caller or its route was known. */
export type FailedRequest = Pick<ApiRequest, 'method' | 'url' | 'client'> &
  Partial<Pick<ApiRequest, 'headers' | 'caller'>>

export interface ApiReply {
  /** The default is 200. */
  code(status: number): this
  headers(values: Readonly<Record<string, string>>): this
  /** The content type. The default is JSON. */
  type(contentType: string): this
  /**
   * Responds with a stream. The handler must return the result of this call. The chunks are read no faster
   * than the client reads them, and end when the client disconnects. For a finite response, pass
   * `bufferedBytes`: the memory that the response occupies until the client has read it.
   */
  stream(chunks: AsyncIterable<Uint8Array | string>, bufferedBytes?: number): unknown
}

/**
 * The schemas of a route. `querystring` and `body` have the form that fastify expects (`schema` of its route options).
 * All fields go into the generated OpenAPI document.
 */
export interface RouteSchema<
  Query extends TSchema = TSchema,
  Body extends TSchema = TSchema,
  RouteResponses extends Responses = Responses,
> {
  /** The name of the operation in the OpenAPI document and in generated clients, such as `listUnits`. It never changes. */
  readonly operationId: string
  /** One line for the OpenAPI document. */
  readonly summary: string
  /** More about the operation, in Markdown. */
  readonly description?: string
  readonly querystring?: Query
  /** With the `{ content }` form, only `application/json` bodies are validated. */
  readonly body?:
    Body | { readonly content: { readonly 'application/json': { readonly schema: Body } } }
  /** Describes a JSON body that the handler validates itself, to return custom error messages. */
  readonly bodyCheckedByHandler?: TSchema
  /** Describes the headers that the handler reads and checks. */
  readonly headerParameters?: TSchema
  /**
   * See `responses.ts`. This field is deliberately not called `response`: fastify would then compile serializers at
   * startup, and silently drop the fields that are missing from a schema.
   */
  readonly responses: RouteResponses
}

/** A route for pages or files. These are not part of the API, so the OpenAPI document omits the route. */
export interface HiddenSchema<Query extends TSchema, Body extends TSchema> extends Pick<
  RouteSchema<Query, Body>,
  'summary' | 'description' | 'querystring' | 'body'
> {
  readonly hide: true
}

type Awaitable<T> = T | Promise<T>

export interface Route<
  Url extends string = string,
  Query extends TSchema = TSchema,
  Body extends TSchema = TSchema,
  RouteResponses extends Responses = Responses,
> {
  /** A GET route also handles HEAD, unless a HEAD route for its URL was registered first. */
  readonly method: 'GET' | 'HEAD' | 'POST' | 'PUT' | 'PATCH' | 'DELETE'
  /** For example `/v1/units/:name/why`. */
  readonly url: Url
  readonly access: Access
  /**
   * A token that is limited to some units or machines may call the route. By default it is refused. The handler must
   * use `permissions.ts` to leave out or refuse everything that the token does not cover. With `project`, only a token
   * for a project may call the route.
   */
  readonly allowsLimitedTokens?: true | 'project'
  /**
   * The receiving node always handles the request locally. Without this flag, a restricted worker forwards the
   * request to a voter.
   */
  readonly isNeverForwarded?: true
  /**
   * The response of this `open` route is an endless stream. A restricted worker normally shares one forwarded
   * response among anonymous clients. For this route it forwards each request separately.
   */
  readonly isEndless?: true
  /** The route streams large files without TLS, so the server should write larger chunks than usual to the socket. */
  readonly sendsFiles?: true
  /** Whether the audit log records the requests. By default it records all except GET and HEAD. */
  readonly isAudited?: boolean
  /**
   * The work continues in the stream that the handler returns. The audit log records the request as `started`, and
   * the stream calls `auditOutcome` of `audited.ts`.
   */
  readonly auditsOutcomeLater?: true
  /** Default: `tls` and `socket`, which identify the client. */
  readonly listeners?: readonly ApiListener[]
  /**
   * How a body is read. `json` is the default. `bytes`: the handler gets a non-JSON body as a byte stream, while the
   * body is still arriving. `text`: the handler gets any body as text.
   */
  readonly bodyFormat?: 'json' | 'bytes' | 'text'
  readonly schema: RouteSchema<Query, Body, RouteResponses> | HiddenSchema<Query, Body>
  handler(
    request: ApiRequest<Url, Query, Body>,
    reply: ApiReply,
  ): Awaitable<NoInfer<BodyOf<RouteResponses[keyof RouteResponses & number]>>>
}

/** The fields of a route that `auth.ts` needs. */
export type RoutePermissions = Pick<Route, 'access' | 'isNeverForwarded' | 'allowsLimitedTokens'>

/** Whether the route accepts a token with these limits. */
export const acceptsLimits = (
  allowed: Route['allowsLimitedTokens'],
  { project }: ClientPermissions,
): boolean => allowed === true || (allowed === 'project' && project !== undefined)

/** Routes that share a prefix and the form of their errors. */
export interface RouteGroup {
  readonly prefix: string
  /** Whether HEAD is answered like GET. */
  readonly answersHead: boolean
  readonly routes: readonly Route[]
  /** The error for a request that matches no route. `allowed`: the methods that its URL supports. */
  notFound(request: ApiRequest, allowed: readonly string[]): Error
  /** The schema of the bodies that `toErrorBody` returns. */
  readonly errorSchema: TSchema
  /** Sets the HTTP status for a failed request, and returns the response body. */
  toErrorBody(error: unknown, request: FailedRequest, reply: ApiReply): unknown
}

/** Forwards a request to a voter; see `forward.ts`. */
export interface Forwarder {
  /** Resolves with a value for the route's handler to return. */
  forward(
    group: Pick<RouteGroup, 'prefix'>,
    route: Route,
    request: ApiRequest,
    reply: ApiReply,
  ): Promise<unknown>
}

/** Infers the types of the parameters, the query, the body and the response from the URL and the schemas. */
export const route = <
  const Url extends string,
  Query extends TSchema = TSchema,
  Body extends TSchema = TSchema,
  RouteResponses extends Responses = Responses,
>(
  definition: Route<Url, Query, Body, RouteResponses>,
): Route => definition

/** The body of a route that reads `bytes`; undefined when the client sent JSON, or nothing. */
export const asByteStream = (body: unknown): AsyncIterable<Uint8Array> | undefined =>
  typeof body === 'object' && body !== null && Symbol.asyncIterator in body
    ? (body as AsyncIterable<Uint8Array>)
    : undefined

/** For a route with the `redactQuery` of `fields.ts`. */
export const redactingPermissionsOf = (request: {
  readonly caller: Caller
  readonly query: { readonly redact?: boolean }
}): Permissions => ({
  ...permissionsOf(request.caller),
  ...(request.query.redact === true && { hasOnlyMonitorScope: true }),
})
