/**
 * Finds machines by their metadata, for `MachineMetadata=`, `Prefer=` and `Spread=`. Each set is computed on
 * first use and kept until the metadata of a machine changes.
 */
import { preferenceWeight } from '../ranking.ts'
import { BitSet, type SparseBitSet, sparseBitSetOf } from './bit-set.ts'
import type { SchedulerMachine } from '../types.ts'
import {
  eachMachine,
  type PlacementRules,
  spreadValueOf,
} from '../../../base/units/placement-rules.ts'

/**
 * The maximum number of entries in each cache. A full cache is cleared, so that units with many different
 * rules do not fill the memory.
 */
const maxCached = 4096

export class MetadataIndex {
  /** In the order of their ids, as in `MachineTable`. */
  readonly #machines: readonly SchedulerMachine[]
  readonly #eligible = new Map<string, BitSet>()
  readonly #preferenceGroups = new Map<string, readonly BitSet[]>()
  readonly #values = new Map<string, ReadonlyMap<string | undefined, SparseBitSet>>()

  constructor(machines: readonly SchedulerMachine[]) {
    this.#machines = machines
  }

  /** The machines whose metadata match `MachineMetadata=`; undefined: all machines. */
  eligible({ metadata }: PlacementRules): BitSet | undefined {
    const wanted = Object.entries(metadata)
    if (wanted.length === 0) return undefined
    return getOrCreate(this.#eligible, JSON.stringify(wanted), () =>
      wanted.map(([key, values]) => this.#withLabel(key, values)).reduce((a, b) => a.and(b)),
    )
  }

  /** All machines, in groups of equal preference weight (`Prefer=`), the highest weight first. */
  groupsByPreference(prefer: PlacementRules['prefer']): readonly BitSet[] {
    return getOrCreate(this.#preferenceGroups, JSON.stringify(prefer), () => {
      const groups = new Map<number, BitSet>()
      for (const [position, machine] of this.#machines.entries()) {
        const weight = preferenceWeight(prefer, machine)
        const group = groups.get(weight) ?? BitSet.empty(this.#machines.length)
        group.add(position)
        groups.set(weight, group)
      }
      return [...groups].toSorted(([a], [b]) => b - a).map(([, group]) => group)
    })
  }

  /**
   * For each value of a label, the machines with that value. Machines without the label are listed under `undefined`.
   */
  valuesOf(label: string): ReadonlyMap<string | undefined, SparseBitSet> {
    return getOrCreate(this.#values, label, () => {
      const values = new Map<string | undefined, number[]>()
      for (const [position, machine] of this.#machines.entries()) {
        const value = spreadValueOf(machine, label)
        const positions = values.get(value)
        if (positions === undefined) values.set(value, [position])
        else positions.push(position)
      }
      return new Map(values.entries().map(([value, each]) => [value, sparseBitSetOf(each)]))
    })
  }

  /** The machines whose label `key` has one of the values. */
  #withLabel(key: string, values: readonly string[]): BitSet {
    const found = BitSet.empty(this.#machines.length)
    // `eachMachine` is a pseudo-label for `Spread=`. `valuesOf` supports it, but no machine really has this label.
    if (key === eachMachine) return found
    for (const value of values) found.addAll(this.valuesOf(key).get(value) ?? [])
    return found
  }
}

function getOrCreate<T>(cache: Map<string, T>, key: string, make: () => T): T {
  const existing = cache.get(key)
  if (existing !== undefined) return existing
  if (cache.size >= maxCached) cache.clear()
  const value = make()
  cache.set(key, value)
  return value
}
