/**
 * Encodes and paces the output of all watches on a node. When many clients watch a large value, it is encoded once and
 * sent over several turns of the event loop, so that heartbeats are not delayed. Without this, one write of a 200 kB
 * value with 200 watchers blocked the loop for 3 s, and the node lost its leadership.
 */
import { utf8 } from '../../../base/encoding/bytes.ts'
import type { Revision } from '../../../base/ids.ts'
import type { StoreEvent } from '../../../core/store/types.ts'
import { type Clock, sleep } from '../../../ports/clock.ts'
import { textOfKey } from '../../../base/encoding/key-text.ts'
import type { KvEncoding, KvEvent } from './response-schemas.ts'
import { itemOf } from './shapes.ts'

/**
 * The most bytes to send to watchers in one turn of the event loop. Encoding and encrypting this much takes about 6 ms.
 */
const bytesPerTurnMax = 1_048_576
/** The overhead of an event, on top of its key and value. */
const eventOverheadBytes = 256
/** The size limit of the cache of encoded changes. */
const cacheBytesMax = 4_194_304
/** Smaller changes are cheaper to encode again than to look up. */
const cacheThresholdBytes = 4096

export class WatchOutput {
  readonly #clock: Clock
  /** Keyed by revision, encoding and keys; oldest first. Invariant: `#cachedBytes` is the total size of the values. */
  readonly #cache = new Map<string, Uint8Array>()
  #cachedBytes = 0
  /** Callers of `waitForTurn` wait here, in order. */
  #queue: Promise<void> = Promise.resolve()
  #bytesThisTurn = 0

  constructor(clock: Clock) {
    this.#clock = clock
  }

  /** Encodes the changes of one revision as a server-sent event. */
  encode(
    revision: Revision,
    events: readonly StoreEvent[],
    encoding: KvEncoding | undefined,
  ): Uint8Array {
    if (bytesOf(events) < cacheThresholdBytes) return encodeChange(revision, events, encoding)
    const cacheKey = [revision, encoding, ...events.map(keyOfEvent)].join('\0')
    const cached = this.#cache.get(cacheKey)
    if (cached !== undefined) return cached
    const bytes = encodeChange(revision, events, encoding)
    this.#addToCache(cacheKey, bytes)
    return bytes
  }

  /**
   * Resolves when the caller may encode these events and write them to a socket. Callers are served in
   * order.
   */
  waitForTurn(events: readonly StoreEvent[]): Promise<void> {
    const bytes = bytesOf(events) + eventOverheadBytes * events.length
    const turn = this.#queue.then(async () => {
      if (this.#bytesThisTurn > 0 && this.#bytesThisTurn + bytes > bytesPerTurnMax) {
        await sleep(this.#clock, 0)
        this.#bytesThisTurn = 0
      }
      this.#bytesThisTurn += bytes
    })
    this.#queue = turn
    return turn
  }

  #addToCache(cacheKey: string, bytes: Uint8Array): void {
    this.#cache.set(cacheKey, bytes)
    this.#cachedBytes += bytes.length
    for (const [oldest, { length }] of this.#cache) {
      if (this.#cachedBytes <= cacheBytesMax) return
      this.#cache.delete(oldest)
      this.#cachedBytes -= length
    }
  }
}

export const keyOfEvent = (event: StoreEvent): string =>
  event.kind === 'put' ? event.item.key : event.key

const bytesOfEvent = (event: StoreEvent): number =>
  event.kind === 'put' ? event.item.key.length + event.item.value.length : event.key.length
const bytesOf = (events: readonly StoreEvent[]): number =>
  events.reduce((sum, event) => sum + bytesOfEvent(event), 0)

function encodeChange(
  revision: Revision,
  events: readonly StoreEvent[],
  encoding: KvEncoding | undefined,
): Uint8Array {
  const rows = events.map((event): KvEvent =>
    event.kind === 'put'
      ? { kind: 'put', item: itemOf(event.item, encoding) }
      : { kind: 'delete', key: textOfKey(event.key) },
  )
  return utf8(eventText('change', revision, { revision, events: rows }))
}

/**
 * One server-sent event (HTML standard, 9.2). JSON has no line breaks of its own, so the data is one line.
 */
export const eventText = (name: string, id: number | undefined, data: unknown): string =>
  `event: ${name}\n${id === undefined ? '' : `id: ${id}\n`}data: ${JSON.stringify(data)}\n\n`
