/** `Range` and `Compact`. The store reads keys in order; counting, filtering and sorting happen here. */
import { compareBytes } from '../../../../base/encoding/bytes.ts'
import { type Revision, revision } from '../../../../base/ids.ts'
import { forEachYielding, sortYielding } from '../../../../base/concurrency/parts.ts'
import { type KeyValue, maxRowsPerRange } from '../../../../core/store/types.ts'
import type { Clock } from '../../../../ports/clock.ts'
import { TimeSlices } from '../../../../ports/time-slices.ts'
import type { Consistency } from '../../../replica/store-access.ts'
import type { Selection } from '../../kv/shapes.ts'
import { type Call, currentHeader, type ResponseBudget, type V3Node } from './call.ts'
import { etcdError, nameOf } from './errors.ts'
import { selectionOf, toKeyValue, userRanges } from './keys.ts'
import * as messages from './messages.ts'
import type { Decoded, Init } from './schema.ts'

export type RangeRequest = Decoded<typeof messages.RangeRequest>
type RangeResponse = Init<Decoded<typeof messages.RangeResponse>>

export async function range(call: Call, request: RangeRequest): Promise<RangeResponse> {
  const { node, client, responseBudget } = call
  const rows = new RangeRows(request, responseBudget)
  if (request.serializable) await node.waitForOwnWrites()
  const consistency = request.serializable ? 'local' : 'linearizable'
  const at = await scan(node, rows.ranges, { revision: rows.revision, consistency }, rows)
  return { header: node.header(client, at), ...(await rows.toResponse(node.context.clock)) }
}

export async function compact(
  call: Call,
  request: Decoded<typeof messages.CompactionRequest>,
): Promise<Init<Decoded<typeof messages.HeaderResponse>>> {
  const { node, client } = call
  const { store, clock } = node.context
  const oldestKept = revisionOf(request.revision)
  if (oldestKept === undefined) throw etcdError('compacted')
  // etcd refuses a compaction that would remove nothing. In that case, this read fails.
  await store.range({ key: '\0', revision: revision(oldestKept - 1) }, 'linearizable')
  const isAllowed = client.mode === 'tls' || node.compactions.take(clock.monotonicMs())
  if (!isAllowed) throw etcdError('tooManyRequests')
  await store.compact(oldestKept)
  // Wait until this node has applied the compaction, so that it refuses local reads of compacted revisions from now on,
  // even as a follower.
  await node.revision('linearizable')
  return { header: await currentHeader(call) }
}

/** Undefined for the latest revision, which etcd's clients ask for with 0 or less. */
export const revisionOf = (number: bigint): Revision | undefined =>
  number <= 0n ? undefined : revision(Math.min(Number(number), Number.MAX_SAFE_INTEGER))

export interface RowSink {
  /** While this is false, `add` may receive rows (key-value pairs) without their values. */
  readonly needsValues: boolean
  add(item: KeyValue): void
}

/**
 * Passes all keys of `ranges` at one revision to `sink`. Resolves with the store's latest revision. Rejects like
 * `StoreAccess.range`.
 */
export async function scan(
  { context: { store } }: V3Node,
  ranges: readonly Selection[],
  options: { readonly revision: Revision | undefined; readonly consistency: Consistency },
  sink: RowSink,
): Promise<Revision> {
  let { revision: at, consistency } = options
  let latest = revision(0)
  // Without ranges, read an empty range, so that the store still validates `at` and reports its latest revision.
  for (const each of ranges.length > 0 ? ranges : [{ key: '\0', rangeEnd: '\0' }]) {
    for (let key: string | undefined = each.key; key !== undefined;) {
      const page = await store.range(
        {
          key,
          limit: maxRowsPerRange,
          keysOnly: !sink.needsValues,
          ...(each.rangeEnd !== undefined && { rangeEnd: each.rangeEnd }),
          ...(at !== undefined && { revision: at }),
        },
        consistency,
      )
      for (const item of page.items) sink.add(item)
      if (latest === 0) latest = page.revision
      at ??= page.revision
      // This node has applied the revision of the first page, so it can read the other pages locally.
      consistency = 'local'
      const last: KeyValue | undefined = page.more ? page.items.at(-1) : undefined
      key = last && `${last.key}\0`
    }
  }
  return latest
}

