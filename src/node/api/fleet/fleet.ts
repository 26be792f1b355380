/**
 * fleet's HTTP API v1, for fleet's own clients: `fleetctl --endpoint=unix:///run/jangada/jangada.sock`.
 * Status codes, bodies and messages match fleet's (`api/*.go`), so that programs written for fleet keep working.
 */
import * as Type from 'typebox'
import type { ApiContext } from '../context.ts'
import { codedError } from '../errors.ts'
import { type ApiReply, type Route, route, type RouteGroup } from '../route.ts'
import { discoveryDocument } from './discovery.ts'
import { machineRoutes } from './machines.ts'
import { FleetError, fleetJson } from './replies.ts'
import { stateRoutes } from './states.ts'
import { unitRoutes } from './units.ts'
import { errorResponseSchema } from './response-schemas.ts'

export const fleetApi = (context: ApiContext): RouteGroup => ({
  prefix: '/fleet/v1',
  answersHead: false,
  errorSchema: errorResponseSchema,
  routes: [
    ...unitRoutes(context),
    ...stateRoutes(context),
    ...machineRoutes(context),
    discoveryRoute,
  ],
  notFound: ({ url }, allowed) => {
    const [path = ''] = url.split('?', 1)
    if (path === '/fleet/v1') return new FleetError(405)
    if (allowed.length === 0) return new FleetError(404)
    if (path === '/fleet/v1/discovery') {
      return new FleetError(400, 'only HTTP GET supported against this resource')
    }
    const methods = allowed.join(', ').replace(/, (\w+)$/, ' and $1')
    return new FleetError(405, `only ${methods} supported against this resource`)
  },
  toErrorBody: (error, request, reply) => {
    if (error instanceof FleetError) return errorBody(reply, error.status, error.message)
    const { code, status, message, hint } = codedError(context, request, error)
    if (code === 'JGD_MEDIA_TYPE') {
      return errorBody(reply, status, 'only acceptable Content-Type is application/json')
    }
    return errorBody(reply, status, hint === undefined ? message : `${message}; ${hint}`)
  },
})

const discoveryRoute: Route = route({
  method: 'GET',
  url: '/discovery',
  access: 'monitor',
  allowsLimitedTokens: true,
  schema: {
    operationId: 'fleetGetDiscovery',
    summary: "The description of fleet's API",
    responses: {
      200: Type.Record(Type.String(), Type.Unknown(), {
        description: "A document in Google's Discovery format.",
      }),
    },
  },
  handler: (_request, reply) => fleetJson(reply, discoveryDocument),
})

/** The body of an error: `{"error":{"code","message"}}`, where the code is an HTTP status. */
function errorBody(reply: ApiReply, status: number, message: string): unknown {
  reply.code(status)
  return fleetJson(reply, { error: { code: status, message } })
}
