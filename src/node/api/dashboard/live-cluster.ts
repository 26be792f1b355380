/**
 * The records that the dashboard shows, kept up to date by watches. Reading the whole cluster takes about a second with
 * 50,000 units, so the dashboard does that only once.
 */
import { CoalescedTask } from '../../../base/concurrency/coalesced-task.ts'
import { revision } from '../../../base/ids.ts'
import { forEachYielding, runWithoutYielding } from '../../../base/concurrency/parts.ts'
import * as keyspace from '../../../core/records/keyspace.ts'
import type { RecordKind } from '../../../core/records/record.ts'
import type { KeyValue } from '../../../core/store/types.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import { type KeyRange, type RangeCopy, startFollowing } from '../../cluster-state/follow.ts'
import { ChangeTrackingView, RecordView } from '../../cluster-state/record-view.ts'
import type { PublicEvent } from '../response-schemas.ts'
import type { ApiContext } from '../context.ts'
import { eventRow } from '../rows.ts'
import { LiveUnits, type SharedRecords, type UnitRecordKind, unitKinds } from './live-units.ts'
import { byName } from './names.ts'
import { timeSlicedReader } from '../../cluster-state/record-access.ts'
import { followedUnits } from '../../cluster-state/units.ts'

export class LiveCluster {
  readonly #views: RecordView<unknown, readonly string[]>[] = []
  readonly #update = new CoalescedTask(() => this.#applyChanges())
  readonly #machines = this.#track(keyspace.machines)
  readonly volumes = this.#track(keyspace.volumes)
  readonly #members = this.#follow(keyspace.members)
  readonly #events = this.#follow(keyspace.events)
  readonly settings = this.#follow(keyspace.clusterSettings)
  readonly alerts = this.#follow(keyspace.alerts)
  readonly projects = this.#follow(keyspace.projects)
  readonly admissions = this.#follow(keyspace.admissions)
  readonly jobs = this.#follow(keyspace.jobs)
  /**
   * Job statuses and histories change many times a second, so they trigger no refresh. Like job instances, they reach
   * the pages with the dashboard's next periodic refresh.
   */
  readonly jobStatuses = this.#add(new RecordView(keyspace.jobStatuses, () => undefined))
  readonly jobHistories = this.#add(new RecordView(keyspace.jobHistories, () => undefined))
  readonly units = new LiveUnits()
  /** The record kinds that have been loaded completely into `units`. */
  readonly #listedKinds = new Set<UnitRecordKind>()
  /** True if a record that belongs to no unit has changed since the last call of `onChange`. */
  #hasSharedChanged = true

  readonly #slices: TimeSlices
  readonly #onChange: () => void
  #shared: SharedRecords | undefined
  #newestEvents: { readonly at: unknown; readonly rows: readonly PublicEvent[] } | undefined
  #progress: LiveCluster['progress'] = 'nothing'

