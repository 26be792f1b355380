/**
 * Reads key ranges: once (`listAll`, `listRecords`), or continuously, with a list and then a watch
 * (`follow`).
 */
import { describeError } from '../../base/errors.ts'
import { type Revision, revision } from '../../base/ids.ts'
import { prefixEnd, type RecordKind, type Stored } from '../../core/records/record.ts'
import type { KeyValue, StoreEvent } from '../../core/store/types.ts'
import { sleep, type Clock } from '../../ports/clock.ts'
import type { Log } from '../../ports/log.ts'
import { TimeSlices } from '../../ports/time-slices.ts'
import type { Consistency, StoreAccess } from '../replica/store-access.ts'
import { coveringPrefixes } from '../../base/text/prefixes.ts'

export interface KeyRange {
  readonly key: string
  readonly rangeEnd: string
  /** See `WatchRequest`. */
  readonly isSummary?: boolean
}

export interface RangeCopy {
  /** Replaces the whole copy with `items`, the complete range at revision `at`. */
  reset(items: readonly KeyValue[], at: Revision): void
  /**
   * Like `reset`, but works in batches and yields between them, so that a large range does not block the
   * event loop. The old copy stays in use until the generator has finished.
   */
  resetYielding?(items: readonly KeyValue[], at: Revision): Generator<undefined>
  /** Applies the changes of one revision, or of several with `isSummary`. */
  change(events: readonly StoreEvent[], at: Revision): void
}

export interface FollowOptions {
  readonly store: Pick<StoreAccess, 'range' | 'watch'>
  readonly clock: Clock
  readonly log: Log
  readonly range: KeyRange
  /** The parts of `range` that `copy` keeps, if it does not keep all. Only these are listed. */
  readonly listed?: readonly KeyRange[]
  readonly copy: RangeCopy
  readonly signal: AbortSignal
  /** The consistency of the list. The default is `local`. */
  readonly consistency?: Consistency
  /** Called each time the range has been listed and stored in `copy`. */
  readonly onListed?: () => void
}

export interface Following {
  /** Resolves when the range has been listed into the copy for the first time. Never rejects. */
  readonly listed: Promise<void>
  /** Resolves when the copy is no longer kept up to date, because `signal` has aborted. Never rejects. */
  readonly done: Promise<void>
}

/** The pause before the next attempt. The copy stays in use meanwhile. */
const retryAfterMs = 200
/** Keys per page. Responses are bounded in bytes as well. */
const pageKeys = 1000

/** Like `follow`, for callers that must wait until the range has been listed once. */
export function startFollowing(options: Omit<FollowOptions, 'onListed'>): Following {
  const { promise: listed, resolve } = Promise.withResolvers<void>()
  return { listed, done: follow({ ...options, onListed: resolve }) }
}

/**
 * Keeps a local copy of a range: lists the range, watches it from the listed revision on, and lists it again
 * when the watch breaks. Runs until `signal` aborts. Never rejects.
 */
export async function follow(options: FollowOptions): Promise<void> {
  const { store, clock, log, range, copy, signal } = options
  const slices = new TimeSlices(clock, signal)
  while (!signal.aborted) {
    try {
      const listed = await listRanges(
        store,
        options.listed ?? [range],
        options.consistency ?? 'local',
      )
      if (signal.aborted) return
      if (copy.resetYielding === undefined) copy.reset(listed.items, listed.revision)
      else await slices.runToEnd(copy.resetYielding(listed.items, listed.revision))
      options.onListed?.()
      const fromRevision = revision(listed.revision + 1)
      for await (const batch of store.watch({ ...range, fromRevision }, signal)) {
        if (batch.events.length === 0) continue
        await slices.runPiece(() => copy.change(batch.events, batch.revision))
      }
    } catch (error) {
      if (signal.aborted) return
      log.debug('a watch ended; listing the range again', {
        key: range.key,
        cause: describeError(error),
      })
    }
    if (!signal.aborted) await sleep(clock, retryAfterMs, signal)
  }
}

async function listRanges(
  store: Pick<StoreAccess, 'range'>,
  ranges: readonly KeyRange[],
  consistency: Consistency,
): ReturnType<typeof listAll> {
  const items: KeyValue[] = []
  let at: Revision | undefined
  for (const range of ranges) {
    const options = { at, keysOnly: false }
    at = await readPages(store, range, consistency, options, (page) => void items.push(...page))
  }
  return { items, revision: at ?? revision(0) }
}

