/**
 * The ready machines in the order in which the scheduler tries them: those with the fewest units first, then
 * by position. The load of a machine is its number of units. A machine's position is its index in the list of all
 * machines, which `MachineTable` sorts by id.
 *
 * Invariants: each position is listed under at most one load; every listed load has at least one position;
 * `#loads` is sorted.
 */
import { assert, assertPresent } from '../../../base/assert.ts'
import { BitSet } from './bit-set.ts'

/** All machines with the same load. */
interface Level {
  readonly bits: BitSet
  count: number
}

export class LoadOrder {
  readonly #size: number
  readonly #levels = new Map<number, Level>()
  readonly #loads: number[] = []

  constructor(size: number) {
    this.#size = size
  }

  add(position: number, load: number): void {
    const existing = this.#levels.get(load)
    if (existing !== undefined) {
      assert(!existing.bits.has(position), 'a machine is in the order only once')
      existing.bits.add(position)
      existing.count += 1
      return
    }
    const level = { bits: BitSet.empty(this.#size), count: 1 }
    level.bits.add(position)
    this.#levels.set(load, level)
    const at = this.#loads.findIndex((other) => other > load)
    this.#loads.splice(at < 0 ? this.#loads.length : at, 0, load)
  }

  delete(position: number, load: number): void {
    const level = assertPresent(this.#levels.get(load), 'the level of a machine in the order')
    assert(level.bits.has(position), 'a ready machine is in the order')
    level.bits.delete(position)
    level.count -= 1
    if (level.count > 0) return
    this.#levels.delete(load)
    this.#loads.splice(this.#loads.indexOf(load), 1)
  }

  /** The number of machines in this order that are in `among`. If `among` is undefined, all machines count. */
  count(among: BitSet | undefined): number {
    let count = 0
    for (const level of this.#levels.values()) {
      count += among === undefined ? level.count : level.bits.countWith(among)
    }
    return count
  }

  /** The position of the first machine in `among` for which `accept` returns true; -1 if there is none. */
  first(among: BitSet | undefined, accept: (position: number) => boolean): number {
    for (const load of this.#loads) {
      const level = this.#levels.get(load) as Level
      const found = level.bits.firstWith(among, accept)
      if (found >= 0) return found
    }
    return -1
  }
}
