/** Writes, reads and follows the cluster's events. */
import type { Author } from '../../base/author.ts'
import { toHex } from '../../base/encoding/bytes.ts'
import { describeError, isJangadaError } from '../../base/errors.ts'
import { type Revision, revision } from '../../base/ids.ts'
import type { EventMatcher } from '../../core/records/event-filter.ts'
import type { EventKind } from '../../core/records/event-kinds.ts'
import { eventKey, events } from '../../core/records/keyspace.ts'
import { latestPages } from '../../core/records/latest.ts'
import { type EventRecord, eventRecord } from '../../core/records/schemas/event.ts'
import type { KeyValue, Operation } from '../../core/store/types.ts'
import { type Clock, sleep } from '../../ports/clock.ts'
import type { Entropy } from '../../ports/entropy.ts'
import type { Log } from '../../ports/log.ts'
import { TimeSlices } from '../../ports/time-slices.ts'
import type { StoreAccess } from '../replica/store-access.ts'
import { type KeyRange, listAll } from './follow.ts'
import type { RecordReader } from './record-access.ts'
import { listNames } from '../../base/text/text.ts'
import { serviceOf } from '../../base/units/services.ts'

/** Parsing this many events takes about one time slice, after which the reader yields to the event loop. */
const eventsPerPage = 1000
/** A batch of this size is about one megabyte if all messages have the maximum length. */
const eventsPerBatch = 250
const retryAfterMs = 200

export interface EventWriter {
  readonly clock: Pick<Clock, 'wallMs'>
  readonly entropy: Entropy
  /** The default author of events: the sender of the current request, or the leader. */
  readonly author?: () => Author | undefined
  /** Set while several decisions go into one transaction, in which a later write of a key replaces an earlier one. */
  readonly unitEvents?: Map<string, { readonly key: string; readonly units: Set<string> }>
}

/** A stored event may have any kind, but a new event needs a kind from the table in `event-kinds.ts`. */
export interface NewEvent extends Partial<EventRecord> {
  readonly kind: EventKind
  readonly severity: EventRecord['severity']
  readonly message: string
}

/** `message` is a sentence that says what happened. It also says why, unless a user requested the action. */
export function putEvent(writer: EventWriter, event: NewEvent): Operation {
  const record = recordOf(writer, event)
  return events.put(record, newKeyOf(writer, record))
}

function recordOf(writer: EventWriter, event: NewEvent): EventRecord {
  const author = event.author ?? writer.author?.()
  return eventRecord(writer.clock.wallMs(), { ...event, ...(author && { author }) })
}

const newKeyOf = ({ entropy }: EventWriter, record: EventRecord): string =>
  eventKey(record.atMs, toHex(entropy.bytes(6)), record)

/**
 * Says that a client has changed a unit. `change` is a participle, such as `stopped`. In one transaction, the units of a
 * service with the same change share an event. They fit, because a transaction has at most `eventUnitsMax` writes.
 */
export function putUnitEvent(
  writer: EventWriter,
  kind: EventKind,
  unit: string,
  change: string,
): Operation {
  const group = `${serviceOf(unit)} ${change}`
  const earlier = writer.unitEvents?.get(group)
  const units = (earlier?.units ?? new Set<string>()).add(unit)
  const names = [...units]
  const record = recordOf(writer, {
    kind,
    severity: 'info',
    message: `${listNames(names)} ${names.length > 1 ? 'were' : 'was'} ${change}`,
    unit: names[0] ?? unit,
    ...(names.length > 1 && { units: names }),
  })
  const key = earlier?.key ?? newKeyOf(writer, record)
  writer.unitEvents?.set(group, { key, units })
  return events.put(record, key)
}

/** Writes the event about an action that changes no record. Never rejects, because the action has already succeeded. */
export async function reportAction(
  writer: EventWriter & { readonly store: Pick<StoreAccess, 'transact'>; readonly log: Log },
  event: NewEvent,
): Promise<void> {
  try {
    await writer.store.transact({ compare: [], then: [putEvent(writer, event)], otherwise: [] })
  } catch (error) {
    writer.log.warn('cannot write an event', { event: event.message, cause: describeError(error) })
  }
}

