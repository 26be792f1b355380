/**
 * The records that the dashboard shows, and the rows of all units, kept up to date by watches. Reading the whole
 * cluster takes about a second with 50,000 units. Here, a change costs only the rows of the units that it concerns.
 */
import { CoalescedTask } from '../../../base/coalesced-task.ts'
import { revision } from '../../../base/ids.ts'
import { Pairs } from '../../../base/pairs.ts'
import { filterInParts, mergeInParts, sortInParts } from '../../../base/parts.ts'
import * as keyspace from '../../../core/records/keyspace.ts'
import type { RecordKind } from '../../../core/records/record.ts'
import type { UnitRecord } from '../../../core/records/schemas.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import { type ClusterRecords, slicedReader } from '../../cluster-state/cluster-records.ts'
import { startFollowing } from '../../cluster-state/follow.ts'
import { ChangeTrackingView, RecordView } from '../../cluster-state/record-view.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'
import type { UnitRow } from '../answers.ts'
import type { ApiContext } from '../context.ts'
import { unitRows } from '../rows.ts'
import { byName, compareNames, serviceOf } from './names.ts'

/** The number of units whose rows are built in one part of a time slice. */
const unitsPerPart = 128

type SharedRecords = Omit<ClusterRecords, 'units' | 'placements' | 'states' | 'leaving' | 'crashes'>

/** A unit or template, or a destroyed unit that may still run. */
export interface LiveUnit {
  readonly name: string
  readonly service: string
  record: UnitRecord | undefined
  /** By the name of the machine. A template has none. */
  rows: readonly UnitRow[]
}

export class LiveCluster {
  readonly #views: RecordView<unknown, readonly string[]>[] = []
  readonly #update = new CoalescedTask(() => this.#applyChanges())
  readonly units = this.#tracked(keyspace.units)
  readonly #placements = this.#tracked(keyspace.placements)
  readonly #states = this.#tracked(keyspace.states)
  readonly #leaving = this.#tracked(keyspace.leavingUnits)
  readonly #crashes = this.#tracked(keyspace.crashes)
  readonly #machines = this.#tracked(keyspace.machines)
  readonly volumes = this.#tracked(keyspace.volumes)
  readonly #members = this.#followed(keyspace.members)
  readonly settings = this.#followed(keyspace.clusterSettings)
  readonly events = this.#followed(keyspace.events)
  readonly alerts = this.#followed(keyspace.alerts)
  readonly projects = this.#followed(keyspace.projects)
  readonly admissions = this.#followed(keyspace.admissions)

  /** Pairs of unit and machine that have a placement, a state or a leaving unit. */
  readonly #presence = new Pairs()
  /** The rows of these units name their volume and its machine. */
  readonly #unitsWithVolumes = new Set<string>()
  readonly #byName = new Map<string, LiveUnit>()
  /** Invariant: after `#updateRows`, these are the values of `#byName`. */
  #sorted: readonly LiveUnit[] = []
  readonly #slices: TimeSlices
  readonly #onChange: () => void
  #shared: SharedRecords | undefined
  #changeCount = 0

  /** Follows the records until `signal` aborts. `onChange` is called when the rows match the records again. */
  constructor(
    { store, clock, log }: Pick<ApiContext, 'store' | 'clock' | 'log'>,
    signal: AbortSignal,
    onChange: () => void,
  ) {
    this.#slices = new TimeSlices(clock)
    this.#onChange = onChange
    const reader = { ...slicedReader({ store, clock }), watch: store.watch.bind(store) }
    for (const copy of this.#views) {
      startFollowing({ store: reader, clock, log, range: copy.kind.range, copy, signal })
    }
  }

  /** Increases with each call of `onChange`. 0 until all records have been read. */
  get changeCount(): number {
    return this.#changeCount
  }

  get machinesRevision(): number | undefined {
    return this.#machines.revision
  }

  /** By name. Sorting 50,000 names at each change would take too long. */
  get sortedUnits(): readonly LiveUnit[] {
    return this.#sorted
  }

  unit(name: string): LiveUnit | undefined {
    return this.#byName.get(name)
  }

