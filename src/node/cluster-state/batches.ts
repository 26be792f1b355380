/** Commits the many decisions of one request together. */
import { isJangadaError, JangadaError } from '../../base/errors.ts'
import { revision } from '../../base/ids.ts'
import { clusterSettings } from '../../core/records/keyspace.ts'
import { faultOfSize } from '../../core/store/check.ts'
import type { Compare, Operation } from '../../core/store/types.ts'
import { TimeSlices } from '../../ports/time-slices.ts'
import type { StoreAccess } from '../replica/store-access.ts'
import type { EventWriter } from './events.ts'
import {
  commitAndAwaitApplied,
  decideAndCommit,
  type Decision,
  type RecordStore,
  type StoreContext,
} from './record-access.ts'

/** It must read through `context`, and write nothing itself. It may be called several times. */
export type Decide<T, C = StoreContext> = (context: C) => Promise<Decision<T>>

type RecordContext = Pick<StoreContext, 'clock'> & { readonly store: RecordStore }

/** A large transaction can lose every race against a controller. After this many, each decision gets its own. */
const lostRacesMax = 3

/**
 * Commits the decisions in their order, in one transaction if they fit, and otherwise in as few as possible. Rejects if a
 * decision does, and like `commitAndAwaitApplied`. Earlier transactions then stay.
 */
export async function commitTogether<T>(
  context: StoreContext,
  all: readonly Decide<T>[],
): Promise<T[]> {
  const values: T[] = []
  for (let attempts = 0, commits = 0; values.length < all.length; commits += 1) {
    const committed = await commitAndAwaitApplied(context.store, () => {
      const end = attempts - commits < lostRacesMax ? all.length : values.length + 1
      attempts += 1
      return decideTogether(context, all.slice(values.length, end))
    }).catch((error: unknown) => {
      throw values.length > 0 ? afterCommit(error) : error
    })
    values.push(...committed)
  }
  return values
}

/**
 * Returns a function that commits one decision. Those that arrive during a commit go into the next one together. A
 * decision that rejects does not affect the others. Unlike `commitTogether`, it never splits a transaction after lost
 * races: the decisions write the same record, so more transactions would lose more often.
 */
export function groupCommits<T, C extends RecordContext>(
  context: C,
): (decide: Decide<T, C>) => Promise<T> {
  /** Invariant: `commitWaiting` runs while this is not empty. The value of a decision settles its caller's promise. */
  const waiting: { decide: Decide<() => void, C>; reject: (error: unknown) => void }[] = []
  const commitWaiting = async (): Promise<void> => {
    while (waiting.length > 0) {
      const all = waiting.map(({ decide }) => decide)
      try {
        const settlers = await decideAndCommit(context.store, () => decideTogether(context, all))
        waiting.splice(0, settlers.length)
        for (const settle of settlers) settle()
      } catch (error) {
        for (const { reject } of waiting.splice(0, all.length)) reject(error)
      }
    }
  }
  return (decideValue) =>
    new Promise((resolve, reject) => {
      const decide = (reading: C) =>
        decideValue(reading).then(
          (decision) => ({ ...decision, value: () => resolve(decision.value) }),
          (error: unknown) => ({ compare: [], then: [], value: () => reject(error) }),
        )
      if (waiting.push({ decide, reject }) === 1) void commitWaiting()
    })
}

/** Rejects if one of the decisions does. Writes nothing. */
export async function checkAll(
  context: StoreContext,
  all: readonly Decide<unknown>[],
): Promise<void> {
  const slices = new TimeSlices(context.clock)
  const reading = await withPendingWrites(context, new Map())
  for (const decide of all) {
    await decide(reading)
    if (slices.isSliceOver) await slices.yieldToEventLoop()
  }
}

/** Merges as many decisions as fit into one transaction, and at least one. */
async function decideTogether<T, C extends RecordContext>(
  context: C,
  all: readonly Decide<T, C>[],
): Promise<Decision<T[]>> {
  const slices = new TimeSlices(context.clock)
  const compares = new Map<string, Compare>()
  const writes = new Map<string, Operation>()
  const unitEvents: EventWriter['unitEvents'] = new Map()
  const reading = await withPendingWrites({ ...context, unitEvents }, writes)
  const value: T[] = []
  let transaction = { compare: [] as Compare[], then: [] as Operation[] }
  for (const decide of all) {
    const decision = await decide(reading)
    if (slices.isSliceOver) await slices.yieldToEventLoop()
    if (decision.then.length > 0) {
      for (const each of decision.compare)
        if (!compares.has(each.key) && !writes.has(each.key)) compares.set(each.key, each)
      for (const each of decision.then)
        writes.set(each.kind === 'range' ? each.range.key : each.key, each)
      const next = { compare: [...compares.values()], then: [...writes.values()] }
      if (value.length > 0 && faultOfSize({ ...next, otherwise: [] }) !== undefined) break
      transaction = next
    }
    value.push(decision.value)
  }
  return { ...transaction, value }
}

/**
 * A context in which the read of a single key sees `writes`, so that an instance finds the template that comes before it.
 * One linearizable read makes this node's copy new enough for all decisions.
 */
async function withPendingWrites<C extends RecordContext>(
  context: C,
  writes: ReadonlyMap<string, Operation>,
): Promise<C> {
  const { store } = context
  await store.range({ key: clusterSettings.key('cluster') }, 'linearizable')
  const range: StoreAccess['range'] = async (request, _consistency) => {
    const result = await store.range(request, 'local')
    const write = request.rangeEnd === undefined ? writes.get(request.key) : undefined
    if (write?.kind !== 'put') return write === undefined ? result : { ...result, items: [] }
    const { key, value } = write
    const at = revision(result.revision + 1)
    const item = { key, value, createRevision: at, modRevision: at, version: 1, lease: undefined }
    return { ...result, items: [item] }
  }
  return { ...context, store: { ...store, range } }
}

/** For an error of a request that has committed something. Clients repeat requests that have found no leader. */
export function afterCommit(error: unknown): unknown {
  if (!isJangadaError(error, 'JGD_NO_QUORUM') && !isJangadaError(error, 'JGD_NOT_LEADER'))
    return error
  const message = 'the cluster has lost its leader after it had stored all or a part of the request'
  return new JangadaError('JGD_OUTCOME_UNKNOWN', message, { cause: error })
}
