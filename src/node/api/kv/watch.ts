/**
 * `GET /v1/kv/watch`: changes of a range as server-sent events (HTML standard, 9.2). The id of each event is
 * a revision up to which the client has received everything. A client that reconnects with this id in
 * `Last-Event-ID`, to this node or to another, continues without gap or duplicate.
 *
 * A client that reads slowly delays only its own watch: at most one event is rendered ahead of the client.
 * Further events wait in a bounded queue. When the queue is full, the watch continues from the store's history.
 */
import { utf8 } from '../../../base/encoding/bytes.ts'
import { isJangadaError, JangadaError } from '../../../base/errors.ts'
import { type Revision, revision } from '../../../base/ids.ts'
import { faultOfRange } from '../../../core/store/check.ts'
import type { EventBatch } from '../../../core/store/types.ts'
import { type Clock, waitAtMost } from '../../../ports/clock.ts'
import { authorize } from '../auth.ts'
import type { ApiContext } from '../context.ts'
import { kvChangeSchema, type KvEncoding, kvProgressSchema } from './response-schemas.ts'
import { eventText, keyOfEvent, WatchOutput } from './watch-output.ts'
import * as Type from 'typebox'
import { badRequest } from '../errors.ts'
import { type ApiReply, type ApiRequest, type Route, route } from '../route.ts'
import { encodingSchema, selectionQuery } from './kv.ts'
import { isInSystemRange, isSystemKey, type Selection, selectionOf } from './shapes.ts'
import { errorBodySchema } from '../error-responses.ts'
import { serverSentEvents } from '../responses.ts'

/**
 * Firewalls and proxies cut idle connections, so an idle watch sends an SSE comment at this interval. Sending it also
 * detects dead clients.
 */
const keepAliveMs = 15_000

const watchQuery = Type.Object({
  ...selectionQuery,
  encoding: encodingSchema,
  revision: Type.Optional(
    Type.Integer({
      minimum: 1,
      maximum: 999_999_999_999_999,
      description: 'The first revision to send. The default is the next one.',
    }),
  ),
})
const watchHeaders = Type.Object({
  'Last-Event-ID': Type.Optional(
    Type.String({ description: 'Continues after this event, without gap or duplicate.' }),
  ),
})
type WatchRequest = ApiRequest<string, typeof watchQuery>

export function kvWatchRoutes(context: ApiContext): Route[] {
  const output = new WatchOutput(context.clock)
  return [
    route({
      method: 'GET',
      url: '/v1/kv/watch',
      access: 'read',
      schema: {
        operationId: 'watchKeys',
        summary: 'Streams changes as they happen',
        querystring: watchQuery,
        headerParameters: watchHeaders,
        responses: {
          200: serverSentEvents(
            { change: kvChangeSchema, progress: kvProgressSchema, error: errorBodySchema },
            'The id of each event is a revision: all changes up to it have been sent. An `error` event ends the stream.',
          ),
        },
      },
      handler: (request, reply) => watch(context, output, request, reply),
    }),
  ]
}

async function watch(
  context: ApiContext,
  output: WatchOutput,
  request: WatchRequest,
  reply: ApiReply,
): Promise<unknown> {
  const { query, client } = request
  const selection = selectionOf(query)
  const fault = faultOfRange(selection)
  if (fault !== undefined) throw badRequest(fault)
  if (isInSystemRange(selection)) await authorize(context, client, { access: 'admin' })
  const from = await checkStart(context, selection, startFrom(request))
  client.disconnectSignal.throwIfAborted()
  const stopWatch = new AbortController()
  const stop = (): void => stopWatch.abort()
  client.disconnectSignal.addEventListener('abort', stop, { once: true })
  const batches = context.store.watch({ ...selection, fromRevision: from }, stopWatch.signal)
  const rendering = {
    includesSystemKeys: isInSystemRange(selection),
    encoding: query.encoding,
    output,
  }
  const chunks = streamOf(context, batches[Symbol.asyncIterator](), from, rendering, stopWatch)
  return reply.type('text/event-stream').headers({ 'cache-control': 'no-store' }).stream(chunks)
}

