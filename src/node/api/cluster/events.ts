/** Lists the events of the cluster. */
import { readClusterWithFiles } from '../../cluster-state/cluster-records.ts'
import { readEvents } from '../../cluster-state/events.ts'
import { type EventsAnswer, eventsAnswerSchema } from '../answers.ts'
import type { ApiContext } from '../context.ts'
import { rightsOf, visibleTo } from '../rights.ts'
import { eventRow, publicEventRow, stalenessOf } from '../rows.ts'
import { viewOrUnreachable } from '../status/status.ts'
import * as Type from 'typebox'
import { type Route, route } from '../route.ts'

const eventsMax = 1000
const eventsQuery = Type.Object({
  limit: Type.Integer({ minimum: 1, maximum: eventsMax, default: 100 }),
})

export const eventRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/v1/events',
    access: 'monitor',
    limitedTokens: 'filtered',
    schema: {
      operationId: 'listEvents',
      summary: 'Lists the latest events, oldest first',
      querystring: eventsQuery,
      responses: { 200: eventsAnswerSchema },
    },
    handler: async ({ query: { limit }, caller }): Promise<EventsAnswer> => {
      const rights = rightsOf(caller)
      const view = await viewOrUnreachable(context)
      const { events, revision } = await readEvents(
        context.store,
        rights.limits === undefined ? limit : eventsMax,
      )
      const stale = stalenessOf(view)
      const rows = events.map(
        rights.isMonitor ? (each) => publicEventRow(eventRow(each)) : eventRow,
      )
      if (rights.limits === undefined) return { revision, stale, events: rows }
      const { visibleEvents } = visibleTo(rights, await readClusterWithFiles(context))
      return { revision, stale, events: visibleEvents(rows).slice(-limit) }
    },
  }),
]
