/**
 * Calls a route without a web server. This is used for requests that another machine has forwarded, and in the
 * simulation, which has no real sockets.
 */
import type { ApiClient, ApiReply, ApiRequest, Caller, Route, RouteGroup } from './route.ts'
import { compileSchema } from './validator.ts'

export interface RouteCall extends Pick<ApiRequest, 'url' | 'headers' | 'body'> {
  readonly group: RouteGroup
  readonly route: Route
  readonly params: Readonly<Record<string, string>>
  readonly query: Readonly<Record<string, unknown>>
  readonly client: ApiClient
}

export interface RouteResponse {
  readonly status: number
  readonly headers: Readonly<Record<string, string>>
  /** The content type. Undefined for JSON. */
  readonly type: string | undefined
  /** The value that the handler returned. */
  readonly value: unknown
  /** The stream that the handler returned, if it returned one. */
  readonly chunks?: AsyncIterable<Uint8Array | string>
}

/** Checks the permissions and the schemas, as the web server does, and runs the handler. Never rejects. */
export async function callRoute(
  api: { authorize(client: ApiClient, route: Route): Promise<Caller> },
  call: RouteCall,
): Promise<RouteResponse> {
  const { group, route, params, client, url, headers } = call
  const reply = new RecordedReply()
  try {
    const caller = await api.authorize(client, route)
    const query = requireValid('querystring', route.schema.querystring, { ...call.query })
    const body = requireValid('body', route.schema.body, call.body)
    const { method } = route
    const request = { method, url, headers, client, caller, params, query, body }
    return reply.toResponse(await route.handler(request, reply))
  } catch (error) {
    const failed = { method: route.method, url, client }
    return reply.toResponse(group.toErrorBody(error, failed, reply))
  }
}

/** Validates the value, and returns it with the schema's defaults filled in. Throws JGD_BAD_REQUEST. */
export function requireValid(
  httpPart: 'querystring' | 'body',
  schema: Route['schema']['body'],
  value: unknown,
): unknown {
  if (schema === undefined || 'content' in schema) return value
  const result = compileSchema({ schema, httpPart })(value)
  if ('error' in result) throw result.error
  return result.value
}

export class RecordedReply implements ApiReply {
  #status = 200
  #headers: Readonly<Record<string, string>> = {}
  #type: string | undefined
  #chunks: AsyncIterable<Uint8Array | string> | undefined

  code(status: number): this {
    this.#status = status
    return this
  }

  headers(values: Readonly<Record<string, string>>): this {
    this.#headers = { ...this.#headers, ...values }
    return this
  }

  type(contentType: string): this {
    this.#type = contentType
    return this
  }

  stream(chunks: AsyncIterable<Uint8Array | string>): unknown {
    this.#chunks = chunks
    return undefined
  }

  toResponse(value: unknown): RouteResponse {
    return {
      status: this.#status,
      headers: this.#headers,
      type: this.#type,
      value,
      ...(this.#chunks && { chunks: this.#chunks }),
    }
  }
}
