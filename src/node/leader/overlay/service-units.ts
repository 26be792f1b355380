/** The units of one service, kept so that its description needs no loop over the replicas. */
import { assertPresent } from '../../../base/assert.ts'
import { sumOf } from '../../../base/collections/sum.ts'
import { byInstance } from '../../../base/units/services.ts'
import type { UnitRecord } from '../../../core/records/schemas/unit.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'

export class ServiceUnits {
  readonly #units = new Map<string, UnitRecord>()
  /** The names of `#units` by revision. Invariant: each list is sorted by `byInstance`, and not empty. */
  readonly #names = new Map<string | undefined, string[]>()
  /** The launched units that are not global. */
  readonly #launched = new Set<string>()
  readonly #launchedGlobal = new Set<string>()

  get size(): number {
    return this.#units.size
  }

  values(): IteratorObject<UnitRecord> {
    return this.#units.values()
  }

  /** Removes the unit if `unit` is undefined. */
  set(name: string, unit: UnitRecord | undefined): void {
    this.#remove(name)
    if (unit === undefined) return
    this.#units.set(name, unit)
    const names = this.#names.get(unit.revision) ?? []
    names.splice(positionOf(name, names), 0, name)
    this.#names.set(unit.revision, names)
    if (unit.desired !== 'launched') return
    if (unitFileOf(unit).isGlobal) this.#launchedGlobal.add(name)
    else this.#launched.add(name)
  }

  /** The first instance with this revision, or else the first of all. It is the same on every leader. */
  first(revision: string | undefined): UnitRecord {
    const firstOfEach = this.#names.values().flatMap((names) => names.slice(0, 1))
    const [name = ''] = this.#names.get(revision) ?? firstOfEach.toArray().toSorted(byInstance)
    return assertPresent(this.#units.get(name), 'a unit of the service')
  }

  /** A global unit counts once for each of its machines. */
  countLaunched(machineCountOf: (unit: string) => number): number {
    return this.#launched.size + sumOf([...this.#launchedGlobal], machineCountOf)
  }

  #remove(name: string): void {
    const unit = this.#units.get(name)
    if (unit === undefined) return
    const names = assertPresent(this.#names.get(unit.revision), 'the units of the revision')
    names.splice(positionOf(name, names), 1)
    if (names.length === 0) this.#names.delete(unit.revision)
    this.#units.delete(name)
    this.#launched.delete(name)
    this.#launchedGlobal.delete(name)
  }
}

/** The number of `names` that come before `name`. */
function positionOf(name: string, names: readonly string[]): number {
  let low = 0
  let high = names.length
  while (low < high) {
    const middle = (low + high) >>> 1
    if (byInstance(names[middle]!, name) < 0) low = middle + 1
    else high = middle
  }
  return low
}