/**
 * The last `count` events that match, oldest first, in the order in which they were written. With `matches`, all
 * events may have to be parsed, so `store` should be a `timeSlicedReader`.
 * `at` is the revision, by default the current one.
 */
export async function readEvents(
  store: RecordReader,
  count: number,
  { at, matches }: { readonly at?: Revision; readonly matches?: EventMatcher } = {},
): Promise<{ events: EventRecord[]; revision: Revision }> {
  const keys = await listAll(store, events.range, 'local', {
    keysOnly: true,
    ...(at !== undefined && { at }),
  })
  let found: EventRecord[] = []
  const paging = { count: matches ? Infinity : count, pageSize: eventsPerPage }
  for (const page of latestPages(keys.items, paging)) {
    const older = recordsOf(await readPage(store, page, keys.revision))
    found = [...(matches ? older.filter(matches) : older), ...found]
    if (found.length >= count) break
  }
  return { events: found.slice(-count), revision: keys.revision }
}

/** New events, oldest first. With these, the reader has received all events up to `revision`. */
export interface NewEvents {
  readonly events: readonly EventRecord[]
  readonly revision: Revision
}

/**
 * Yields all events that are written after the revision `after`, without gap or duplicate, until `signal` aborts. A
 * batch may be empty. Unlike a watch, this generator does not need the store's history: events never change, so their
 * create revisions show which ones are new. The generator waits while the store cannot be read.
 */
export async function* followEvents(
  { store, clock }: { readonly store: Pick<StoreAccess, 'range' | 'watch'>; readonly clock: Clock },
  after: Revision,
  signal: AbortSignal,
): AsyncGenerator<NewEvents> {
  let position = after
  do {
    try {
      for await (const missed of readEventsAfter(store, position, new TimeSlices(clock))) {
        position = missed.revision
        yield missed
      }
      const request = { ...events.range, fromRevision: revision(position + 1) }
      for await (const batch of store.watch(request, signal)) {
        if (batch.revision <= position) continue
        position = batch.revision
        const items = batch.events.flatMap((each) => (each.kind === 'put' ? [each.item] : []))
        yield { events: recordsOf(items), revision: position }
      }
    } catch (error) {
      if (!isJangadaError(error)) throw error
    }
    await sleep(clock, retryAfterMs, signal)
  } while (!signal.aborted)
}

/** Yields batches of about `eventsPerBatch` events. The events of one revision stay together. */
async function* readEventsAfter(
  store: RecordReader,
  after: Revision,
  slices: TimeSlices,
): AsyncGenerator<NewEvents> {
  const keys = await listAll(store, events.range, 'local', { keysOnly: true })
  const count = keys.items.filter(({ createRevision }) => createRevision > after).length
  let batch: KeyValue[] = []
  const newestFirst = [...latestPages(keys.items, { count, pageSize: eventsPerPage })]
  for (const page of newestFirst.toReversed()) {
    for (const item of await readPage(store, page, keys.revision)) {
      const last = batch.at(-1)?.createRevision ?? after
      if (batch.length >= eventsPerBatch && item.createRevision > last) {
        yield { events: recordsOf(batch), revision: last }
        batch = []
        if (slices.isSliceOver) await slices.yieldToEventLoop()
      }
      batch.push(item)
    }
  }
  // `after` may come from another node whose copy of the store is newer. The revision must not go back.
  yield { events: recordsOf(batch), revision: revision(Math.max(after, keys.revision)) }
}

async function readPage(
  store: RecordReader,
  ranges: readonly KeyRange[],
  at: Revision,
): Promise<KeyValue[]> {
  const items: KeyValue[] = []
  for (const range of ranges) items.push(...(await listAll(store, range, 'local', { at })).items)
  return items.toSorted((a, b) => a.createRevision - b.createRevision)
}

const recordsOf = (items: readonly KeyValue[]): EventRecord[] =>
  items.flatMap((item) => events.read(item)?.value ?? [])