type Order = (a: KeyValue, b: KeyValue) => number

const orders: Readonly<Record<(typeof messages.SortTarget.values)[number], Order>> = {
  KEY: (a, b) => (a.key < b.key ? -1 : 1),
  VERSION: (a, b) => a.version - b.version,
  CREATE: (a, b) => a.createRevision - b.createRevision,
  MOD: (a, b) => a.modRevision - b.modRevision,
  VALUE: (a, b) => compareBytes(a.value, b.value),
}

const noBytes = new Uint8Array(0)

/** Collects the response to a `RangeRequest` from all keys in its range, which must be added in order. */
export class RangeRows implements RowSink {
  readonly ranges: readonly Selection[]
  readonly revision: Revision | undefined
  readonly #request: RangeRequest
  readonly #responseBudget: ResponseBudget
  readonly #limit: number
  /** Undefined if the rows stay in the order in which they are added. */
  readonly #order: Order | undefined
  readonly #sortsByValue: boolean
  /**
   * Invariant: with a limit, this contains the first `#limit` rows (in the requested order) of the keys added so far,
   * and at most `#limit` other rows.
   */
  #rows: KeyValue[] = []
  /** The number of keys in the range. As in etcd, filters and the limit do not change it. */
  #count = 0
  #matches = 0

  /** Throws `GrpcError` for an invalid request. */
  constructor(request: RangeRequest, responseBudget: ResponseBudget) {
    this.ranges = userRanges(selectionOf(request))
    this.revision = revisionOf(request.revision)
    this.#request = request
    this.#responseBudget = responseBudget
    this.#limit = request.limit > 0n ? Number(request.limit) : Infinity
    const target = nameOf(messages.SortTarget, request.sortTarget)
    const ascending = orders[target]
    const isDescending = nameOf(messages.SortOrder, request.sortOrder) === 'DESCEND'
    if (isDescending) this.#order = (a, b) => ascending(b, a)
    else this.#order = target === 'KEY' ? undefined : ascending
    this.#sortsByValue = target === 'VALUE'
  }

  get needsValues(): boolean {
    if (this.#request.countOnly || this.#isComplete) return false
    return this.#sortsByValue || !this.#request.keysOnly
  }

  get #isComplete(): boolean {
    return this.#order === undefined && this.#rows.length >= this.#limit
  }

  add(item: KeyValue): void {
    this.#count += 1
    const request = this.#request
    if (request.countOnly) return
    if (!isWithin(item.modRevision, request.minModRevision, request.maxModRevision)) return
    if (!isWithin(item.createRevision, request.minCreateRevision, request.maxCreateRevision)) return
    this.#matches += 1
    if (this.#isComplete) return
    this.#responseBudget.reserve(item)
    this.#rows.push(item)
    if (this.#rows.length >= 2 * this.#limit) this.#sortAndCut()
  }

  /** Works in time slices, because a response may have more than 100,000 rows. */
  toResponse(clock: Clock): Promise<RangeResponse> {
    return new TimeSlices(clock).runToEnd(this.#responseYielding())
  }

  *#responseYielding(): Generator<undefined, RangeResponse> {
    const order = this.#order
    const rows = order === undefined ? this.#rows : yield* sortYielding(this.#rows, order)
    const kvs = yield* keyValuesYielding(rows.slice(0, this.#limit), this.#request.keysOnly)
    return { kvs, more: this.#matches > kvs.length, count: BigInt(this.#count) }
  }

  #sortAndCut(): void {
    if (this.#order === undefined) return
    this.#rows = this.#rows.toSorted(this.#order)
    for (const item of this.#rows.splice(this.#limit)) this.#responseBudget.release(item)
  }
}

function* keyValuesYielding(
  items: readonly KeyValue[],
  keysOnly: boolean,
): Generator<undefined, Decoded<typeof messages.KeyValue>[]> {
  const converted: Decoded<typeof messages.KeyValue>[] = []
  yield* forEachYielding(items, (item) => {
    converted.push(toKeyValue(keysOnly ? { ...item, value: noBytes } : item))
  })
  return converted
}

/** A bound of 0 means unbounded. */
const isWithin = (value: number, min: bigint, max: bigint): boolean =>
  value >= min && (max === 0n || value <= max)
