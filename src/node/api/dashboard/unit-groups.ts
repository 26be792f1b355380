/**
 * Groups units by service. A service is a template with its instances, or a single unit. Also counts the units' table
 * rows (`UnitRow`) in each health state, per service and per machine.
 */
import { forEachYielding } from '../../../base/concurrency/parts.ts'
import type { UnitRecord } from '../../../core/records/schemas/unit.ts'
import type { UnitRow } from '../response-schemas.ts'
import { healthOf, noCounts } from './health.ts'
import { byName } from './names.ts'
import type { Health, HealthCounts } from './views.ts'

/** A unit or template, or a destroyed unit that may still run. */
export interface ListedUnit {
  readonly name: string
  /** See `serviceOf`. */
  readonly service: string
  /** The job's name, if the unit is a job instance. */
  readonly job: string | undefined
  readonly record: UnitRecord | undefined
  /** Rows with problems come first. Otherwise the rows are sorted by machine name. A template has no rows. */
  readonly rows: readonly UnitRow[]
  /** The health of the worst row. */
  readonly health: Health
}

/** The count objects are never mutated, only replaced, so that views can safely hold references to them. */
export class UnitGroups {
  #total = noCounts
  readonly #byService = new Map<string, HealthCounts>()
  readonly #byMachine = new Map<string, HealthCounts>()
  readonly #rowsByMachine = new Map<string, Set<UnitRow>>()
  #services: ReadonlyMap<string, readonly ListedUnit[]> = new Map()

  get total(): HealthCounts {
    return this.#total
  }

  /** In the order of the last `regroup`. */
  get services(): ReadonlyMap<string, readonly ListedUnit[]> {
    return this.#services
  }

  ofService(name: string): HealthCounts {
    return this.#byService.get(name) ?? noCounts
  }

  onMachine(id: string): HealthCounts {
    return this.#byMachine.get(id) ?? noCounts
  }

  /** Sorted by name. */
  rowsOn(id: string): UnitRow[] {
    return [...(this.#rowsByMachine.get(id) ?? [])].toSorted(byName)
  }

  /** Adds the rows of a unit to the counts (`by` is 1), or subtracts them (`by` is -1). */
  count({ service, rows }: ListedUnit, by: 1 | -1): void {
    for (const row of rows) {
      const health = healthOf(row)
      this.#total = added(this.#total, health, by)
      addToCount(this.#byService, service, health, by)
      if (row.machine === null) continue
      addToCount(this.#byMachine, row.machine, health, by)
      const onMachine = this.#rowsByMachine.get(row.machine) ?? new Set()
      if (by === 1) this.#rowsByMachine.set(row.machine, onMachine.add(row))
      else onMachine.delete(row)
    }
  }

  /** Call this when units have appeared or disappeared. */
  *regroup(sorted: readonly ListedUnit[]): Generator<undefined> {
    const services = new Map<string, ListedUnit[]>()
    yield* forEachYielding(sorted, (unit) => {
      services.getOrInsert(unit.service, []).push(unit)
    })
    this.#services = services
  }
}

function added(counts: HealthCounts, health: Health, by: number): HealthCounts {
  const { good, waiting, bad, off } = counts
  const sums = { good, waiting, bad, off }
  sums[health] += by
  return sums
}

function addToCount(all: Map<string, HealthCounts>, key: string, health: Health, by: number): void {
  const counts = added(all.get(key) ?? noCounts, health, by)
  if (counts.good + counts.waiting + counts.bad + counts.off === 0) all.delete(key)
  else all.set(key, counts)
}
