/**
 * The records that the dashboard shows, kept up to date by watches. Reading the whole cluster takes about a second with
 * 50,000 units, so the dashboard does that only once.
 */
import { CoalescedTask } from '../../../base/coalesced-task.ts'
import { revision } from '../../../base/ids.ts'
import { inParts, runWithoutPause } from '../../../base/parts.ts'
import * as keyspace from '../../../core/records/keyspace.ts'
import type { RecordKind } from '../../../core/records/record.ts'
import type { KeyValue } from '../../../core/store/types.ts'
import { TimeSlices } from '../../../ports/time-slices.ts'
import { slicedReader } from '../../cluster-state/cluster-records.ts'
import { type KeyRange, type RangeCopy, startFollowing } from '../../cluster-state/follow.ts'
import { ChangeTrackingView, RecordView } from '../../cluster-state/record-view.ts'
import type { PublicEvent } from '../answers.ts'
import type { ApiContext } from '../context.ts'
import { eventRow } from '../rows.ts'
import { LiveUnits, type SharedRecords, type UnitKind, unitKinds } from './live-units.ts'
import { byName } from './names.ts'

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
  readonly units = new LiveUnits()
  /** The kinds of which `units` has all records, with the revision of their last change. */
  readonly #unitRevisions = new Map<UnitKind, number>()

  readonly #slices: TimeSlices
  readonly #onChange: () => void
  #shared: SharedRecords | undefined
  #newestEvents: { readonly at: unknown; readonly rows: readonly PublicEvent[] } | undefined
  #progress: LiveCluster['progress'] = 'nothing'

  /** Follows the records until `signal` aborts. `onChange` is called when the rows match the records again. */
  constructor(
    { store, clock, log }: Pick<ApiContext, 'store' | 'clock' | 'log'>,
    signal: AbortSignal,
    onChange: () => void,
  ) {
    this.#slices = new TimeSlices(clock)
    this.#onChange = onChange
    const reader = { ...slicedReader({ store, clock }), watch: store.watch.bind(store) }
    const start = (range: KeyRange, copy: RangeCopy): Promise<void> =>
      startFollowing({ store: reader, clock, log, range, copy, signal }).listed
    // The units come last, because they take the longest, and most pages can be shown without them.
    void Promise.all(this.#views.map((view) => start(view.kind.range, view))).then(() => {
      this.#progress = 'machines'
      onChange()
      for (const kind of Object.keys(unitKinds) as UnitKind[]) {
        void start(unitKinds[kind].range, this.#copyForUnits(kind))
      }
    })
  }

  /** `machines`: all records except those of `units` have been read. */
  get progress(): 'nothing' | 'machines' | 'all' {
    return this.#progress
  }

  get machinesRevision(): number | undefined {
    return this.#machines.revision
  }

  get unitsRevision(): number | undefined {
    return this.#unitRevisions.get('units')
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
      // The dashboard uses none of these.
      ...{
        revision: revision(0),
        storeFull: undefined,
        jobs: new Set(),
        overlaySubnets: new Map(),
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
    return this.#add(new ChangeTrackingView(kind, () => this.#update.request()))
  }

  #follow<T, Parts extends readonly string[]>(kind: RecordKind<T, Parts>) {
    return this.#add(new RecordView(kind, () => this.#update.request()))
  }

  #add<View extends RecordView<unknown, readonly string[]>>(view: View): View {
    this.#views.push(view)
    return view
  }

  #copyForUnits(kind: UnitKind): RangeCopy {
    const [units, revisions, update] = [this.units, this.#unitRevisions, this.#update]
    const put = (item: KeyValue): void => units.set(kind, item.key, unitKinds[kind].read(item))
    function* resetInParts(items: readonly KeyValue[], at: number): Generator<undefined> {
      if (revisions.delete(kind)) yield* units.clear(kind)
      yield* inParts(items, put)
      revisions.set(kind, at)
      update.request()
    }
    return {
      resetInParts,
      reset: (items, at) => runWithoutPause(resetInParts(items, at)),
      change: (events, at) => {
        for (const event of events) {
          if (event.kind === 'put') put(event.item)
          else units.set(kind, event.key, undefined)
        }
        revisions.set(kind, at)
        update.request()
      },
    }
  }

  async #applyChanges(): Promise<void> {
    // The records of one transaction arrive in the same turn, and should appear together.
    await this.#slices.yieldToEventLoop()
    if (this.#unitRevisions.size < Object.keys(unitKinds).length) return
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
    this.#onChange()
  }
}
