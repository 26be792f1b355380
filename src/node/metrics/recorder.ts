/**
 * The leader keeps the latest report of each machine, and turns the reports into the highest-resolution *frames* of the
 * metrics history. A frame has the values of one table (`core/metrics/series.ts`) at one time, with a *row* for each
 * subject.
 */
import { utf8 } from '../../base/encoding/bytes.ts'
import { proxyNetwork, proxyPrefix, proxyService } from '../../base/network/proxy.ts'
import { jobNameOf } from '../../base/units/jobs.ts'
import { type MachineStatus, statusOf } from '../../base/machines/status.ts'
import { forEachYielding, runWithoutYielding } from '../../base/concurrency/parts.ts'
import {
  clusterKey,
  type Frame,
  hasValidLength,
  type RowKey,
  RowsBuilder,
  unmeasuredProxiesKey,
} from '../../core/metrics/frame.ts'
import {
  type ClusterSeries,
  clusterSeries,
  finestStepMs,
  type TableName,
  tableNames,
  type Values,
} from '../../core/metrics/series.ts'
import { jobs, leavingUnits, networkMembers, placements } from '../../core/records/keyspace.ts'
import { prefixEnd } from '../../core/records/record.ts'
import type { MachineRecord } from '../../core/records/schemas/machine.ts'
import type { Store } from '../../core/store/store.ts'
import { parseUnitName } from '../../core/units/names.ts'
import type { Clock } from '../../ports/clock.ts'
import type { NewSha256 } from '../../ports/digest.ts'
import type { Report, UnitCounts } from './messages.ts'
import { urlRowOf } from './url-values.ts'

/** A report stays valid for this long, so that one lost report leaves no gap. */
const reportAgeMsMax = 2.5 * finestStepMs
/** A value read from a URL stays valid this long. An autoscaler reads the URL every 15 s, and a read can take 5 s. */
const urlValueAgeMsMax = 2.5 * finestStepMs
/** A new leader waits this long for the reports of all machines. Without them, its sums would be too low. */
const firstReportsMs = 1.2 * finestStepMs
/** The minimum interval between two reports of a machine. The leader ignores a report that comes sooner. */
export const reportIntervalMsMin = 1000

/**
 * The row key for a machine id or a unit name: 52 bits of its SHA-256. Among 100,000 names, the probability of a
 * collision is 1 in 900,000.
 */
export function rowKeyOf(name: string, newSha256: NewSha256): RowKey {
  const hash = newSha256()
  hash.update(utf8(name))
  return Number.parseInt(hash.digestHex().slice(0, 13), 16)
}

/**
 * The rows of the history to which a unit's usage is added: its own row, and its template's. An instance of a job has
 * no row of its own, because one day's worth of instances would push all other units out of the history.
 */
function keysOfUnit(unit: string, { newSha256, store }: RecorderOptions): readonly RowKey[] {
  const parsed = parseUnitName(unit)
  const template = parsed.ok ? parsed.name.templateName : undefined
  const job = jobNameOf(unit)
  const isInstance = job !== undefined && store().get(`${jobs.prefix}${job}`) !== undefined
  const names = template === undefined ? [unit] : isInstance ? [template] : [unit, template]
  return names.map((name) => rowKeyOf(name, newSha256))
}

export interface RecorderOptions {
  readonly clock: Clock
  readonly newSha256: NewSha256
  /** The leader's copy of the store. */
  readonly store: () => Pick<Store, 'get' | 'range' | 'revision'>
}

/** The facts about the cluster that no machine reports. */
export interface ClusterFacts {
  readonly machines: readonly Pick<MachineRecord, 'id' | 'status' | 'power'>[]
  /** The number of lost machines that still run, and may have a proxy. */
  readonly runningLostCount?: number
  /** Undefined before the leader's first plan. */
  readonly unplacedUnitCount: number | undefined
  readonly storeUsedBytes: number
}

