/**
 * The records of each unit, and the table rows (`UnitRow`) derived from them. A change rebuilds only the rows of the
 * affected units.
 */
import { jobNameOf } from '../../../base/units/jobs.ts'
import {
  filterYielding,
  forEachYielding,
  mergeYielding,
  sortYielding,
} from '../../../base/concurrency/parts.ts'
import * as keyspace from '../../../core/records/keyspace.ts'
import type { Stored } from '../../../core/records/record.ts'
import type {
  CrashRecord,
  LeavingRecord,
  PlacementRecord,
} from '../../../core/records/schemas/unit.ts'
import type { UnitRecord, UnitStateRecord } from '../../../core/records/schemas/unit.ts'
import type { ClusterRecords } from '../../cluster-state/cluster-records.ts'
import { forgetUnitFile, unitFileOf } from '../../cluster-state/unit-files.ts'
import type { UnitRow } from '../response-schemas.ts'
import { unitRows } from '../rows.ts'
import { countHealths, healthOf, problemsFirst, worstOf } from './health.ts'
import { JobInstances } from './job-instances.ts'
import { byName, compareNames, serviceOf } from './names.ts'
import { type ListedUnit, UnitGroups } from './unit-groups.ts'
import type { Health } from './views.ts'

/** The number of units whose rows are built between two yields. */
const unitsPerPart = 128

/** The records whose keys end with the name of a unit. */
interface Records {
  readonly units: UnitRecord
  readonly crashes: CrashRecord
  readonly placements: PlacementRecord
  readonly states: UnitStateRecord
  readonly leaving: LeavingRecord
}
export type UnitRecordKind = keyof Records

export const unitKinds = {
  units: keyspace.units,
  crashes: keyspace.crashes,
  placements: keyspace.placements,
  states: keyspace.states,
  leaving: keyspace.leavingUnits,
}

/** The records that belong to no unit. */
export type SharedRecords = Omit<ClusterRecords, UnitRecordKind>

type OwnRecords = { [Kind in UnitRecordKind]: readonly Stored<Records[Kind]>[] }
const none: readonly never[] = []

class LiveUnit implements ListedUnit {
  readonly name: string
  readonly service: string
  readonly own: OwnRecords = {
    units: none,
    crashes: none,
    placements: none,
    states: none,
    leaving: none,
  }
  job: string | undefined
  record: UnitRecord | undefined
  rows: readonly UnitRow[] = none
  health: Health = 'off'
  /** True if the unit appears in the list of units. Job instances never do. */
  isListed = false

  constructor(name: string) {
    this.name = name
    this.service = serviceOf(name)
  }
}

export class LiveUnits {
  /** Neither `groups` nor `sorted` contains job instances. */
  readonly groups = new UnitGroups()
  readonly jobInstances = new JobInstances()
  /** Increases when any unit other than a job instance changes. */
  version = 0
  /** Every unit that has at least one record. */
  readonly #byName = new Map<string, LiveUnit>()
  /** Invariant: after `update`, these are the units with `isListed`. */
  #sorted: readonly LiveUnit[] = []
  #changed = new Set<LiveUnit>()

  /** Kept sorted by name, because sorting 50,000 names at each change would take too long. */
  get sorted(): readonly ListedUnit[] {
    return this.#sorted
  }

  get(name: string): ListedUnit | undefined {
    const unit = this.#byName.get(name)
    return unit?.isListed === true || unit?.job !== undefined ? unit : undefined
  }

  /** Stores a new or changed record. If `stored` is undefined, removes the record. */
  set<Kind extends UnitRecordKind>(
    kind: Kind,
    key: string,
    stored: Stored<Records[Kind]> | undefined,
  ): void {
    const name = key.slice(key.lastIndexOf('/') + 1)
    let unit = this.#byName.get(name)
    if (unit === undefined) this.#byName.set(name, (unit = new LiveUnit(name)))
    const before: readonly Stored<Records[Kind]>[] = unit.own[kind]
    const others = before.length === 0 ? before : before.filter((each) => each.key !== key)
    unit.own[kind] = (stored === undefined ? others : others.concat([stored])) as OwnRecords[Kind]
    this.#changed.add(unit)
  }

