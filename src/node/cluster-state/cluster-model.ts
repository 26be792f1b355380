/**
 * The records of services, units and machines in memory, all at one revision of the store, and indexed by service and by
 * machine. One watch keeps them up to date.
 */
import { Pairs } from '../../base/collections/pairs.ts'
import { forEachYielding, runWithoutYielding } from '../../base/concurrency/parts.ts'
import type { Revision } from '../../base/ids.ts'
import { serviceOf } from '../../base/units/services.ts'
import * as keyspace from '../../core/records/keyspace.ts'
import { prefixEnd, type RecordKind } from '../../core/records/record.ts'
import type { KeyValue, StoreEvent } from '../../core/store/types.ts'
import { follow, type FollowOptions, type RangeCopy } from './follow.ts'
import { RecordView } from './record-view.ts'
import { unitOn, withFile } from './units.ts'
import { type UnitRecord } from '../../core/records/schemas/unit.ts'

type AnyView = RecordView<unknown, readonly string[]>

/** Called for each changed record, after the model has the whole transaction. `before` is the record's earlier value. */
export type ModelListener = (view: AnyView, key: string, before: unknown) => void

export class ClusterModel implements RangeCopy {
  /** By prefix. Revisions come before the units that point to them. */
  readonly #views = new Map<string, AnyView>()
  readonly revisions = this.#add(keyspace.revisions)
  readonly units = this.#add<UnitRecord, [name: string]>({
    ...keyspace.units,
    read: (item) =>
      withFile(keyspace.units.read(item), (key) => this.revisions.items.get(key)?.value.file),
  })
  readonly services = this.#add(keyspace.services)
  readonly statuses = this.#add(keyspace.serviceStatuses)
  readonly projects = this.#add(keyspace.projects)
  readonly placements = this.#add(keyspace.placements)
  readonly states = this.#add(keyspace.states)
  readonly crashes = this.#add(keyspace.crashes)
  readonly machines = this.#add(keyspace.machines)
  readonly secrets = this.#add(keyspace.secrets)
  readonly settings = this.#add(keyspace.clusterSettings)
  readonly hosts = this.#add(keyspace.hosts)
  readonly volumes = this.#add(keyspace.volumes)
  /** Undefined while the records are being listed. Do not read the model then. */
  revision: Revision | undefined
  /** Pairs each service with its units that have a record, a placement or a state. */
  readonly #serviceUnits = new Pairs()
  /** Pairs each machine with the units that have a placement or a state there. */
  readonly #machineUnits = new Pairs()
  readonly #serviceRevisions = new Pairs()
  /** Pairs each volume with the machines on which its record is locked. */
  readonly #locks = new Pairs()
  readonly #listeners: ModelListener[] = []
  #waiters: { readonly at: number; readonly resolve: () => void }[] = []

  /** Keeps the model up to date until `signal` aborts. Add the listeners first. */
  async follow(options: Pick<FollowOptions, 'store' | 'clock' | 'log' | 'signal'>): Promise<void> {
    const range = { key: keyspace.systemPrefix, rangeEnd: prefixEnd(keyspace.systemPrefix) }
    const listed = Array.from(this.#views.values(), ({ kind }) => kind.range)
    await follow({ ...options, range, listed, copy: this })
    for (const { resolve } of this.#waiters.splice(0)) resolve()
  }

  /** After a list, `listener` is called for every record, and only then `revision` is set. */
  onChange(listener: ModelListener): void {
    this.#listeners.push(listener)
  }

  /** Resolves when the model has reached revision `at`, or is no longer kept up to date. */
  async reached(at: number): Promise<void> {
    if ((this.revision ?? -1) >= at) return
    await new Promise<void>((resolve) => this.#waiters.push({ at, resolve }))
  }

  unitsOf = (service: string): Iterable<string> => this.#serviceUnits.secondsOf(service)
  unitsOn = (machine: string): Iterable<string> => this.#machineUnits.secondsOf(machine)
  machinesOf = (unit: string): Iterable<string> => this.#machineUnits.firstsOf(unit)
  machineCountOf = (unit: string): number => this.#machineUnits.countFirstsOf(unit)
  revisionsOf = (service: string): Iterable<string> => this.#serviceRevisions.secondsOf(service)
  isLocked = (volume: string): boolean => [...this.#locks.secondsOf(volume)].length > 0

  /** The unit with the pointer and the file that apply on `machine`. */
  unitOn(name: string, machine: string): UnitRecord | undefined {
    const found = this.units.get(name)
    if (found?.value.behind === undefined) return found?.value
    const stored = { ...found, value: unitOn(found.value, machine) }
    return withFile(stored, (key) => this.revisions.items.get(key)?.value.file)?.value
  }

  reset(items: readonly KeyValue[], at: Revision): void {
    runWithoutYielding(this.resetYielding(items, at))
  }

  *resetYielding(items: readonly KeyValue[], at: Revision): Generator<undefined> {
    this.revision = undefined
    const changes: Parameters<ModelListener>[] = []
    const byView = Map.groupBy(items, ({ key }) => this.#viewOf(key))
    for (const view of this.#views.values()) {
      const before = view.items
      yield* view.resetYielding(byView.get(view) ?? [], at)
      for (const key of new Set([...before.keys(), ...view.items.keys()]))
        changes.push([view, key, before.get(key)?.value])
    }
    yield* forEachYielding(changes, ([view, key]) => this.#index(view, key))
    yield* forEachYielding(changes, (change) => this.#notify(change))
    this.#reach(at)
  }

  change(events: readonly StoreEvent[], at: Revision): void {
    const changes: Parameters<ModelListener>[] = []
    for (const event of events) {
      const key = event.kind === 'put' ? event.item.key : event.key
      const view = this.#viewOf(key)
      if (view === undefined) continue
      changes.push([view, key, view.items.get(key)?.value])
      view.change([event], at)
      this.#index(view, key)
    }
    this.#reach(at)
    for (const change of changes) this.#notify(change)
  }

  #add<T, Parts extends readonly string[]>(kind: RecordKind<T, Parts>): RecordView<T, Parts> {
    const view = new RecordView(kind, () => undefined)
    this.#views.set(kind.prefix, view)
    return view
  }

  #viewOf(key: string): AnyView | undefined {
    const end = key.indexOf('/', keyspace.systemPrefix.length) + 1
    return (
      this.#views.get(key.slice(0, end)) ?? this.#views.get(key.slice(0, key.indexOf('/', end) + 1))
    )
  }

  #index(view: AnyView, key: string): void {
    const [first = '', second = ''] = view.kind.partsOf(key)
    if (view === this.revisions)
      return this.#serviceRevisions.set(first, second, view.items.has(key))
    if (view === this.volumes)
      return this.#locks.set(
        second,
        first,
        this.volumes.get(first, second)?.value.isLocked === true,
      )
    const isOnMachine = view === this.placements || view === this.states
    if (!isOnMachine && view !== this.units) return
    const unit = isOnMachine ? second : first
    if (isOnMachine) {
      const found = this.placements.get(first, unit) ?? this.states.get(first, unit)
      this.#machineUnits.set(first, unit, found !== undefined)
    }
    const [machine] = this.machinesOf(unit)
    this.#serviceUnits.set(serviceOf(unit), unit, (machine ?? this.units.get(unit)) !== undefined)
  }

  #notify(change: Parameters<ModelListener>): void {
    for (const listener of this.#listeners) listener(...change)
  }

  #reach(at: Revision): void {
    this.revision = at
    if (this.#waiters.length === 0) return
    for (const waiter of this.#waiters) if (waiter.at <= at) waiter.resolve()
    this.#waiters = this.#waiters.filter((waiter) => waiter.at > at)
  }
}
