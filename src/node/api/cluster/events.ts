/** Lists the events of the cluster, and streams new ones. */
import * as Type from 'typebox'
import { isMachineId, type Revision, revision } from '../../../base/ids.ts'
import {
  eventMatcher,
  type EventMatcher,
  unitsOfEvent,
} from '../../../core/records/event-filter.ts'
import { admissions, machines } from '../../../core/records/keyspace.ts'
import type { EventRecord } from '../../../core/records/schemas/event.ts'
import type { MachineRecord } from '../../../core/records/schemas/machine.ts'
import { coversMachine, allowsUnit } from '../../../core/trust/token-limits.ts'
import { followEvents, type NewEvents, readEvents } from '../../cluster-state/events.ts'
import { listRecords } from '../../cluster-state/follow.ts'
import { readLocalRecord, type RecordReader } from '../../cluster-state/record-access.ts'
import {
  type EventsResponse,
  eventsResponseSchema,
  type PublicEvent,
  publicEventSchema,
} from '../response-schemas.ts'
import type { ApiContext } from '../context.ts'
import { badRequest } from '../errors.ts'
import { namedSchema, integer, list, redactQuery } from '../fields.ts'
import { eventText } from '../kv/watch-output.ts'
import { nextOrKeepAlive } from '../kv/watch.ts'
import { findByIdOrName, namesOf } from '../machines/find-machine.ts'
import { serverSentEvents, type Shape } from '../responses.ts'
import { readVisibleEvents, type Permissions } from '../../workloads/permissions.ts'
import {
  isAdministrator,
  permissionsOf,
  redactingPermissionsOf,
  type ApiRequest,
  type Route,
  route,
} from '../route.ts'
import { administratorEventRow, eventRow, publicEventRow, stalenessOf } from '../rows.ts'
import { readMemberView } from '../status/status.ts'
import { timeSlicedReader } from '../../cluster-state/record-access.ts'
import { projectServicesMax } from '../../../base/units/projects.ts'

const eventsDefault = 100
const eventsMax = 1000

const filterFields = {
  unit: Type.Optional(
    Type.Array(Type.String({ minLength: 1, maxLength: 256 }), {
      maxItems: projectServicesMax,
      description:
        'Only events about this unit: a full name, or a pattern such as `web@*`. Names and patterns of the form `web@*.service` may be repeated.',
    }),
  ),
  machine: Type.Optional(
    Type.String({
      minLength: 1,
      maxLength: 256,
      description: 'Only events about this machine: its name, its id or a prefix of its id.',
    }),
  ),
}
const listQuery = Type.Object({
  ...filterFields,
  ...redactQuery.properties,
  since: Type.Optional(
    Type.Integer({
      minimum: 0,
      maximum: 9e12,
      description: 'Only events from this time on, in Unix milliseconds.',
    }),
  ),
  limit: Type.Optional(
    Type.Integer({
      minimum: 1,
      maximum: eventsMax,
      description: `The number of most recent events to return. The default is ${eventsDefault}, or with \`since\` the maximum.`,
    }),
  ),
})
const watchQuery = Type.Object({
  ...filterFields,
  after: Type.Optional(
    Type.Integer({
      minimum: 0,
      maximum: 999_999_999_999_999,
      description:
        'Stream the events after this revision. Take it from a list response or from ' +
        'the last batch received. The default is the current revision.',
    }),
  ),
})

const eventBatchSchema = namedSchema('EventBatch', 'New events.', {
  revision: integer('All events up to this revision have been sent.'),
  events: list(publicEventSchema, 'The oldest comes first. May be empty.'),
})
export type EventBatch = Shape<typeof eventBatchSchema>

export const eventRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/v1/events',
    access: 'monitor',
    allowsLimitedTokens: true,
    schema: {
      operationId: 'listEvents',
      summary: 'Lists the latest events, oldest first',
      querystring: listQuery,
      responses: { 200: eventsResponseSchema },
    },
    handler: (request) => {
      const reader = {
        ...redactingPermissionsOf(request),
        isAdministrator: isAdministrator(request.caller),
      }
      return listEvents(context, reader, request.query)
    },
  }),
  route({
    method: 'GET',
    url: '/v1/events/watch',
    access: 'monitor',
    allowsLimitedTokens: true,
    schema: {
      operationId: 'watchEvents',
      summary: 'Streams new events',
      description:
        'The stream survives leader changes. To resume on any node, pass the last revision in `after` ' +
        'or `Last-Event-ID`. The node then sends all missed events that are still stored.',
      querystring: watchQuery,
      responses: {
        200: serverSentEvents(
          { events: eventBatchSchema },
          'Batches of events. The id of each is its revision.',
        ),
      },
    },
    handler: async (request, reply) => {
      const { caller } = request
      const permissions = { ...permissionsOf(caller), isAdministrator: isAdministrator(caller) }
      const matches = await matcherOf(context, permissions, request.query)
      const after = startRevisionOf(request) ?? (await context.store.view()).revision
      const chunks = streamEvents(
        context,
        { permissions, matches, after },
        request.client.disconnectSignal,
      )
      return reply.type('text/event-stream').headers({ 'cache-control': 'no-store' }).stream(chunks)
    },
  }),
]

type Reader = Permissions & { readonly isAdministrator?: boolean }

/**
 * The latest events that match, reduced to what the client is allowed to see. Rejects with JGD_NOT_FOUND for an unknown
 * machine.
 */
