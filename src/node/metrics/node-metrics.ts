/**
 * The metrics of one node: it measures its machine, answers scrapes, and sends reports for the cluster's metrics
 * history.
 */
import { isJangadaError, JangadaError } from '../../base/errors.ts'
import { failedOf, totalOf } from '../../base/network/requests.ts'
import { finestStepMs } from '../../core/metrics/series.ts'
import { backupTargets, clusterSettings, jobStatuses } from '../../core/records/keyspace.ts'
import type { ClusterSettingsRecord } from '../../core/records/schemas/cluster.ts'
import type { Stored } from '../../core/records/record.ts'
import { defaults } from '../../core/records/settings.ts'
import { volumeFactsOf } from '../../core/volumes/copies.ts'
import { type Clock, sleep } from '../../ports/clock.ts'
import type { Host } from '../../ports/host/host.ts'
import type { Sample } from '../../ports/metrics.ts'
import { TimeSlices } from '../../ports/time-slices.ts'
import type { Agent } from '../agent/agent.ts'
import { follow, listRecords } from '../cluster-state/follow.ts'
import { RecordView } from '../cluster-state/record-view.ts'
import { readVolumeRecords } from '../volumes/operations.ts'
import { handle, type Handler } from '../wire/handlers.ts'
import { HistoryKeeper, type HistoryKeeperOptions } from './history-keeper.ts'
import { jobRowSamples, jobTotalSamples, JobUsage } from './jobs.ts'
import { metricsTextCall, reportSpanMsMax, revisionCountsCall } from './messages.ts'
import { countUnits, type Measurement, reportOf, requestRatesOf } from './reports.ts'
import { type CountedRequests, RequestCounters } from './requests/counters.ts'
import { requestMetricsText } from './requests/text.ts'
import {
  containerSamples,
  leaderSamples,
  machineSamples,
  raftSamples,
  storeSamples,
  unitSamples,
} from './samples.ts'
import { timeSlicedReader } from '../cluster-state/record-access.ts'
import { volumeSamples } from './volumes.ts'

/**
 * How long a measurement or a rendered scrape response is cached, so that any number of scrapes costs as much as one.
 */
const cacheTtlMs = 1000
/** The first report comes sooner than the others, so that a new cluster soon has graphs. */
const firstReportMs = 2000

/** The values of the setting `status`: `counts` hides the names of units, and `off` also hides the counts by state. */
type Detail = ClusterSettingsRecord['status']

export interface NodeMetricsOptions extends HistoryKeeperOptions {
  /** Throws JGD_UNREACHABLE while the node starts. */
  readonly agent: () => Pick<Agent, 'usage' | 'unitStates' | 'isJobInstance' | 'localProxies'>
  readonly host: Pick<Host, 'usage'>
  /** Returns the metrics of the process and `samples` in Prometheus' text format. */
  readonly render: (samples: readonly Sample[]) => Promise<string>
}

export class NodeMetrics {
  readonly history: HistoryKeeper
  readonly #options: NodeMetricsOptions
  readonly #settings = new RecordView(clusterSettings, () => undefined)
  readonly #jobUsage = new JobUsage()
  readonly #measure: () => Promise<Measurement>
  readonly #counters: RequestCounters
  readonly #countRequests: () => Promise<CountedRequests>
  readonly #texts: Readonly<Record<Detail, () => Promise<string>>>
  /**
   * The pending calls that fetch the metrics of other machines, by machine id. Callers share these calls, so at most
   * one per machine is pending.
   */
  readonly #fetches = new Map<string, Promise<string>>()

