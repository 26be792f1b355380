/**
 * Finds the latest and the oldest events. Event keys sort by the wall clock of the machine that wrote them,
 * and that clock may be wrong by years. So events are ordered by the revision that created their key.
 */
import type { Revision } from '../../base/ids.ts'
import { isRefusalKey, isRoutineKey } from './keyspace.ts'

interface Item {
  readonly key: string
  readonly createRevision: Revision
}

interface KeyRange {
  readonly key: string
  readonly rangeEnd: string
}

/**
 * Yields the `count` newest items in pages of `pageSize` items, the newest page first. Each page is given as a
 * minimal list of key ranges. `items` must be in the order of their keys.
 */
export function* latestPages(
  items: readonly Item[],
  { count, pageSize }: { readonly count: number; readonly pageSize: number },
): Generator<KeyRange[]> {
  const latest = sortByAge(items).toReversed().slice(0, count)
  for (let at = 0; at < latest.length; at += pageSize) {
    yield keyRangesOf(items, new Set(latest.slice(at, at + pageSize)))
  }
}

/** How many events of each kind are kept. */
export interface EventQuotas {
  /**
   * Events about refused access. They have their own quota because unauthenticated clients can cause them, and must not
   * be able to push out other events.
   */
  readonly refusals: number
  readonly nonRefusals: number
  /**
   * Routine events say that a unit or job was started, placed or stopped. They count towards `nonRefusals`. When that
   * quota is full, the oldest routine events are deleted first, until this many are left. So starting 50,000 units does
   * not push out the events about machines.
   */
  readonly routine: number
}

/** Returns the key ranges of up to `atMost` items that exceed the quotas. The oldest refusals are chosen first. */
export function rangesToDelete(
  items: readonly Item[],
  quotas: EventQuotas,
  atMost: number,
): KeyRange[] {
  const nonRefusals = items.filter((item) => !isRefusal(item))
  const routine = nonRefusals.filter(({ key }) => isRoutineKey(key))
  const routineKept = Math.max(
    quotas.routine,
    quotas.nonRefusals - (nonRefusals.length - routine.length),
  )
  const surplusRoutine = new Set(oldestBeyond(routine, routineKept))
  const surplusItems = [
    ...oldestBeyond(items.filter(isRefusal), quotas.refusals),
    ...surplusRoutine,
    ...oldestBeyond(
      nonRefusals.filter((item) => !surplusRoutine.has(item)),
      quotas.nonRefusals,
    ),
  ]
  return keyRangesOf(items, new Set(surplusItems.slice(0, atMost)))
}

const isRefusal = ({ key }: Item): boolean => isRefusalKey(key)

const oldestBeyond = (items: readonly Item[], kept: number): Item[] =>
  sortByAge(items).slice(0, Math.max(0, items.length - kept))

/** Sorts the oldest first. Items of one transaction stay in the order of their keys. */
const sortByAge = (items: readonly Item[]): Item[] =>
  items.toSorted((a, b) => a.createRevision - b.createRevision)

function keyRangesOf(items: readonly Item[], wanted: ReadonlySet<Item>): KeyRange[] {
  const ranges: KeyRange[] = []
  let isInRange = false
  for (const item of items) {
    const rangeEnd = `${item.key}\0`
    const last = ranges.at(-1)
    if (!wanted.has(item)) isInRange = false
    else if (isInRange && last !== undefined) ranges.splice(-1, 1, { key: last.key, rangeEnd })
    else {
      ranges.push({ key: item.key, rangeEnd })
      isInRange = true
    }
  }
  return ranges
}
