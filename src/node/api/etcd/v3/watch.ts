/**
 * The service `Watch`. One stream carries many watches. Each watch waits until the client has read the previous
 * response, and then continues from the store's history. So a slow client costs no memory here.
 */
import { fromLatin1 } from '../../../../base/encoding/bytes.ts'
import { isJangadaError } from '../../../../base/errors.ts'
import { type Revision, revision } from '../../../../base/ids.ts'
import type { EventBatch, KeyValue, StoreEvent } from '../../../../core/store/types.ts'
import { sleep } from '../../../../ports/clock.ts'
import { TimeSlices } from '../../../../ports/time-slices.ts'
import { isSystemKey, type Selection } from '../../kv/shapes.ts'
import { keyOfEvent } from '../../kv/watch-output.ts'
import type { ResponseBudget, StreamCall } from './call.ts'
import { nameOf } from './errors.ts'
import { selectionOf, toKeyValue } from './keys.ts'
import * as messages from './messages.ts'
import { revisionOf } from './range.ts'
import type { Decoded, Init } from './schema.ts'

type WatchRequest = Decoded<typeof messages.WatchRequest>
type CreateRequest = Decoded<typeof messages.WatchCreateRequest>
type WatchResponse = Init<Decoded<typeof messages.WatchResponse>>
type Event = Init<Decoded<typeof messages.Event>>
type WatchCall = StreamCall<WatchResponse>

/**
 * Limits the cost of a change. The store tests each change against every watch, except for watches of a prefix that
 * ends in a slash.
 */
const watchesPerNodeMax = 16_384
/** This limit keeps a single client from using up `watchesPerNodeMax`. */
const watchesPerStreamMax = 4096
/** A response with more events counts as large. */
const eventsOfSmallResponseMax = 16
/** etcd's default interval for `progress_notify`. */
const progressEveryMs = 600_000
/** The id in a response that concerns no single watch. */
const noWatchId = -1n
const deleteType = messages.EventType.values.indexOf('DELETE')

export class WatchStream {
  readonly #call: WatchCall
  readonly #watches = new Map<bigint, Watch>()
  #nextId = 0n

  constructor(call: WatchCall) {
    this.#call = call
  }

  /** The watches continue after the last request, until the stream ends. Rejects when the stream must end. */
  async run(requests: AsyncIterable<WatchRequest>): Promise<void> {
    const { node, signal } = this.#call
    const stopAll = (): void => this.#watches.forEach((watch) => watch.stop())
    signal.addEventListener('abort', stopAll, { once: true })
    const notifying = this.#notifyOfProgress().catch(this.#call.fail)
    for await (const { createRequest, cancelRequest, progressRequest } of requests) {
      if (createRequest !== undefined) await this.#create(createRequest)
      else if (cancelRequest !== undefined) await this.#cancel(cancelRequest.watchId)
      else if (progressRequest !== undefined)
        await this.#sendProgress([...this.#watches.values()], true)
      // A client can send thousands of requests in one packet.
      await node.slices.yieldToEventLoop()
    }
    await notifying
  }

  async #create(request: CreateRequest): Promise<void> {
    const { node, client, signal } = this.#call
    // In a watch, an empty key is valid and means the smallest key.
    const key = request.key.length === 0 ? fromLatin1('\0') : request.key
    const selection = selectionOf({ ...request, key })
    const now = await node.waitForOwnWrites()
    const created = { header: node.header(client, now), created: true }
    const cancelReason = this.#refusalOf(request.watchId, selection)
    if (cancelReason !== undefined) {
      return this.#send({ ...created, watchId: noWatchId, canceled: true, cancelReason })
    }
    const id = request.watchId === 0n ? this.#takeId() : request.watchId
    const from = revisionOf(request.startRevision) ?? revision(now + 1)
    const watch = new Watch(this.#call, id, request, selection, from)
    await this.#send({ ...created, watchId: id })
    // A new watch may read the whole history at once, so keep a burst of new watches out of a single event loop
    // turn.
    await node.slices.yieldToEventLoop()
    if (signal.aborted) return
    this.#watches.set(id, watch)
    node.watches += 1
    void watch.start().then(() => {
      node.watches -= 1
      this.#watches.delete(id)
    })
  }

  #refusalOf(id: bigint, { key, rangeEnd }: Selection): string | undefined {
    if (rangeEnd !== undefined && rangeEnd <= key) return 'mvcc: watcher range is empty'
    if (id !== 0n && this.#watches.has(id)) {
      return 'mvcc: duplicate watch ID provided on the WatchStream'
    }
    const isFull =
      this.#watches.size >= watchesPerStreamMax || this.#call.node.watches >= watchesPerNodeMax
    return isFull ? 'jangada: too many watches; watch a prefix instead of its keys' : undefined
  }

  #takeId(): bigint {
    while (this.#watches.has(this.#nextId)) this.#nextId += 1n
    this.#nextId += 1n
    return this.#nextId - 1n
  }

  async #cancel(watchId: bigint): Promise<void> {
    const { node, client } = this.#call
    const watch = this.#watches.get(watchId)
    if (watch === undefined) return
    watch.stop()
    await watch.ended
    const header = node.header(client, await node.waitForOwnWrites())
    await this.#send({ header, watchId, canceled: true })
  }

  async #notifyOfProgress(): Promise<void> {
    const { node, signal } = this.#call
    for (;;) {
      await sleep(node.context.clock, progressEveryMs, signal)
      if (signal.aborted) return
      const watches = [...this.#watches.values()].filter(({ wantsProgress }) => wantsProgress)
      await this.#sendProgress(watches, false)
    }
  }

  /**
   * Clients resume after the revision of this response. So the response is sent only after all events up to that
   * revision.
   */
  async #sendProgress(watches: readonly Watch[], isForWholeStream: boolean): Promise<void> {
    const { node, client } = this.#call
    const now = await node.waitForOwnWrites()
    for (const watch of watches) {
      await node.slices.yieldToEventLoop()
      await watch.catchUp(now)
      if (!isForWholeStream) await watch.sendProgress()
    }
    if (isForWholeStream) await this.#send({ header: node.header(client, now), watchId: noWatchId })
  }

  #send(response: WatchResponse): Promise<void> {
    return this.#call.send(response)
  }
}