interface ReceivedReport {
  /** On the monotonic clock. */
  readonly receivedMs: number
  readonly key: RowKey
  readonly usage: Values
  /**
   * Caches the result of `keysOfUnit` by unit name. Without the cache, most of the time spent on the machine's next
   * report would go to hashing.
   */
  readonly unitKeys: ReadonlyMap<string, readonly RowKey[]>
  /** The rows of the machine's units and of their templates. */
  readonly unitRows: Uint8Array
  readonly unitCounts: UnitCounts
  readonly spanMs: number
  /** Undefined unless a proxy on the machine has answered. */
  readonly requestRows: Uint8Array | undefined
}

/** The leader creates a new recorder for each term. */
export class Recorder {
  readonly #options: RecorderOptions
  readonly #beganMs: number
  /** Keyed by machine. `record` removes the old ones. */
  readonly #reports = new Map<string, ReceivedReport>()
  /** The latest value of each URL that an autoscaler reads. `record` removes the old ones. */
  readonly #urlValues = new Map<RowKey, { readonly receivedMs: number; readonly value: number }>()
  /** The store's revision at the last frame, and the time on the monotonic clock. */
  #last: { readonly revision: number; readonly atMs: number }
  #hasRecorded = false

  constructor(options: RecorderOptions) {
    this.#options = options
    this.#beganMs = options.clock.monotonicMs()
    this.#last = { revision: options.store().revision, atMs: this.#beganMs }
  }

  /**
   * How far back the values of the last frames hold. Beyond the reports' own span, that is the time in which a report waits for
   * its frame, and the same again for the last report to an earlier leader.
   */
  get spanMs(): number {
    const longestMs = this.#reports.values().reduce((ms, each) => Math.max(ms, each.spanMs), 0)
    return longestMs + 2 * finestStepMs
  }

