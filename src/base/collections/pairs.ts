/** A set of pairs of names, with lookup by either name. */

/**
 * Most names are in one pair only. The other name is then stored as a plain string, because a `Set` takes much more
 * memory.
 */
type Partners = string | Set<string>

export class Pairs {
  readonly #byFirst = new Map<string, Partners>()
  readonly #bySecond = new Map<string, Partners>()

  /** Adds the pair, or removes it when `isPresent` is false. */
  set(first: string, second: string, isPresent: boolean): void {
    const change = isPresent ? add : remove
    change(this.#byFirst, first, second)
    change(this.#bySecond, second, first)
  }

  /** In the order in which the pairs were added. */
  secondsOf(first: string): Iterable<string> {
    return namesIn(this.#byFirst.get(first))
  }

  firstsOf(second: string): Iterable<string> {
    return namesIn(this.#bySecond.get(second))
  }

  countFirstsOf(second: string): number {
    const partners = this.#bySecond.get(second)
    return typeof partners === 'string' ? 1 : (partners?.size ?? 0)
  }
}

const namesIn = (partners: Partners | undefined): Iterable<string> =>
  typeof partners === 'string' ? [partners] : (partners ?? [])

function add(byName: Map<string, Partners>, name: string, partner: string): void {
  const partners = byName.get(name)
  if (partners === undefined) byName.set(name, partner)
  else if (typeof partners !== 'string') partners.add(partner)
  else if (partners !== partner) byName.set(name, new Set([partners, partner]))
}

function remove(byName: Map<string, Partners>, name: string, partner: string): void {
  const partners = byName.get(name)
  if (partners instanceof Set) {
    partners.delete(partner)
    if (partners.size === 0) byName.delete(name)
  } else if (partners === partner) byName.delete(name)
}
