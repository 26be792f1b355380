/**
 * Gathers the facts for the alert rules on the leader. It reuses the records that the placement controller already
 * watches.
 */
import { machineId, matchesMachineId } from '../../../base/ids.ts'
import type { ClusterFacts } from '../../../core/alerts/rule.ts'
import { hostFactsOf } from '../../../core/certificates/host-state.ts'
import { finestStepMs } from '../../../core/metrics/series.ts'
import { describeObstacleCounts } from '../../../core/placement/explain.ts'
import {
  backupTargets,
  clusterSettings,
  floatingAddresses,
  jobs,
  jobStatuses,
  members,
  quotaAlarm,
  reboots,
  schedules,
  scheduleStatuses,
  services,
  serviceStatuses,
  subnets,
  tokens,
  upgrades,
  volumeOperations,
  volumes,
  volumeSets,
  volumeStores,
} from '../../../core/records/keyspace.ts'
import { defaults } from '../../../core/records/settings.ts'
import { operationsOf } from '../../../core/upgrade/maintenance.ts'
import { volumeFactsOf } from '../../../core/volumes/copies.ts'
import { unitFileOf } from '../../cluster-state/unit-files.ts'
import type { HistoryKeeper } from '../../metrics/history-keeper.ts'
import type { CertificateController } from '../certificates.ts'
import type { ClusterModel } from '../../cluster-state/cluster-model.ts'
import { RecordView } from '../../cluster-state/record-view.ts'
import { type ControllerContext, type LeaderTerm, followViews } from '../context.ts'
import type { PlacementController } from '../placement/placement.ts'
import { type QuorumReport, silentVotersOf } from '../voters/quorum-report.ts'
import type { Forecast, ForecastInput, ForecastSummary } from './forecast.ts'
import { targetKeyOf } from '../../backups/tasks.ts'
import { readOperations } from '../../cluster-state/operations.ts'
import { readJudgedRoutes } from '../../cluster-state/route-health.ts'
import { timeSlicedReader } from '../../cluster-state/record-access.ts'
import { describeError } from '../../../base/errors.ts'

/** `jangada run` writes this line into the job's unit file, unless the command runs detached. */
const attachedLine = /^WaitForAttach=true$/m

const ignoreChange = (): void => undefined

/** The state that the alert rules read from other controllers. */
export interface AlertSources {
  readonly placement: Pick<
    PlacementController,
    'hasRecords' | 'records' | 'unplaced' | 'placementsOnOtherMachines'
  >
  readonly quorum: () => QuorumReport
  readonly metricsHistory: Pick<HistoryKeeper, 'recentRequests'>
  readonly certificates: Pick<CertificateController, 'facts'>
  readonly forecast: Pick<Forecast, 'update' | 'summary'>
  readonly model: Pick<ClusterModel, 'states'>
}

export class FactSource {
  readonly #context: ControllerContext
  readonly #leaderTerm: LeaderTerm
  readonly #sources: AlertSources
  readonly #views

