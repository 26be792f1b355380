/**
 * Finds the latest and the oldest events. Event keys sort by the wall clock of the machine that wrote them,
 * and that clock may be wrong by years. So events are ordered by the revision that created their key.
 */
import type { Revision } from '../../base/ids.ts'
import { isRefusalKey } from './keyspace.ts'

interface Item {
  readonly key: string
  readonly createRevision: Revision
}

interface KeyRange {
  readonly key: string
  readonly rangeEnd: string
}

/**
 * Returns the latest `count` of `items`, as the fewest possible key ranges. `items` must be in the order of
 * their keys.
 */
export const latestRanges = (items: readonly Item[], count: number): KeyRange[] =>
  keyRangesOf(items, new Set(sortByAge(items).slice(Math.max(0, items.length - count))))

export interface EventQuotas {
  /** Unauthenticated clients can cause these events, so they must not displace the others. */
  readonly refusals: number
  readonly others: number
}

/** Returns up to `atMost` of the `items` that exceed the quotas, as key ranges: the oldest refusals first. */
export function oldestRanges(
  items: readonly Item[],
  quotas: EventQuotas,
  atMost: number,
): KeyRange[] {
  const surplusItems = [
    ...oldestBeyond(items.filter(isRefusal), quotas.refusals),
    ...oldestBeyond(
      items.filter((item) => !isRefusal(item)),
      quotas.others,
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
  let isOpen = false
  for (const item of items) {
    const rangeEnd = `${item.key}\0`
    const last = ranges.at(-1)
    if (!wanted.has(item)) isOpen = false
    else if (isOpen && last !== undefined) ranges.splice(-1, 1, { key: last.key, rangeEnd })
    else {
      ranges.push({ key: item.key, rangeEnd })
      isOpen = true
    }
  }
  return ranges
}
