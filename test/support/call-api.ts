/**
 * Calls the routes of the API without a web server. The simulation needs this because it has no real sockets
 * or timers. Other tests use it to read streamed responses chunk by chunk.
 */
import type { Api } from '../../src/node/api/api.ts'
import { callRoute, RecordedReply, type RouteResponse } from '../../src/node/api/call-route.ts'
import type { ApiClient, ApiRequest, Route } from '../../src/node/api/route.ts'

export interface ApiCall {
  readonly method: string
  /** The path and the query. */
  readonly url: string
  readonly headers?: ApiRequest['headers']
  readonly body?: unknown
  /** The default is the local root user, over the Unix socket. */
  readonly client?: Partial<ApiClient>
}

export async function callApi(api: Api, call: ApiCall): Promise<RouteResponse> {
  const { pathname, searchParams } = new URL(call.url, 'http://node')
  const client: ApiClient = {
    listener: 'socket',
    address: '127.0.0.1',
    localAddress: '127.0.0.1',
    disconnectSignal: new AbortController().signal,
    ...call.client,
  }
  const { method, url, headers = {}, body = {} } = call
  const [group] = api.groups
  if (group === undefined) throw new Error('the API has no routes')
  const route = group.routes.find((each) => matchesRequest(each, method, pathname, client))
  if (route === undefined) {
    const caller = { kind: 'anonymous' } as const
    const request = { method, url, headers, client, caller, params: {}, query: {}, body }
    const reply = new RecordedReply()
    return reply.toResponse(group.toErrorBody(group.notFound(request, []), request, reply))
  }
  const params = paramsOf(route.url, pathname)
  const query = Object.fromEntries(
    searchParams.keys().map((name) => {
      const values = searchParams.getAll(name)
      return [name, values.length > 1 ? values : values[0]]
    }),
  )
  const response = await callRoute(api, { group, route, url, headers, body, params, query, client })
  return readForwardedJson(response)
}

/** A worker forwards a voter's response as a stream, even when it is JSON. */
async function readForwardedJson(response: RouteResponse): Promise<RouteResponse> {
  const { chunks, type = '' } = response
  if (chunks === undefined || !type.startsWith('application/json')) return response
  let text = ''
  const decoder = new TextDecoder()
  for await (const chunk of chunks) {
    text += typeof chunk === 'string' ? chunk : decoder.decode(chunk, { stream: true })
  }
  const { chunks: _, ...rest } = response
  return { ...rest, value: text === '' ? undefined : JSON.parse(text) }
}

function matchesRequest(
  { method, url, listeners = ['tls', 'socket'] }: Route,
  requestMethod: string,
  path: string,
  { listener }: ApiClient,
): boolean {
  return method === requestMethod && listeners.includes(listener) && patternOf(url).test(path)
}

const patterns = new Map<string, RegExp>()

function patternOf(url: string): RegExp {
  const known = patterns.get(url)
  if (known !== undefined) return known
  const pattern = new RegExp(`^${url.replaceAll(/:\w+/g, '[^/]+').replace('*', '.*')}$`)
  patterns.set(url, pattern)
  return pattern
}

function paramsOf(url: string, path: string): Readonly<Record<string, string>> {
  const values = path.split('/')
  const names = url
    .split('/')
    .map((name, i) => [name, decodeURIComponent(values[i] ?? '')] as const)
  return Object.fromEntries(
    names.flatMap(([name, value]) => (name.startsWith(':') ? [[name.slice(1), value]] : [])),
  )
}
