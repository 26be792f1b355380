/**
 * The records that the dashboard shows, kept up to date by watches. Reading the whole cluster takes about a second with
 * 50,000 units, so the dashboard does that only once.
 */
import { CoalescedTask } from '../../../base/concurrency/coalesced-task.ts'
import { revision } from '../../../base/ids.ts'
import * as keyspace from '../../../core/records/keyspace.ts'
import type { RecordKind } from '../../../core/records/record.ts'
import type { Maintenance } from '../../../core/upgrade/maintenance.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import { ClusterModel, type ModelListener } from '../../cluster-state/cluster-model.ts'
import { lastPartOf, startFollowing } from '../../cluster-state/follow.ts'
import { ChangeTrackingView, RecordView } from '../../cluster-state/record-view.ts'
import type { PublicEvent } from '../response-schemas.ts'
import type { ApiContext } from '../context.ts'
import { eventRow } from '../rows.ts'
import { projectServicesOf } from '../services/names.ts'
import { LiveUnits, type SharedRecords } from './live-units.ts'
import { byName } from './names.ts'
import { timeSlicedReader } from '../../cluster-state/record-access.ts'
import { findRebooted } from '../../cluster-state/cluster-records.ts'

export class LiveCluster {
  readonly #views: RecordView<unknown, readonly string[]>[] = []
  readonly #update = new CoalescedTask(() => this.#applyChanges())
  readonly #machines = this.#track(keyspace.machines)
  readonly volumes = this.#track(keyspace.volumes)
  readonly #members = this.#view(keyspace.members)
  readonly #events = this.#view(keyspace.events)
  readonly reboots = this.#view(keyspace.reboots)
  readonly upgrades = this.#view(keyspace.upgrades)
  readonly settings = this.#view(keyspace.clusterSettings)
  readonly alerts = this.#view(keyspace.alerts)
  readonly alertTimers = this.#view(keyspace.alertTimers)
  readonly silences = this.#view(keyspace.silences)
  readonly addresses = this.#view(keyspace.floatingAddresses)
  readonly backupTargets = this.#view(keyspace.backupTargets)
  readonly admissions = this.#view(keyspace.admissions)
  readonly schedules = this.#view(keyspace.schedules)
  readonly jobs = this.#view(keyspace.jobs)
  /**
   * Job statuses and histories change many times a second, so they trigger no refresh. Like job instances, they reach
   * the pages with the dashboard's next periodic refresh.
   */
  readonly jobStatuses = this.#add(new RecordView(keyspace.jobStatuses, () => undefined))
  readonly jobHistories = this.#add(new RecordView(keyspace.jobHistories, () => undefined))
  /** Changes with each round of each standby. */
  readonly volumeStores = this.#add(new RecordView(keyspace.volumeStores, () => undefined))
  readonly #leaving = this.#add(
    new ChangeTrackingView(keyspace.leavingUnits, () => this.#update.request()),
  )
  /** The units and services. Complete once `progress` is `all`. */
  readonly model = new ClusterModel()
  readonly units = new LiveUnits(this.model)
  /** True if a record that belongs to no unit has changed since the last call of `onChange`. */
  #hasSharedChanged = true

  readonly #context: Pick<ApiContext, 'store' | 'clock' | 'log' | 'machineId' | 'bootId'>
  readonly #slices: TimeSlices
  readonly #onChange: () => void
  #shared: SharedRecords | undefined
  #newestEvents: { readonly at: unknown; readonly rows: readonly DashboardEvent[] } | undefined
  #pastProjects:
    | { readonly at: unknown; readonly byService: ReadonlyMap<string, string | undefined> }
    | undefined
  #progress: LiveCluster['progress'] = 'nothing'

  /**
   * `onChange` is called after a change, once the units' table rows are up to date. It is not called for
   * changes that affect only job progress or job instances.
   */
  constructor(
    context: Pick<ApiContext, 'store' | 'clock' | 'log' | 'machineId' | 'bootId'>,
    onChange: () => void,
  ) {
    this.#context = context
    this.#slices = new TimeSlices(context.clock)
    this.#onChange = onChange
  }

