/** Caches the results of functions. */

/**
 * Calls `compute` only once for each object, and keeps the result for as long as the object lives. Neither the object
 * nor the result may be changed afterwards.
 */
export function memoize<Input extends object, Result>(
  compute: (input: Input) => Result,
): (input: Input) => Result {
  const results = new WeakMap<Input, Result>()
  return (input) => results.getOrInsertComputed(input, compute)
}

/** Calls `start` at the first call only. Later calls get the same promise. */
export function once<T>(start: () => Promise<T>): () => Promise<T> {
  let result: Promise<T> | undefined
  return () => (result ??= start())
}