  /**
   * Ignores units that are not placed on `machine`, so that a machine cannot forge the usage of other units, or requests.
   * Returns whether the next step will record the report.
   */
  receive(machine: string, { usage, containers, unitCounts, spanMs, requests }: Report): boolean {
    const { clock, newSha256, store } = this.#options
    const receivedMs = clock.monotonicMs()
    const previous = this.#reports.get(machine)
    if (previous !== undefined && receivedMs - previous.receivedMs < reportIntervalMsMin)
      return false
    const units = new RowsBuilder('units', 'sum')
    const unitKeys = new Map<string, readonly RowKey[]>()
    for (const { unit, usage: values } of containers) {
      if (store().get(`${placements.prefix}${machine}/${unit}`) === undefined) continue
      const keys =
        unitKeys.get(unit) ?? previous?.unitKeys.get(unit) ?? keysOfUnit(unit, this.#options)
      unitKeys.set(unit, keys)
      for (const key of keys) units.add(key, values)
    }
    const key = previous?.key ?? rowKeyOf(machine, newSha256)
    const unitRows = runWithoutYielding(units.build())
    const isValid = requests !== undefined && hasValidLength({ table: 'requests', rows: requests })
    const requestRows = isValid && this.#hasProxy(machine) ? new Uint8Array(requests) : undefined
    this.#reports.set(machine, {
      receivedMs,
      key,
      usage,
      unitKeys,
      unitRows,
      unitCounts,
      spanMs,
      requestRows,
    })
    return this.#hasRecorded
  }

  /** `name` comes from `urlRowName`. `value` is null if the read has failed. */
  receiveUrlValue(name: string, value: number | null): void {
    const { clock, newSha256 } = this.#options
    const key = rowKeyOf(name, newSha256)
    if (value === null) this.#urlValues.delete(key)
    else this.#urlValues.set(key, { receivedMs: clock.monotonicMs(), value })
  }

  /** Returns a frame of each table for the step at `atMs`, or none while the first reports are missing. `requests` needs a proxy. */
  *record(atMs: number, facts: ClusterFacts): Generator<undefined, readonly Frame[]> {
    const nowMs = this.#options.clock.monotonicMs()
    for (const [machine, { receivedMs }] of this.#reports) {
      if (nowMs - receivedMs > reportAgeMsMax) this.#reports.delete(machine)
    }
    const ready = facts.machines.filter(({ status }) => status === 'ready')
    const reports = ready.flatMap(({ id }) => this.#reports.get(id) ?? [])
    const isComplete = reports.length > 0 && reports.length === ready.length
    if (!isComplete && nowMs - this.#beganMs < firstReportsMs) return []
    this.#hasRecorded = true
    const builders: Record<TableName, RowsBuilder> = {
      cluster: new RowsBuilder('cluster', 'sum'),
      machines: new RowsBuilder('machines', 'sum'),
      units: new RowsBuilder('units', 'sum'),
      requests: new RowsBuilder('requests', 'sum'),
    }
    builders.cluster.add(clusterKey, this.#clusterValues(facts, reports, nowMs))
    yield* forEachYielding(reports, ({ key, usage }) => {
      // The cluster's row begins with the same series as a machine's row, so the usage can be added directly.
      builders.cluster.add(clusterKey, usage)
      builders.machines.add(key, usage)
    })
    for (const [key, { receivedMs, value }] of this.#urlValues) {
      if (nowMs - receivedMs > urlValueAgeMsMax) this.#urlValues.delete(key)
      else builders.units.add(key, urlRowOf(value))
    }
    for (const { unitRows } of reports) yield* builders.units.addAll(unitRows)
    const ofProxies = reports
      .map(({ requestRows }) => requestRows)
      .filter((rows) => rows !== undefined)
    builders.requests.add(unmeasuredProxiesKey, [yield* this.#countUnmeasuredProxies(facts)])
    for (const rows of ofProxies) yield* builders.requests.addAll(rows)
    const frames: Frame[] = []
    for (const table of tableNames) {
      if (table === 'requests' && ofProxies.length === 0) continue
      frames.push({ table, stepMs: finestStepMs, atMs, rows: yield* builders[table].build() })
    }
    return frames
  }

  /** A proxy serves on while its node or its engine does not answer. */
  *#countUnmeasuredProxies({
    machines,
    runningLostCount = 0,
  }: ClusterFacts): Generator<undefined, number> {
    const found = this.#options.store().range(networkMembers.under(proxyNetwork, proxyService))
    const withProxy = new Set<string>()
    yield* forEachYielding(found.kind === 'range' ? found.result.items : [], (item) => {
      const proxy = networkMembers.read(item)?.value
      if (proxy?.kind === 'endpoint' && proxy.isReady) withProxy.add(proxy.machine)
    })
    const silent = machines.filter(
      ({ id }) => withProxy.has(id) && this.#reports.get(id)?.requestRows === undefined,
    )
    return silent.length + runningLostCount
  }

  /** Whether the machine has a proxy, or has not reported the end of its last one. */
  mayRunProxy(machine: string): boolean {
    return this.#hasProxy(machine) || this.#hasProxy(machine, leavingUnits)
  }

  #hasProxy(machine: string, { prefix }: { readonly prefix: string } = placements): boolean {
    const key = `${prefix}${machine}/${proxyPrefix}@`
    const found = this.#options.store().range({ key, rangeEnd: prefixEnd(key), limit: 1 })
    return found.kind === 'range' && found.result.items.length > 0
  }

  /** The cluster's row without its usage. */
  #clusterValues(facts: ClusterFacts, reports: readonly ReceivedReport[], nowMs: number): Values {
    const { revision } = this.#options.store()
    const last = this.#last
    this.#last = { revision, atMs: nowMs }
    const machines = (status: MachineStatus): number =>
      facts.machines.filter((machine) => statusOf(machine) === status).length
    const units = (state: keyof UnitCounts): number =>
      reports.reduce((sum, { unitCounts }) => sum + unitCounts[state], 0)
    const values: Partial<Record<ClusterSeries, number | null>> = {
      machinesReady: machines('ready'),
      machinesLost: machines('lost'),
      unitsActive: units('active'),
      unitsActivating: units('activating'),
      unitsDeactivating: units('deactivating'),
      unitsInactive: units('inactive'),
      unitsFailed: units('failed'),
      unitsUnplaced: facts.unplacedUnitCount ?? null,
      storeWritesPerSecond: (revision - last.revision) / (Math.max(1, nowMs - last.atMs) / 1000),
      storeUsedBytes: facts.storeUsedBytes,
    }
    return clusterSeries.map((name) => values[name] ?? null)
  }
}
