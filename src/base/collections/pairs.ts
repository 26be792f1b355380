/** A set of pairs of names, with lookup by either name. */

export class Pairs {
  readonly #byFirst = new Map<string, Set<string>>()
  readonly #bySecond = new Map<string, Set<string>>()

  /** Adds the pair, or removes it when `isPresent` is false. */
  set(first: string, second: string, isPresent: boolean): void {
    put(this.#byFirst, first, second, isPresent)
    put(this.#bySecond, second, first, isPresent)
  }

  /** In the order in which the pairs were added. */
  secondsOf(first: string): Iterable<string> {
    return this.#byFirst.get(first) ?? []
  }

  firstsOf(second: string): Iterable<string> {
    return this.#bySecond.get(second) ?? []
  }
}

function put(sets: Map<string, Set<string>>, key: string, value: string, isPresent: boolean): void {
  const set = sets.get(key) ?? new Set<string>()
  if (isPresent) set.add(value)
  else set.delete(value)
  if (set.size === 0) sets.delete(key)
  else sets.set(key, set)
}
