/** Caches the results of pure functions. */

/**
 * Calls `compute` only once for each object, and keeps the result for as long as the object lives. Neither the object
 * nor the result may be changed afterwards.
 */
export function memoize<Input extends object, Result>(
  compute: (input: Input) => Result,
): (input: Input) => Result {
  const results = new WeakMap<Input, Result>()
  return (input) => {
    const known = results.get(input)
    if (known !== undefined || results.has(input)) return known as Result
    const result = compute(input)
    results.set(input, result)
    return result
  }
}