/** Returns the first revision to send, or undefined to start with the next revision that is written. */
function startFrom({ headers, query }: WatchRequest): Revision | undefined {
  const lastEventId = headers['last-event-id'] ?? ''
  if (lastEventId === '') return query.revision === undefined ? undefined : revision(query.revision)
  if (typeof lastEventId === 'string' && /^\d{1,15}$/.test(lastEventId))
    return revision(Number(lastEventId) + 1)
  throw badRequest('Last-Event-ID must be the id of an event of a watch')
}

/**
 * Refuses a revision that the history no longer holds or that the store has not reached. This happens before the stream
 * begins, so the refusal has an HTTP error status, which stops a browser from reconnecting by itself. Rejects with
 * JGD_COMPACTED or JGD_FUTURE_REVISION. If this node has not reached the revision, the check needs a quorum, and
 * rejects with JGD_NO_QUORUM without one.
 */
async function checkStart(
  { store }: ApiContext,
  selection: Selection,
  requested: Revision | undefined,
): Promise<Revision> {
  // Read at most one key, because only the revision or the error of these reads matters.
  const oneKey = { ...selection, limit: 1, keysOnly: true }
  if (requested === undefined) {
    const current = await store.range(oneKey, 'linearizable')
    return revision(current.revision + 1)
  }
  const local = await store.range(oneKey, 'local')
  if (requested <= local.revision) await store.range({ ...oneKey, revision: requested }, 'local')
  else if (requested > local.revision + 1) {
    const current = await store.range(oneKey, 'linearizable')
    if (requested > current.revision + 1) {
      throw new JangadaError(
        'JGD_FUTURE_REVISION',
        `the store is at revision ${current.revision}`,
        {
          hint: 'the store may have been restored from a snapshot. List the range again, and watch from the revision of that list',
          details: { revision: current.revision },
        },
      )
    }
  }
  return requested
}

interface Rendering {
  readonly includesSystemKeys: boolean
  readonly encoding: KvEncoding | undefined
  readonly output: WatchOutput
}

async function* streamOf(
  { clock }: ApiContext,
  batches: AsyncIterator<EventBatch>,
  from: Revision,
  rendering: Rendering,
  stopWatch: AbortController,
): AsyncGenerator<Uint8Array | string> {
  let next: Promise<IteratorResult<EventBatch>> | undefined
  try {
    yield eventText('progress', from - 1, { revision: from - 1 })
    for (;;) {
      next ??= batches.next()
      const result = await nextOrKeepAlive(clock, next)
      if (stopWatch.signal.aborted) return
      if (result === undefined) {
        yield ': nothing new\n\n'
        continue
      }
      next = undefined
      if (result.done === true) return
      await rendering.output.waitForTurn(result.value.events)
      yield batchBytes(result.value, rendering)
    }
  } catch (error) {
    // The response has already begun with status 200, so the error is sent as an event.
    yield eventText('error', undefined, bodyOf(error))
  } finally {
    stopWatch.abort()
    next?.catch(() => undefined)
    await batches.return?.()
  }
}

/** Undefined when nothing arrived in `keepAliveMs`; `next` is then still pending and must be used again. */
export const nextOrKeepAlive = <T>(clock: Clock, next: Promise<T>): Promise<T | undefined> =>
  waitAtMost(clock, keepAliveMs, next)

function batchBytes(
  batch: EventBatch,
  { includesSystemKeys, encoding, output }: Rendering,
): Uint8Array {
  const at = batch.revision
  const events = batch.events.filter(
    (event) => includesSystemKeys || !isSystemKey(keyOfEvent(event)),
  )
  if (events.length === 0) return utf8(eventText('progress', at, { revision: at }))
  return output.encode(at, events, encoding)
}

const bodyOf = (error: unknown): unknown =>
  isJangadaError(error)
    ? error.toBody()
    : new JangadaError('JGD_INTERNAL', 'this node could not continue the watch').toBody()