  constructor(context: ControllerContext, leaderTerm: LeaderTerm, leader: AlertSources) {
    this.#context = context
    this.#leaderTerm = leaderTerm
    this.#sources = leader
    this.#views = {
      services: new RecordView(services, ignoreChange),
      serviceStatuses: new RecordView(serviceStatuses, ignoreChange),
      volumes: new RecordView(volumes, ignoreChange),
      sets: new RecordView(volumeSets, ignoreChange),
      operations: new RecordView(volumeOperations, ignoreChange),
      reports: new RecordView(volumeStores, ignoreChange),
      members: new RecordView(members, ignoreChange),
      tokens: new RecordView(tokens, ignoreChange),
      subnets: new RecordView(subnets, ignoreChange),
      addresses: new RecordView(floatingAddresses, ignoreChange),
      backupTargets: new RecordView(backupTargets, ignoreChange),
      jobs: new RecordView(jobs, ignoreChange),
      jobStatuses: new RecordView(jobStatuses, ignoreChange),
      schedules: new RecordView(schedules, ignoreChange),
      scheduleStatuses: new RecordView(scheduleStatuses, ignoreChange),
      settings: new RecordView(clusterSettings, ignoreChange),
      reboots: new RecordView(reboots, ignoreChange),
      upgrades: new RecordView(upgrades, ignoreChange),
      quota: new RecordView(quotaAlarm, ignoreChange),
    }
  }

  start(): void {
    followViews(this.#context, this.#leaderTerm, Object.values(this.#views))
  }

  /** Undefined until all records are read, because incomplete facts would wrongly resolve alerts. */
  async read(): Promise<ClusterFacts | undefined> {
    const facts = this.#readRecords()
    if (facts === undefined) return undefined
    const context = this.#context
    const warn = (error: unknown): undefined => {
      if (!this.#leaderTerm.signal.aborted)
        context.log.warn('cannot read the facts for an alert', { cause: describeError(error) })
    }
    return {
      ...facts,
      brokenPromises: this.#sources.forecast.update(this.#forecastInput()),
      routes: await readJudgedRoutes(context).catch(warn),
      operations: await readOperations(timeSlicedReader(context), facts.machines).catch(warn),
    }
  }

  /** Compares the last prediction with the records as they are now. */
  forecast(withLosses: boolean): ForecastSummary | null {
    return this.#sources.forecast.summary(this.#forecastInput(), withLosses)
  }

  #forecastInput(): ForecastInput {
    const { records } = this.#sources.placement
    const own = this.#views
    const views = [
      records.machines,
      records.units,
      records.placements,
      records.crashes,
      own.volumes,
      own.sets,
      own.addresses,
      own.members,
      own.schedules,
      this.#sources.model.states,
    ]
    const quorum = this.#sources.quorum()
    const voters = quorum.members.flatMap((each) => (each.isVoter ? each.memberId : []))
    const silentVoters = silentVotersOf(quorum)
    return {
      version: JSON.stringify([views.map(({ revision }) => revision), voters, silentVoters]),
      silentVoters,
      report: (machine) => own.reports.get(machine)?.value,
      machines: records.machines.values.filter(({ status }) => status !== 'left').length,
      units: Math.max(records.units.items.size, records.placements.items.size),
    }
  }

  #readRecords(): ClusterFacts | undefined {
    const { records } = this.#sources.placement
    const viewsReady = Object.values(this.#views).every(({ revision }) => revision !== undefined)
    const certificates = this.#sources.certificates.facts()
    if (!viewsReady || certificates === undefined || !this.#sources.placement.hasRecords)
      return undefined
    const quorum = this.#sources.quorum()
    const machineOf = (member: number) => {
      const id = this.#views.members.get(String(member))?.value.machineId
      return id === undefined ? undefined : records.machines.get(id)?.value
    }
    const leaderConditions = machineOf(quorum.leader)?.conditions ?? []
    const { clockAheadMs = 0 } = leaderConditions.find(({ type }) => type === 'ClockInSync') ?? {}
    const wallMs = this.#context.clock.wallMs()
    return {
      wallMs,
      commonWallMs: wallMs - clockAheadMs,
      machines: records.machines.values,
      voters: quorum.members
        .filter(({ isVoter }) => isVoter)
        .map(({ memberId, isReachable }) => ({
          id: machineOf(memberId)?.id ?? '',
          name: machineOf(memberId)?.name ?? `member ${memberId}`,
          isReachable,
        })),
      tokens: this.#views.tokens.values,
      hosts: hostFactsOf(certificates),
      subnets: this.#views.subnets.values,
      addresses: this.#views.addresses.values,
      backupTargets: this.#views.backupTargets.values.map((each) => ({
        ...each,
        key: targetKeyOf(each.url),
      })),
      maintenance: this.#maintenance(),
      isStoreFull: this.#views.quota.get('alarm') !== undefined,
      systemImageMaxAgeDays:
        this.#views.settings.get('cluster')?.value.systemImageMaxAgeDays ??
        defaults.systemImageMaxAgeDays,
      jobs: this.#jobs(),
      schedules: this.#schedules(),
      unplacedUnits: this.#unplaced().filter(({ job }) => job === ''),
      unplacedInstances: this.#unplaced().filter(({ job }) => job !== ''),
      services: this.#views.serviceStatuses.values,
      statusOf: (service) => this.#views.serviceStatuses.get(service)?.value,
      requestsOf: (service) => this.#requestsOf(service),
      volumes: volumeFactsOf({
        volumes: this.#views.volumes.values,
        sets: this.#views.sets.values,
        operations: this.#views.operations.values,
        reports: this.#views.reports.values,
        machines: records.machines.values,
        nowMs: wallMs - clockAheadMs,
      }),
      projectOf: (name) => {
        const service = name === '' ? undefined : this.#views.services.get(name)?.value
        return service?.kind === 'counted' ? service.project : undefined
      },
    }
  }

  #requestsOf(service: string): ReturnType<ClusterFacts['requestsOf']> {
    const steps = this.#sources.metricsHistory.recentRequests({ kind: 'service', service })
    return steps.map((rates) => rates.map((rate) => (rate * finestStepMs) / 1000))
  }

  #maintenance(): ClusterFacts['maintenance'] {
    const reboot = this.#views.reboots.get('current')?.value
    return [...operationsOf({ reboot, upgrades: this.#views.upgrades.values })]
  }

  #jobs(): ClusterFacts['jobs'] {
    return [...this.#views.jobs.items.values()].flatMap(({ value, createRevision }) => {
      const status = this.#views.jobStatuses.get(value.name)?.value
      if (status === undefined || value.desired === 'removed') return []
      const { schedule, spec } = value
      const wasAttached =
        status.state === 'failed' && schedule === undefined && attachedLine.test(spec.file)
      return { ...status, schedule, createRevision, wasAttached }
    })
  }

  #schedules(): ClusterFacts['schedules'] {
    return this.#views.schedules.values.flatMap(({ name, isPaused }) => {
      const status = this.#views.scheduleStatuses.get(name)?.value
      return status === undefined || isPaused ? [] : { ...status, name }
    })
  }

  *#unplaced() {
    const { placement } = this.#sources
    const holders = Map.groupBy(this.#views.volumes.values, ({ name }) => name)
    const pinnedTo = (wanted: string) =>
      placement.records.machines.values.filter(({ id }) => matchesMachineId(wanted, machineId(id)))
    for (const [unit, counts] of placement.unplaced) {
      // Skip units in crash-loop backoff or at their start limit: they are reported as failing instead. Also skip units
      // that only wait for the rate limit on replacements: they start without intervention.
      if (counts.crashPause ?? counts.startLimitHit ?? counts.rateLimited) continue
      const record = placement.records.units.get(unit)?.value
      const { job = '', needs, rules } = record === undefined ? {} : unitFileOf(record)
      const boundTo = [
        ...placement.placementsOnOtherMachines(unit, '').map(({ value }) => value.machine),
        ...(needs?.volumes ?? []).flatMap(
          (name) => holders.get(name)?.map((each) => each.machine) ?? [],
        ),
        ...(rules?.machineId === undefined ? [] : pinnedTo(rules.machineId).map(({ id }) => id)),
      ]
      yield { unit, job, reason: describeObstacleCounts(counts), boundTo }
    }
  }
}