  /** The records of these units and all records that belong to no unit, as of now. */
  recordsOf(names: readonly string[]): ClusterRecords {
    const pairs = names.flatMap((unit) =>
      Array.from(this.#presence.secondsOf(unit), (machine) => [machine, unit] as const),
    )
    const units = names.flatMap((name) => this.units.get(name)?.value ?? [])
    const crashes = names.flatMap((name) => this.#crashes.get(name)?.value ?? [])
    const states = pairs.flatMap((pair) => this.#states.get(...pair)?.value ?? [])
    return {
      ...(this.#shared ??= this.#readShared()),
      units: new Map(units.map((unit) => [unit.name, unit])),
      crashes: new Map(crashes.map((crash) => [crash.unit, crash])),
      placements: pairs.flatMap((pair) => this.#placements.get(...pair) ?? []),
      leaving: pairs.flatMap((pair) => this.#leaving.get(...pair)?.value ?? []),
      states: new Map(states.map((state) => [`${state.machine}/${state.unit}`, state])),
    }
  }

  #readShared(): SharedRecords {
    return {
      revision: revision(Math.max(...this.#views.map((view) => view.revision ?? 0))),
      settings: this.settings.get('cluster')?.value,
      machines: new Map(this.#machines.values.map((machine) => [machine.id, machine])),
      members: this.#members.values,
      volumes: this.volumes.values,
      // The dashboard shows neither of these.
      storeFull: undefined,
      overlaySubnets: new Map(),
    }
  }

  #tracked<T, Parts extends readonly string[]>(kind: RecordKind<T, Parts>) {
    const view = new ChangeTrackingView(kind, () => this.#update.request())
    this.#views.push(view)
    return view
  }

  #followed<T, Parts extends readonly string[]>(kind: RecordKind<T, Parts>) {
    const view = new RecordView(kind, () => this.#update.request())
    this.#views.push(view)
    return view
  }

  async #applyChanges(): Promise<void> {
    if (this.#views.some((view) => view.revision === undefined)) return
    // The views of one transaction change in the same turn, and should appear together.
    await this.#slices.yieldToEventLoop()
    await this.#slices.runToEnd(this.#updateRows())
    this.#changeCount += 1
    this.#onChange()
  }

  *#updateRows(): Generator<undefined> {
    this.#shared = undefined
    const names = [...(yield* this.#takeChangedUnits())]
    const added: LiveUnit[] = []
    for (let at = 0; at < names.length; at += unitsPerPart) {
      const part = names.slice(at, at + unitsPerPart)
      const records = this.recordsOf(part)
      const rows = Map.groupBy(unitRows(records), ({ name }) => name)
      for (const name of part) this.#set(name, records.units.get(name), rows.get(name) ?? [], added)
      yield undefined
    }
    if (added.length === 0 && this.#byName.size === this.#sorted.length) return
    const kept = yield* filterInParts(this.#sorted, ({ name }) => this.#byName.has(name))
    this.#sorted = yield* mergeInParts(kept, yield* sortInParts(added, byName), byName)
  }

  /** Appends the unit to `added` if it is new. */
  #set(name: string, record: UnitRecord | undefined, unsorted: UnitRow[], added: LiveUnit[]): void {
    if (record && unitFileOf(record).needs.volumes) this.#unitsWithVolumes.add(name)
    else this.#unitsWithVolumes.delete(name)
    const rows = unsorted.toSorted((a, b) => compareNames(a.machineName ?? '', b.machineName ?? ''))
    const known = this.#byName.get(name)
    if (record === undefined && rows.length === 0) this.#byName.delete(name)
    else if (known !== undefined) Object.assign(known, { record, rows })
    else {
      const unit = { name, service: serviceOf(name), record, rows }
      this.#byName.set(name, unit)
      added.push(unit)
    }
  }

  /** The units whose rows may have changed. */
  *#takeChangedUnits(): Generator<undefined, Set<string>> {
    const names = new Set<string>()
    const machines = this.#machines.takeChangedKeys()
    if (this.volumes.takeChangedKeys().length + machines.length > 0) {
      for (const name of this.#unitsWithVolumes) names.add(name)
    }
    for (const key of machines) {
      const [machine] = keyspace.machines.partsOf(key)
      for (const name of this.#presence.firstsOf(machine)) names.add(name)
    }
    for (const view of [this.units, this.#crashes]) {
      yield* eachChangedKey(view, (key) => names.add(key.slice(view.kind.prefix.length)))
    }
    const byMachineAndUnit = [this.#placements, this.#states, this.#leaving]
    for (const view of byMachineAndUnit) {
      yield* eachChangedKey(view, (key) => {
        const [machine, unit] = view.kind.partsOf(key)
        const isPresent =
          view.items.has(key) || byMachineAndUnit.some((each) => each.get(machine, unit))
        this.#presence.set(unit, machine, isPresent)
        names.add(unit)
      })
    }
    return names
  }
}

function* eachChangedKey(
  view: { takeChangedKeys(max: number): readonly string[] },
  work: (key: string) => void,
): Generator<undefined> {
  for (;;) {
    const keys = view.takeChangedKeys(unitsPerPart)
    keys.forEach(work)
    if (keys.length < unitsPerPart) return
    yield undefined
  }
}