  *clear(kind: UnitRecordKind): Generator<undefined> {
    yield* forEachYielding(this.#byName.values(), (unit) => {
      unit.own[kind] = none
      this.#changed.add(unit)
    })
  }

  /**
   * Marks the units on these machines as changed, because a unit's rows depend on its machine. Also marks all units
   * with a volume, because their rows may depend on any machine or volume.
   */
  *noteChanged(machines: ReadonlySet<string>): Generator<undefined> {
    const isOnChangedMachine = ({ value }: Stored<{ machine: string }>): boolean =>
      machines.has(value.machine)
    yield* forEachYielding(this.#byName.values(), (unit) => {
      const { own, record } = unit
      if (
        [own.placements, own.states, own.leaving].some((records) =>
          records.some(isOnChangedMachine),
        ) ||
        (record !== undefined && unitFileOf(record).needs.volumes !== undefined)
      ) {
        this.#changed.add(unit)
      }
    })
  }

  /** Builds the rows of the changed units. */
  *update(shared: SharedRecords): Generator<undefined> {
    const changed = [...this.#changed]
    this.#changed = new Set()
    const added: LiveUnit[] = []
    let hasRemoved = false
    for (let at = 0; at < changed.length; at += unitsPerPart) {
      const part = changed.slice(at, at + unitsPerPart)
      const rows = Map.groupBy(unitRows(recordsOf(part, shared)), ({ name }) => name)
      for (const unit of part) {
        const { isListed: wasListed } = unit
        this.#setRows(unit, rows.get(unit.name) ?? none)
        if (unit.isListed && !wasListed) added.push(unit)
        hasRemoved ||= wasListed && !unit.isListed
        if (wasListed || unit.isListed || !shared.jobs.has(jobNameOf(unit.name) ?? ''))
          this.version += 1
      }
      yield undefined
    }
    if (added.length === 0 && !hasRemoved) return
    const kept = yield* filterYielding(this.#sorted, ({ isListed }) => isListed)
    this.#sorted = yield* mergeYielding(kept, yield* sortYielding(added, byName), byName)
    yield* this.groups.regroup(this.#sorted)
  }

  #setRows(unit: LiveUnit, rows: readonly UnitRow[]): void {
    const before = { job: unit.job, record: unit.record, rows: unit.rows }
    if (unit.isListed) this.groups.count(unit, -1)
    unit.job = rows[0]?.job
    unit.record = unit.own.units[0]?.value
    unit.rows = rows.length < 2 ? rows : problemsFirst(rows.toSorted(byMachineName), healthOf)
    // The image of a job instance is hidden, because it may come from the job's parameter table, which not every viewer
    // is allowed to read.
    if (unit.job !== undefined) unit.rows = unit.rows.map(({ image: _image, ...row }) => row)
    unit.health = worstOf(countHealths(rows, healthOf))
    unit.isListed = unit.job === undefined && (unit.record !== undefined || rows.length > 0)
    if (unit.isListed) this.groups.count(unit, 1)
    this.jobInstances.update(before, unit)
    if (before.record !== undefined && unit.record === undefined) forgetUnitFile(unit.name)
    const hasRecords = unit.isListed || Object.values(unit.own).some(({ length }) => length > 0)
    // Keep a unit that has changed again in the meantime. The next update still needs its entry, and removes it.
    if (!hasRecords && !this.#changed.has(unit)) this.#byName.delete(unit.name)
  }
}

const byMachineName = (a: UnitRow, b: UnitRow): number =>
  compareNames(a.machineName ?? '', b.machineName ?? '')

function recordsOf(part: readonly LiveUnit[], shared: SharedRecords): ClusterRecords {
  const [units, crashes] = [new Map<string, UnitRecord>(), new Map<string, CrashRecord>()]
  const states = new Map<string, UnitStateRecord>()
  const [placements, leaving]: [Stored<PlacementRecord>[], LeavingRecord[]] = [[], []]
  for (const { name, own } of part) {
    for (const { value } of own.units) units.set(name, value)
    for (const { value } of own.crashes) crashes.set(name, value)
    for (const { key, value } of own.states)
      states.set(key.slice(keyspace.states.prefix.length), value)
    for (const { value } of own.leaving) leaving.push(value)
    for (const placement of own.placements) placements.push(placement)
  }
  return { ...shared, units, crashes, states, placements, leaving }
}
