/**
 * Calls `serve` for the items of all queues, in the order of `compare`, by which each queue must be sorted. When `serve`
 * returns false, the rest of that item's queue is skipped without being read.
 */
export function serveQueues<T>(
  queues: readonly (readonly T[])[],
  compare: (a: T, b: T) => number,
  serve: (item: T) => boolean,
): void {
  // Invariant: sorted, with the next item last.
  const heads = queues
    .flatMap((queue) => queue.slice(0, 1).map((item) => ({ item, queue, at: 0 })))
    .toSorted((a, b) => compare(b.item, a.item))
  for (let head = heads.pop(); head !== undefined; head = heads.pop()) {
    const { queue, at } = head
    const item = queue[at + 1]
    if (!serve(head.item) || item === undefined) continue
    const place = heads.findLastIndex((other) => compare(other.item, item) > 0) + 1
    heads.splice(place, 0, { item, queue, at: at + 1 })
  }
}
