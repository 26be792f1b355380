/** Merges the lines of several containers by time. */

interface Cursor<T> {
  readonly items: readonly T[]
  /** The index of this sequence in the input. The lower index comes first when two items have the same time. */
  readonly sequence: number
  at: number
  /** The time of `items[at]`; `Infinity` after the last item. */
  time: number
}

const isBefore = <T>(a: Cursor<T>, b: Cursor<T>): boolean =>
  a.time < b.time || (a.time === b.time && a.sequence < b.sequence)

/**
 * A k-way merge: compares the next item of each sequence, and yields the earliest. Unlike a sort, the merge keeps each
 * sequence in its own order, even if its clock was set back. `timeOf` must return less than `Infinity`.
 */
export function* mergeByTime<T>(
  sequences: Iterable<readonly T[]>,
  timeOf: (item: T) => number,
): Generator<T> {
  const timeAt = (items: readonly T[], at: number): number =>
    at < items.length ? timeOf(items[at] as T) : Infinity
  // Sorting builds the initial heap, because a sorted array is a valid binary heap.
  const heap = Array.from(sequences, (items, sequence): Cursor<T> => {
    return { items, sequence, at: 0, time: timeAt(items, 0) }
  }).toSorted((a, b) => (isBefore(a, b) ? -1 : 1))
  for (let [first] = heap; first !== undefined && first.time < Infinity; [first] = heap) {
    yield first.items[first.at] as T
    first.at += 1
    first.time = timeAt(first.items, first.at)
    siftDown(heap, first)
  }
}

/** Moves `root`, the first item of the heap, to its place. */
function siftDown<T>(heap: Cursor<T>[], root: Cursor<T>): void {
  let at = 0
  for (;;) {
    const left = heap[2 * at + 1]
    const right = heap[2 * at + 2]
    const child = left !== undefined && right !== undefined && isBefore(right, left) ? right : left
    if (child === undefined || isBefore(root, child)) break
    heap[at] = child
    at = 2 * at + (child === left ? 1 : 2)
  }
  heap[at] = root
}
