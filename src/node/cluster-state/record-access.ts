/** Reads single records, and commits decisions that depend on them. */
import { isJangadaError, JangadaError } from '../../base/errors.ts'
import type { Revision } from '../../base/ids.ts'
import { clusterSettings } from '../../core/records/keyspace.ts'
import type { RecordKind, Stored } from '../../core/records/record.ts'
import type { Compare, Operation } from '../../core/store/types.ts'
import type { Consistency, StoreAccess } from '../replica/store-access.ts'
import { type Clock } from '../../ports/clock.ts'
import { TimeSlices } from '../../ports/time-slices.ts'
import type { Entropy } from '../../ports/entropy.ts'
import type { Author } from '../../base/author.ts'

export type RecordReader = Pick<StoreAccess, 'range'>
export type RecordStore = Pick<StoreAccess, 'range' | 'transact'>

/** After this many conflicts with concurrent writes, the caller gets JGD_OVERLOADED. */
const attemptsMax = 5

/** Reads one record, linearizably. Undefined when it does not exist or cannot be read. */
export const readRecord = <T, Parts extends readonly string[]>(
  store: RecordReader,
  kind: RecordKind<T, Parts>,
  ...parts: Parts
): Promise<Stored<T> | undefined> => readOne(store, 'linearizable', kind, parts)

/**
 * As `readRecord`, but from this node's copy, without a round trip to the leader. After a linearizable read,
 * the copy is at least as new as that read. So a decision needs only one linearizable read, and can read its
 * other records locally.
 */
export const readLocalRecord = <T, Parts extends readonly string[]>(
  store: RecordReader,
  kind: RecordKind<T, Parts>,
  ...parts: Parts
): Promise<Stored<T> | undefined> => readOne(store, 'local', kind, parts)

async function readOne<T, Parts extends readonly string[]>(
  store: RecordReader,
  consistency: Consistency,
  kind: RecordKind<T, Parts>,
  parts: Parts,
): Promise<Stored<T> | undefined> {
  const { items } = await store.range({ key: kind.key(...parts) }, consistency)
  return items[0] === undefined ? undefined : kind.read(items[0])
}

/** Returns a reader that yields to the event loop between reads once its time slice is over. Use it for long lists. */
export function timeSlicedReader({
  store,
  clock,
}: {
  readonly store: RecordReader
  readonly clock: Clock
}): RecordReader {
  const slices = new TimeSlices(clock)
  return {
    range: async (request, consistency) => {
      if (slices.isSliceOver) await slices.yieldToEventLoop()
      return store.range(request, consistency)
    },
  }
}

/** The condition that `key` was not written since it was read. An absent key counts as revision 0. */
export const unchanged = (
  key: string,
  stored: { readonly modRevision: Revision } | undefined,
): Compare => ({ target: 'modRevision', key, is: '=', to: stored?.modRevision ?? 0 })

export interface Decision<T> {
  readonly compare: readonly Compare[]
  /** Empty when there is nothing to write. */
  readonly then: readonly Operation[]
  readonly value: T
}

/**
 * Reads, decides and writes, and retries if a concurrent write got in first. `decide` throws to
 * refuse the change. Rejects with JGD_OVERLOADED after `attemptsMax` lost races.
 */
export const decideAndCommit = async <T>(
  store: RecordStore,
  decide: () => Promise<Decision<T>>,
): Promise<T> => (await commitDecision(store, decide)).value

/**
 * As `decideAndCommit`, but resolves only when this node's own copy has the write, so that the next local
 * read on this node finds it. A follower applies a write a little later than the leader acknowledges it.
 */
export async function commitAndAwaitApplied<T>(
  store: RecordStore & Pick<StoreAccess, 'view'>,
  decide: () => Promise<Decision<T>>,
): Promise<T> {
  const { value, revision } = await commitDecision(store, decide)
  if (revision !== undefined) await waitForLocalCopy(store, revision)
  return value
}

/**
 * Waits until this node's copy has reached revision `to`. Ignores every `JangadaError`, because the caller's write is
 * already committed.
 */
export async function waitForLocalCopy(
  store: RecordReader & Pick<StoreAccess, 'view'>,
  to: Revision,
): Promise<void> {
  try {
    if ((await store.view()).revision >= to) return
    // The key does not matter: after any linearizable read, this node's copy is new enough.
    await store.range({ key: clusterSettings.key('cluster') }, 'linearizable')
  } catch (error) {
    if (!isJangadaError(error)) throw error
  }
}

/** The result has no `revision` when there was nothing to write. */
async function commitDecision<T>(
  store: RecordStore,
  decide: () => Promise<Decision<T>>,
): Promise<{ readonly value: T; readonly revision?: Revision }> {
  for (let attempt = 0; attempt < attemptsMax; attempt += 1) {
    const { compare, then, value } = await decide()
    if (then.length === 0) return { value }
    const { succeeded, revision } = await store.transact({ compare, then, otherwise: [] })
    if (succeeded) return { value, revision }
  }
  throw new JangadaError(
    'JGD_OVERLOADED',
    'other requests changed the same records during every attempt',
    {
      hint: 'try again in a moment',
    },
  )
}

/** What is needed to read records and build transactions. The API's handlers and the leader's controllers have it. */
export interface StoreContext {
  readonly store: StoreAccess
  readonly clock: Clock
  readonly entropy: Entropy
  readonly author?: () => Author | undefined
}