export async function listEvents(
  context: ApiContext,
  permissions: Reader,
  query: Type.Static<typeof listQuery>,
): Promise<EventsResponse> {
  const stale = stalenessOf(await readMemberView(context))
  const matches = await matcherOf(context, permissions, query)
  const { limit = query.since === undefined ? eventsDefault : eventsMax } = query
  // For a token limited to some machines, read the maximum number of events, because `rowsOf` then drops those about
  // units that the token cannot access.
  const count = permissions.limits?.machines === undefined ? limit : eventsMax
  const found = await readEvents(timeSlicedReader(context), count, { ...(matches && { matches }) })
  const events = await rowsOf(context, permissions, found.events, matches)
  return { revision: found.revision, stale, events: events.slice(-limit) }
}

/** Undefined if all events match. */
async function matcherOf(
  context: ApiContext,
  permissions: Permissions,
  { unit, machine, since }: Omit<Type.Static<typeof listQuery>, 'limit'>,
): Promise<EventMatcher | undefined> {
  const { limits } = permissions
  if ((unit ?? machine ?? since ?? limits) === undefined) return undefined
  // Many arbitrary patterns would block the event loop.
  const patterns = unit?.filter((each) => /[*?[]/.test(each.replace(/@\*\.service$/, ''))) ?? []
  if (patterns.length > 1) throw badRequest('events can be filtered by only one pattern')
  const id = machine === undefined ? undefined : await findMachineId(context, permissions, machine)
  const matches = eventMatcher({ units: unit, machine: id, sinceMs: since })
  if (limits === undefined) return matches
  return (event) => unitsOfEvent(event).some((name) => allowsUnit(limits, name)) && matches(event)
}

/**
 * Also finds machines that wait for admission or have left. A current machine takes precedence if it has the
 * same name.
 */
async function findMachineId(
  context: ApiContext,
  { limits }: Permissions,
  text: string,
): Promise<string> {
  const store = timeSlicedReader(context)
  const records = (await listRecords(store, machines, 'local')).map(({ value }) => value)
  const covered = records.filter(
    ({ metadata }) => limits === undefined || coversMachine(limits, metadata),
  )
  const ids = new Set(records.map(({ id }) => id))
  const unregisteredMachines = (
    limits === undefined ? await listRecords(store, admissions, 'local') : []
  )
    .map(({ value }) => namesOf(value))
    .filter(({ id }) => !ids.has(id))
  const current = covered.filter(({ status }) => status !== 'left')
  const isCurrentName = current.some(({ name }) => name === text)
  const candidates = isCurrentName ? current : [...covered, ...unregisteredMachines]
  const texts = { noMatch: `the cluster has no machine ${text}`, hint: 'jangada machines --full' }
  return findByIdOrName(candidates, text, (each) => each, texts).id
}

async function rowsOf(
  context: ApiContext,
  permissions: Reader,
  events: readonly EventRecord[],
  matches: EventMatcher = () => true,
): Promise<readonly PublicEvent[]> {
  const store = timeSlicedReader(context)
  // An event must not match only by a unit that the caller may not see.
  const visible = (await readVisibleEvents(store, permissions, events)).filter(matches)
  const rows = visible.map(permissions.isAdministrator ? administratorEventRow : eventRow)
  return permissions.hasOnlyMonitorScope ? publicRowsOf(store, rows) : rows
}

async function publicRowsOf(
  store: RecordReader,
  rows: readonly PublicEvent[],
): Promise<readonly PublicEvent[]> {
  const records = new Map<string, MachineRecord>()
  for (const id of new Set(rows.map(({ machine }) => machine).filter(isMachineId))) {
    const found = await readLocalRecord(store, machines, id)
    if (found !== undefined) records.set(id, found.value)
  }
  return rows.map((row) => publicEventRow(row, records))
}

function startRevisionOf({
  headers,
  query,
}: ApiRequest<string, typeof watchQuery>): Revision | undefined {
  const lastEventId = headers['last-event-id'] ?? ''
  if (lastEventId === '') return query.after === undefined ? undefined : revision(query.after)
  if (typeof lastEventId === 'string' && /^\d{1,15}$/.test(lastEventId))
    return revision(Number(lastEventId))
  throw badRequest('Last-Event-ID must be the id of a batch of events')
}

interface Selection {
  readonly permissions: Reader
  readonly matches: EventMatcher | undefined
  readonly after: Revision
}

async function* streamEvents(
  context: ApiContext,
  { permissions, matches = () => true, after }: Selection,
  disconnectSignal: AbortSignal,
): AsyncGenerator<string> {
  const stop = new AbortController()
  const batches = followEvents(context, after, AbortSignal.any([stop.signal, disconnectSignal]))
  let next: Promise<IteratorResult<NewEvents>> | undefined
  try {
    yield batchText({ revision: after, events: [] })
    for (let position = after; ;) {
      next ??= batches.next()
      const result = await nextOrKeepAlive(context.clock, next)
      if (result?.done === true) return
      if (result !== undefined) {
        next = undefined
        position = result.value.revision
      }
      const found = result?.value.events.filter(matches) ?? []
      const events = await rowsOf(context, permissions, found, matches)
      // Send the batch even if no event matches. Every incoming batch resets the keep-alive timer, so skipping empty
      // batches could leave the client without data for too long.
      yield batchText({ revision: position, events })
    }
  } finally {
    stop.abort()
    // The generator ends its watch only when it runs again, so resume it with `return`.
    void batches.return(undefined).catch(() => undefined)
    next?.catch(() => undefined)
  }
}

const batchText = (batch: EventBatch): string => eventText('events', batch.revision, batch)