/**
 * Lists all pages at one revision: `at`, or the current one. A watch can continue exactly where the list
 * ends.
 */
export async function listAll(
  store: Pick<StoreAccess, 'range'>,
  range: KeyRange,
  consistency: Consistency,
  { at, keysOnly = false }: { readonly at?: Revision; readonly keysOnly?: boolean } = {},
): Promise<{ readonly items: readonly KeyValue[]; readonly revision: Revision }> {
  const items: KeyValue[] = []
  const listedAt = await readPages(store, range, consistency, { at, keysOnly }, (page) => {
    items.push(...page)
  })
  return { items, revision: listedAt }
}

/** Calls `onPage` with each page as soon as it is read. Resolves with the revision at which all pages were read. */
async function readPages(
  store: Pick<StoreAccess, 'range'>,
  range: KeyRange,
  consistency: Consistency,
  { at, keysOnly }: { readonly at: Revision | undefined; readonly keysOnly: boolean },
  onPage: (page: readonly KeyValue[]) => void,
): Promise<Revision> {
  let { key } = range
  let listedAt = at
  for (;;) {
    const page = await store.range(
      {
        ...range,
        key,
        limit: pageKeys,
        ...(listedAt !== undefined && { revision: listedAt }),
        ...(keysOnly && { keysOnly }),
      },
      // Only the first page may need a quorum: later pages read the same revision, which is local by then.
      key === range.key ? consistency : 'local',
    )
    onPage(page.items)
    listedAt ??= page.revision
    const last = page.items.at(-1)
    if (!page.more || last === undefined) return listedAt
    key = `${last.key}\0`
  }
}

export const lastPartOf = (key: string): string => key.slice(key.lastIndexOf('/') + 1)

interface ListOptions {
  readonly under?: readonly string[]
  /** The beginning of the part of the key that follows `under`. */
  readonly prefix?: string
  /** Longer beginnings than `prefix`, of the keys that are not read. None of them begins with another. */
  readonly except?: readonly string[] | undefined
  readonly at?: Revision
  /** Chooses records by the last part of their keys. The others are not parsed. */
  readonly only?: ((name: string) => boolean) | undefined
}

/** Lists the records of one kind, optionally only those whose keys begin with `under` and `prefix`. */
export async function listRecords<T>(
  store: Pick<StoreAccess, 'range'>,
  kind: Pick<RecordKind<T, readonly string[]>, 'range' | 'read' | 'under'>,
  consistency: Consistency,
  { under = [], prefix = '', except = [], at, only }: ListOptions = {},
): Promise<readonly Stored<T>[]> {
  const whole = kind.under(...under)
  const key = whole.key + prefix
  const range = prefix === '' ? whole : { key, rangeEnd: prefixEnd(key) }
  const records: Stored<T>[] = []
  const onPage = (page: readonly KeyValue[]): void => {
    const chosen = only ? page.filter((item) => only(lastPartOf(item.key))) : page
    records.push(...chosen.flatMap((item) => kind.read(item) ?? []))
  }
  const gaps = except.map((each) => whole.key + each)
  let listedAt = at
  for (const part of rangesAround(range, gaps))
    listedAt = await readPages(store, part, consistency, { at: listedAt, keysOnly: false }, onPage)
  return records
}

/** Joins the lists for a few prefixes that cover `prefixes`, in the order of their keys. */
export async function listByPrefixes<T>(
  prefixes: readonly string[],
  list: (prefix: string) => Promise<readonly T[]>,
): Promise<readonly T[]> {
  let found: readonly T[] = []
  for (const prefix of coveringPrefixes(prefixes)) found = found.concat(await list(prefix))
  return found
}

/** The parts of `range` whose keys begin with none of `prefixes`. */
function* rangesAround(range: KeyRange, prefixes: readonly string[]): Generator<KeyRange> {
  let { key } = range
  for (const prefix of prefixes.toSorted()) {
    yield { ...range, key, rangeEnd: prefix }
    key = prefixEnd(prefix)
  }
  yield { ...range, key }
}
