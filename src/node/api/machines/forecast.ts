/** Reads the prediction that the leader keeps. These routes never cause a prediction. */
import { isJangadaError } from '../../../base/errors.ts'
import type { ApiContext } from '../context.ts'
import { permissionsOf, type Route, route } from '../route.ts'
import { forecastResponseSchema, keptLossesSchema } from './response-schemas.ts'

const askLeader = (context: ApiContext, withLosses: boolean) =>
  context.askForecast?.(withLosses).catch((error: unknown) => {
    if (!isJangadaError(error)) throw error
  })

export const forecastRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/v1/what-if/summary',
    access: 'monitor',
    allowsLimitedTokens: true,
    schema: {
      operationId: 'getLossSummary',
      summary: "The leader's last prediction for the loss of any one machine",
      responses: { 200: forecastResponseSchema },
    },
    handler: async ({ caller }) => {
      if (permissionsOf(caller).limits !== undefined) return {}
      const last = await askLeader(context, false)
      if (!last) return {}
      const { critical, ageMs, isCurrent } = last
      return { last: { critical, ageMs, isCurrent } }
    },
  }),
  route({
    method: 'GET',
    url: '/v1/what-if/worst',
    access: 'read',
    schema: {
      operationId: 'getWorstLosses',
      summary: "The worst outcomes in the leader's last prediction",
      responses: { 200: keptLossesSchema },
    },
    handler: async () => {
      const last = await askLeader(context, true)
      return last ? { last } : {}
    },
  }),
]