class Watch {
  readonly wantsProgress: boolean
  /** Resolves when the watch sends nothing more. */
  ended: Promise<void> = Promise.resolve()
  readonly #call: WatchCall
  readonly #id: bigint
  readonly #selection: Selection
  readonly #withPrevious: boolean
  readonly #omitted: ReadonlySet<StoreEvent['kind']>
  /** Invariant: all events before this revision have been sent, or are being sent. */
  #next: Revision
  #isStopped = false
  /** Aborts the underlying `store.watch` call. */
  #storeWatch = new AbortController()
  /** Settles when `#next` changes or the watch ends. Undefined while nothing waits for that. */
  #advanced: PromiseWithResolvers<void> | undefined

  constructor(
    call: WatchCall,
    id: bigint,
    request: CreateRequest,
    selection: Selection,
    from: Revision,
  ) {
    this.#call = call
    this.#id = id
    this.#selection = selection
    this.#next = from
    this.wantsProgress = request.progressNotify
    this.#withPrevious = request.prevKv
    this.#omitted = new Set(
      request.filters.map((each) =>
        nameOf(messages.FilterType, each) === 'NOPUT' ? 'put' : 'delete',
      ),
    )
  }

  /** Resolves when the watch has ended. Never rejects. */
  start(): Promise<void> {
    this.ended = this.#run()
      .catch((error: unknown) => this.#fail(error))
      .catch(this.#call.fail)
      .finally(() => this.stop())
    return this.ended
  }

  stop(): void {
    this.#isStopped = true
    this.#storeWatch.abort()
    this.#wake()
  }

  /**
   * Resolves when all events up to `to` have been sent. This node's copy of the store must have reached that revision.
   */
  async catchUp(to: Revision): Promise<void> {
    // Restart the store watch: an idle watch sends nothing, but a new watch reports the current revision.
    if (this.#next <= to) this.#storeWatch.abort()
    while (this.#next <= to && !this.#isStopped) {
      this.#advanced ??= Promise.withResolvers()
      await this.#advanced.promise
    }
  }

  async sendProgress(): Promise<void> {
    const { node, client, send } = this.#call
    // A watch may start at a revision that the store has not reached.
    const at = Math.min(this.#next - 1, await node.waitForOwnWrites())
    if (!this.#isStopped) await send({ header: node.header(client, at), watchId: this.#id })
  }

  #wake(): void {
    this.#advanced?.resolve()
    this.#advanced = undefined
  }

  async #run(): Promise<void> {
    const { store } = this.#call.node.context
    while (!this.#isStopped) {
      this.#storeWatch = new AbortController()
      const request = { ...this.#selection, fromRevision: this.#next }
      for await (const batch of store.watch(request, this.#storeWatch.signal)) {
        const { length } = batch.events
        const build = (responseBudget: ResponseBudget) => this.#responseOf(batch, responseBudget)
        if (length > 0) await this.#call.sendLazily(build, length > eventsOfSmallResponseMax)
        this.#next = revision(batch.revision + 1)
        this.#wake()
      }
    }
  }

  /** Undefined if the client wants none of the events. */
  async #responseOf(
    batch: EventBatch,
    responseBudget: ResponseBudget,
  ): Promise<WatchResponse | undefined> {
    const { node, client } = this.#call
    const slices = new TimeSlices(node.context.clock)
    const events: Event[] = []
    for (const event of batch.events) {
      if (slices.isSliceOver) await slices.yieldToEventLoop()
      const key = keyOfEvent(event)
      if (isSystemKey(key) || this.#omitted.has(event.kind)) continue
      const previous = this.#withPrevious ? await this.#itemBefore(key, batch.revision) : undefined
      if (previous !== undefined) responseBudget.reserve(previous)
      events.push({ ...toEvent(event), prevKv: previous && toKeyValue(previous) })
    }
    if (events.length === 0) return undefined
    return { header: node.header(client, batch.revision), watchId: this.#id, events }
  }

  /** As in etcd, an event has no previous item if the previous revision has been compacted. */
  async #itemBefore(key: string, at: Revision): Promise<KeyValue | undefined> {
    const { store } = this.#call.node.context
    try {
      return (await store.range({ key, revision: revision(at - 1) }, 'local')).items[0]
    } catch (error) {
      if (isJangadaError(error, 'JGD_COMPACTED')) return undefined
      throw error
    }
  }

  /** JGD_COMPACTED cancels only this watch. Any other error ends the stream, and the client resumes its watches. */
  async #fail(error: unknown): Promise<void> {
    if (!isJangadaError(error, 'JGD_COMPACTED')) throw error
    const { node, client, send } = this.#call
    const { compactRevision } = error.details as { readonly compactRevision: number }
    const header = node.header(client, 0)
    await send({
      header,
      watchId: this.#id,
      canceled: true,
      compactRevision: BigInt(compactRevision),
    })
  }
}

const toEvent = (event: StoreEvent): Event =>
  event.kind === 'put'
    ? { kv: toKeyValue(event.item) }
    : { type: deleteType, kv: { key: fromLatin1(event.key), modRevision: BigInt(event.revision) } }