  /** Watches the records until `signal` aborts. */
  start(signal: AbortSignal): void {
    const { store, clock, log } = this.#context
    const reader = { ...timeSlicedReader({ store, clock }), watch: store.watch.bind(store) }
    const options = { store: reader, clock, log, signal }
    const listed = this.#views.map(
      (copy) => startFollowing({ ...options, range: copy.kind.range, copy }).listed,
    )
    this.model.onChange((...change) => this.#modelChanged(...change))
    // The model comes last, because it takes the longest, and most pages can be shown without it.
    void Promise.all(listed).then(() => {
      this.#progress = 'all-but-units'
      this.#onChange()
      void this.model.follow(options)
    })
  }

  /** Which records have been loaded so far. */
  get progress(): 'nothing' | 'all-but-units' | 'all' {
    return this.#progress
  }

  get maintenance(): Maintenance {
    return { reboot: this.reboots.values[0], upgrades: this.upgrades.values }
  }

  get machinesRevision(): number | undefined {
    return this.#machines.revision
  }

  /** The machines are sorted by name. */
  get shared(): SharedRecords {
    const machines =
      this.#shared?.machines ??
      new Map(this.#machines.values.toSorted(byName).map((machine) => [machine.id, machine]))
    this.#shared = {
      machines,
      rebooted: findRebooted(this.#context, machines),
      members: this.#members.values,
      leaving: this.#leaving.values,
      volumes: this.#shared?.volumes ?? this.volumes.values,
      settings: this.settings.get('cluster')?.value,
      jobs: { has: (name) => this.jobs.items.has(`${keyspace.jobs.prefix}${name}`) },
      // The dashboard does not use the following fields.
      revision: revision(0),
      storeFull: undefined,
      overlaySubnets: new Map(),
      services: new Map(),
    }
    return this.#shared
  }

  get newestEvents(): readonly DashboardEvent[] {
    const { revision: at, items } = this.#events
    if (this.#newestEvents === undefined || this.#newestEvents.at !== at) {
      const sorted = [...items.values()].toSorted((a, b) => a.createRevision - b.createRevision)
      this.#newestEvents = {
        at,
        rows: sorted
          .map(({ value }) => ({ ...eventRow(value), project: value.project, units: value.units }))
          .toReversed(),
      }
    }
    return this.#newestEvents.rows
  }

  /** The project of a service according to the events, which outlast the service. */
  pastProjectOf(service: string): string | undefined {
    const { revision: at } = this.#events
    if (this.#pastProjects === undefined || this.#pastProjects.at !== at) {
      const services = this.#events.values.flatMap(projectServicesOf)
      this.#pastProjects = {
        at,
        byService: new Map(services.map(({ name, project }) => [name, project])),
      }
    }
    return this.#pastProjects.byService.get(service)
  }

  #track<T, Parts extends readonly string[]>(kind: RecordKind<T, Parts>) {
    return this.#add(new ChangeTrackingView(kind, () => this.#sharedChanged()))
  }

  #view<T, Parts extends readonly string[]>(kind: RecordKind<T, Parts>) {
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

  #modelChanged(...[view, key]: Parameters<ModelListener>): void {
    const { units, crashes, placements, states, services, statuses, projects } = this.model
    if (view === services || view === statuses || view === projects) return this.#sharedChanged()
    if (view !== units && view !== crashes && view !== placements && view !== states) return
    this.units.markChanged(lastPartOf(key))
    this.#update.request()
  }

  async #applyChanges(): Promise<void> {
    // The records of one transaction arrive in the same event-loop turn. Wait for all, to show them together.
    await this.#slices.yieldToEventLoop()
    await this.model.reached(0)
    if (this.model.revision === undefined) return
    for (const key of this.#leaving.takeChangedKeys()) this.units.markChanged(lastPartOf(key))
    const hasSharedChanged = this.#hasSharedChanged
    const { version } = this.units
    this.#hasSharedChanged = false
    const machines = this.#machines
      .takeChangedKeys()
      .map((key) => keyspace.machines.partsOf(key)[0])
    if (machines.length + this.volumes.takeChangedKeys().length > 0) {
      this.#shared = undefined
      if (this.#progress === 'all')
        await this.#slices.runToEnd(this.units.noteChanged(new Set(machines), this.shared))
    }
    await this.#slices.runToEnd(this.units.update(this.shared))
    this.#progress = 'all'
    if (hasSharedChanged || this.units.version !== version) this.#onChange()
  }
}

export interface DashboardEvent extends PublicEvent {
  readonly units: readonly string[] | undefined
  readonly project: string | undefined
}
