/**
 * Splits long work into parts, so that it does not block the event loop. A generator yields after each part.
 * `ports/time-slices.ts` runs as many parts as fit into a few milliseconds, and then lets the event loop run.
 * A function whose name ends in `Yielding` does its work in such parts.
 */

/** The number of items in one part. */
const partMax = 16
/** The number of items that are sorted or copied in one part. */
const sortPartMax = 128

/** Runs a generator to its end, without letting the event loop run. */
export function runWithoutYielding<T>(parts: Generator<undefined, T>): T {
  for (;;) {
    const part = parts.next()
    if (part.done === true) return part.value
  }
}

export function* forEachYielding<T>(
  items: Iterable<T>,
  work: (item: T) => void,
): Generator<undefined> {
  let done = 0
  for (const item of items) {
    work(item)
    done += 1
    if (done % partMax === 0) yield undefined
  }
}

/** Like `filter`. */
export function* filterYielding<T>(
  items: Iterable<T>,
  isKept: (item: T) => boolean,
): Generator<undefined, T[]> {
  const kept: T[] = []
  yield* forEachYielding(items, (item) => {
    if (isKept(item)) kept.push(item)
  })
  return kept
}

/** Like `filter`, for the values of a map. */
export function* filterValuesYielding<Key, T>(
  items: ReadonlyMap<Key, T>,
  isKept: (item: T) => boolean,
): Generator<undefined, Map<Key, T>> {
  const kept = new Map<Key, T>()
  yield* forEachYielding(items, ([key, item]) => {
    if (isKept(item)) kept.set(key, item)
  })
  return kept
}

/** Like `map`. */
export function* mapYielding<T, Result>(
  items: Iterable<T>,
  convert: (item: T) => Result,
): Generator<undefined, Result[]> {
  const results: Result[] = []
  yield* forEachYielding(items, (item) => void results.push(convert(item)))
  return results
}

/** Like `Map.groupBy`. */
export function* groupYielding<T, Key>(
  items: Iterable<T>,
  keyOf: (item: T) => Key,
): Generator<undefined, Map<Key, T[]>> {
  const groups = new Map<Key, T[]>()
  yield* forEachYielding(items, (item) => {
    const key = keyOf(item)
    const group = groups.get(key)
    if (group === undefined) groups.set(key, [item])
    else group.push(item)
  })
  return groups
}

type Compare<T> = (a: T, b: T) => number

/** Like `toSorted`. */
export function* sortYielding<T>(
  items: readonly T[],
  compare: Compare<T>,
): Generator<undefined, T[]> {
  let runs: T[][] = []
  for (let at = 0; at < items.length; at += sortPartMax) {
    runs.push(items.slice(at, at + sortPartMax).toSorted(compare))
    yield undefined
  }
  while (runs.length > 1) {
    const merged: T[][] = []
    for (let at = 0; at < runs.length; at += 2) {
      merged.push(yield* mergeYielding(runs[at] ?? [], runs[at + 1] ?? [], compare))
    }
    runs = merged
  }
  return runs[0] ?? []
}

/** Returns the first `count` items in sorted order. If `count` is small, this is faster than sorting all items. */
export function* firstYielding<T>(
  items: Iterable<T>,
  count: number,
  compare: Compare<T>,
): Generator<undefined, T[]> {
  let found: T[] = []
  let last: T | undefined
  let examined = 0
  for (const item of items) {
    examined += 1
    if (examined % partMax === 0) yield undefined
    if (last !== undefined && compare(item, last) > 0) continue
    found.push(item)
    if (found.length < 2 * count) continue
    found = (yield* sortYielding(found, compare)).slice(0, count)
    last = found.at(-1)
  }
  return (yield* sortYielding(found, compare)).slice(0, count)
}

/**
 * Merges two sorted lists. On a tie, the item from `a` comes first. Needs few comparisons if `b` is short.
 */
export function* mergeYielding<T>(
  a: readonly T[],
  b: readonly T[],
  compare: Compare<T>,
): Generator<undefined, T[]> {
  const merged: T[] = []
  let at = 0
  for (const item of b) {
    const end = endOfRun(a, at, (other) => compare(other, item) <= 0)
    for (; at < end; at += 1) {
      merged.push(a[at] as T)
      if (merged.length % sortPartMax === 0) yield undefined
    }
    merged.push(item)
    if (merged.length % sortPartMax === 0) yield undefined
  }
  for (; at < a.length; at += 1) {
    merged.push(a[at] as T)
    if (merged.length % sortPartMax === 0) yield undefined
  }
  return merged
}

/**
 * Returns the first position at or after `start` where `holds` is false. `holds` must be true for all items
 * before that position, and false for all after it. Uses exponential search.
 */
function endOfRun<T>(items: readonly T[], start: number, holds: (item: T) => boolean): number {
  let from = start
  let step = 1
  while (from + step <= items.length && holds(items[from + step - 1] as T)) {
    from += step
    step *= 2
  }
  let to = Math.min(from + step - 1, items.length)
  while (from < to) {
    const middle = (from + to) >>> 1
    if (holds(items[middle] as T)) from = middle + 1
    else to = middle
  }
  return from
}