  /**
   * Watches the records until `signal` aborts. `onChange` is called after a change, once the units' table rows are up
   * to date. It is not called for changes that affect only job progress or job instances.
   */
  constructor(
    { store, clock, log }: Pick<ApiContext, 'store' | 'clock' | 'log'>,
    signal: AbortSignal,
    onChange: () => void,
  ) {
    this.#slices = new TimeSlices(clock)
    this.#onChange = onChange
    const reader = { ...timeSlicedReader({ store, clock }), watch: store.watch.bind(store) }
    const start = (range: KeyRange, copy: RangeCopy): Promise<void> =>
      startFollowing({ store: reader, clock, log, range, copy, signal }).listed
    // The units come last, because they take the longest, and most pages can be shown without them.
    void Promise.all(this.#views.map((view) => start(view.kind.range, view))).then(() => {
      this.#progress = 'all-but-units'
      onChange()
      for (const kind of Object.keys(unitKinds) as UnitRecordKind[]) {
        const { range, copy } =
          kind === 'units'
            ? followedUnits((withFiles) => this.#copyForUnits(kind, withFiles))
            : { ...unitKinds[kind], copy: this.#copyForUnits(kind, unitKinds[kind]) }
        void start(range, copy)
      }
    })
  }

  /** Which records have been loaded so far. */
  get progress(): 'nothing' | 'all-but-units' | 'all' {
    return this.#progress
  }

  get machinesRevision(): number | undefined {
    return this.#machines.revision
  }

  /** The machines are sorted by name. */
  get shared(): SharedRecords {
    const machines =
      this.#shared?.machines ??
      new Map(this.#machines.values.toSorted(byName).map((machine) => [machine.id, machine]))
    return (this.#shared = {
      ...{
        machines,
        members: this.#members.values,
        volumes: this.#shared?.volumes ?? this.volumes.values,
      },
      settings: this.settings.get('cluster')?.value,
      jobs: { has: (name) => this.jobs.items.has(`${keyspace.jobs.prefix}${name}`) },
      // The dashboard does not use the following fields.
      ...{
        revision: revision(0),
        storeFull: undefined,
        overlaySubnets: new Map(),
        services: new Map(),
      },
    })
  }

  get newestEvents(): readonly PublicEvent[] {
    const { revision: at, items } = this.#events
    if (this.#newestEvents === undefined || this.#newestEvents.at !== at) {
      const sorted = [...items.values()].toSorted((a, b) => a.createRevision - b.createRevision)
      this.#newestEvents = { at, rows: sorted.map(({ value }) => eventRow(value)).toReversed() }
    }
    return this.#newestEvents.rows
  }

  #track<T, Parts extends readonly string[]>(kind: RecordKind<T, Parts>) {
    return this.#add(new ChangeTrackingView(kind, () => this.#sharedChanged()))
  }

  #follow<T, Parts extends readonly string[]>(kind: RecordKind<T, Parts>) {
    return this.#add(new RecordView(kind, () => this.#sharedChanged()))
  }

  #sharedChanged(): void {
    this.#hasSharedChanged = true
    this.#update.request()
  }

  #add<View extends RecordView<unknown, readonly string[]>>(view: View): View {
    this.#views.push(view)
    return view
  }

  #copyForUnits(
    kind: UnitRecordKind,
    records: { read(item: KeyValue): Parameters<LiveUnits['set']>[2] },
  ): RangeCopy {
    const [units, listed, update] = [this.units, this.#listedKinds, this.#update]
    const put = (item: KeyValue): void => units.set(kind, item.key, records.read(item))
    function* resetYielding(items: readonly KeyValue[]): Generator<undefined> {
      if (listed.delete(kind)) yield* units.clear(kind)
      yield* forEachYielding(items, put)
      listed.add(kind)
      update.request()
    }
    return {
      resetYielding,
      reset: (items) => runWithoutYielding(resetYielding(items)),
      change: (events) => {
        for (const event of events) {
          if (event.kind === 'put') put(event.item)
          else units.set(kind, event.key, undefined)
        }
        update.request()
      },
    }
  }

  async #applyChanges(): Promise<void> {
    // The records of one transaction arrive in the same event-loop turn. Wait for all, to show them together.
    await this.#slices.yieldToEventLoop()
    if (this.#listedKinds.size < Object.keys(unitKinds).length) return
    const [hasSharedChanged, { version }] = [this.#hasSharedChanged, this.units]
    this.#hasSharedChanged = false
    const machines = this.#machines
      .takeChangedKeys()
      .map((key) => keyspace.machines.partsOf(key)[0])
    if (machines.length + this.volumes.takeChangedKeys().length > 0) {
      this.#shared = undefined
      if (this.#progress === 'all')
        await this.#slices.runToEnd(this.units.noteChanged(new Set(machines)))
    }
    await this.#slices.runToEnd(this.units.update(this.shared))
    this.#progress = 'all'
    if (hasSharedChanged || this.units.version !== version) this.#onChange()
  }
}