  constructor(options: NodeMetricsOptions) {
    const { clock } = options
    this.#options = options
    this.history = new HistoryKeeper(options)
    this.#measure = withShortCache(clock, () => this.#measureNow())
    this.#counters = new RequestCounters(clock)
    this.#countRequests = withShortCache(clock, () => this.#countRequestsNow())
    const text = (detail: Detail) => withShortCache(clock, () => this.#textNow(detail))
    this.#texts = { full: text('full'), counts: text('counts'), off: text('off') }
  }

  handlers(): readonly Handler[] {
    return [
      ...this.history.handlers(),
      handle(metricsTextCall, this.#texts.full),
      handle(revisionCountsCall, ({ services }) => this.#revisionCounts(new Set(services))),
    ]
  }

  /** Starts all loops and returns immediately. They run until the node stops. */
  start(): void {
    const { core, clock, log, signal } = this.#options
    const { range } = clusterSettings
    void follow({ store: core.store, clock, log, signal, range, copy: this.#settings })
    void this.history.run()
    void this.#sendReports()
  }

  /** The metrics that the setting `status` makes public. Until the node has read the setting, it assumes `off`. */
  publicText(): Promise<string> {
    return this.#texts[this.#settings.get('cluster')?.value.status ?? 'off']()
  }

  /** All metrics of any machine. Rejects with JGD_MACHINE_UNREACHABLE. */
  async textOf({ id, name }: { readonly id: string; readonly name: string }): Promise<string> {
    if (id === this.#options.machineId) return this.#texts.full()
    try {
      const text =
        this.#fetches.get(id) ?? this.#fetchText(id).finally(() => this.#fetches.delete(id))
      this.#fetches.set(id, text)
      return await text
    } catch (cause) {
      if (!isJangadaError(cause)) throw cause
      throw new JangadaError('JGD_MACHINE_UNREACHABLE', `${name} does not send its metrics`, {
        hint: 'see "jangada machines"',
        cause,
      })
    }
  }

  async #fetchText(machine: string): Promise<string> {
    const calls = await this.#options.core.connections.openTransferTo(machine)
    return calls.call(metricsTextCall, {}).finally(() => calls.close())
  }

  async #textNow(detail: Detail): Promise<string> {
    const { clock, render } = this.#options
    const text = await render(await this.#samples(detail))
    if (detail !== 'full') return text
    // A scrape does not wait for a proxy, so these counters are up to one step old.
    const requests = requestMetricsText(this.#counters.latest)
    return text + (await new TimeSlices(clock).runToEnd(requests))
  }

  async #samples(detail: Detail): Promise<readonly Sample[]> {
    const { machine, containers, unitCounts } = await this.#measure()
    const jobs = await this.#jobSamples(detail)
    const volumes = detail === 'full' ? await this.#volumeSamples() : []
    const { memberStore, leaderControllers, machineRecords } = this.#options.core
    const named = [
      ...containers.filter(({ job }) => job === undefined),
      ...this.#jobUsage.containers,
    ]
    const counts = [
      ...unitSamples(unitCounts),
      ...(leaderControllers
        ? leaderSamples(machineRecords, leaderControllers.unplacedUnitCount)
        : []),
    ]
    return [
      ...(machine ? machineSamples(machine) : []),
      ...(memberStore ? [...raftSamples(memberStore.member), ...storeSamples(memberStore)] : []),
      { name: 'jangada_metrics_history_bytes', labels: {}, value: this.history.bytes },
      ...(detail === 'off' ? [] : counts),
      ...(detail === 'full' ? named.flatMap(containerSamples) : []),
      ...jobs,
      ...volumes,
    ]
  }

  /** Only the leader exports these samples, so that a sum over all nodes counts everything once. */
  async #jobSamples(detail: Detail): Promise<readonly Sample[]> {
    const { memberStore: store, leaderControllers } = this.#options.core
    if (detail === 'off' || store === undefined || leaderControllers === undefined) return []
    const reader = timeSlicedReader({ store, clock: this.#options.clock })
    const statuses = (await listRecords(reader, jobStatuses, 'local')).map(({ value }) => value)
    const { resultsQuotaMib = defaults.resultsQuotaMib } =
      this.#settings.get('cluster')?.value ?? {}
    const targets = await listRecords(store, backupTargets, 'local')
    return [
      ...targets.map(({ key, value: { success } }): Sample => ({
        name: 'jangada_backup_last_success_timestamp_seconds',
        labels: { target: backupTargets.partsOf(key)[0] },
        value: (success?.startedMs ?? 0) / 1000,
      })),
      ...jobTotalSamples(statuses, resultsQuotaMib * 2 ** 20),
      ...(detail === 'full' ? statuses.flatMap(jobRowSamples) : []),
    ]
  }

  async #volumeSamples(): Promise<readonly Sample[]> {
    const { clock, core } = this.#options
    const { memberStore: store, leaderControllers, machineRecords: machines } = core
    if (store === undefined || leaderControllers === undefined) return []
    const { volumes, sets, reports } = await readVolumeRecords(timeSlicedReader({ store, clock }))
    const valuesOf = <T>(all: readonly Stored<T>[]): T[] => all.map(({ value }) => value)
    const records = { volumes: valuesOf(volumes), sets: valuesOf(sets), reports: valuesOf(reports) }
    return volumeSamples(
      volumeFactsOf({ ...records, operations: [], machines, nowMs: clock.wallMs() }),
    )
  }

  async #measureNow(): Promise<Measurement> {
    const { agent, host, clock } = this.#options
    const atMs = clock.monotonicMs()
    const wallMs = clock.wallMs()
    const machine = await host.usage()
    const containers = await agent().usage.containers()
    this.#jobUsage.update(containers, atMs)
    const states = agent()
      .unitStates()
      .filter((state) => !agent().isJobInstance(state))
    return { atMs, wallMs, machine, containers, unitCounts: countUnits(states) }
  }

  async #countRequestsNow(): Promise<CountedRequests> {
    const { agent, clock } = this.#options
    const pages = await agent().localProxies.get('/metrics')
    return new TimeSlices(clock).runToEnd(this.#counters.update(pages))
  }

  async #revisionCounts(services: ReadonlySet<string>) {
    const { hasProxy, counters } = await this.#countRequests()
    if (!hasProxy) return null
    return [...counters.values()].flatMap(({ subject, revision, counts }) => {
      if (revision === undefined || subject.kind !== 'service' || !services.has(subject.service))
        return []
      return {
        service: subject.service,
        revision,
        total: totalOf(counts),
        failed: failedOf(counts),
      }
    })
  }

  /** A report that no leader records is not lost: the next one begins at the same counters. */
  async #sendReports(): Promise<void> {
    const { clock, newSha256, signal } = this.#options
    const read = async () => ({
      usage: await this.#measure(),
      requests: await this.#countRequests(),
    })
    let before = await read()
    let dueMs = before.usage.atMs + firstReportMs
    while (true) {
      await sleep(clock, Math.max(cacheTtlMs, dueMs - clock.monotonicMs()), signal)
      if (signal.aborted) return
      const now = await read()
      dueMs = now.usage.atMs + finestStepMs
      const report = reportOf(before.usage, now.usage)
      if (now.requests.hasProxy) {
        const rates = requestRatesOf(before.requests, now.requests, newSha256)
        report.requests = await new TimeSlices(clock).runToEnd(rates)
      }
      if ((await this.history.report(report)) || report.spanMs === reportSpanMsMax) before = now
    }
  }
}

/** Callers share the result of `work` while it runs, and for `cacheTtlMs` after that. */
function withShortCache<T>(clock: Clock, work: () => Promise<T>): () => Promise<T> {
  let result: Promise<T> | undefined
  let staleAtMs = Infinity
  return () => {
    if (result !== undefined && clock.monotonicMs() < staleAtMs) return result
    staleAtMs = Infinity
    result = work().finally(() => (staleAtMs = clock.monotonicMs() + cacheTtlMs))
    return result
  }
}
