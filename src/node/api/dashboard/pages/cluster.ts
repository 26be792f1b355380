/** The first page: the state of the whole cluster. */
import { isStalled, isStuck } from '../../../../base/units/services.ts'
import { failureDomainLabel } from '../../../../core/voters/domain.ts'
import type { AlertRow, AlertsResponse, SilencesResponse } from '../../alerts/response-schemas.ts'
import { publicAlertRow } from '../../alerts/rows.ts'
import { addressRows } from '../../network/address-rows.ts'
import { memberRows } from '../../rows.ts'
import { countHealths, machineHealthOf, problemsFirst } from '../health.ts'
import { byName } from '../names.ts'
import type { AlertItem, ClusterPage } from '../views.ts'
import { applicationItem, applicationsOf, servicesOf } from './applications.ts'
import { backupTargetItems } from './backups.ts'
import { graphsOf } from './graphs.ts'
import { jobItem, runningJobs } from './jobs.ts'
import { machineTileBuilder } from './machines.ts'
import { visibilityFor, latestEvents, mayRead, pageOf, type PageSource } from './source.ts'
import { countHostsDown } from './hosts.ts'
import type { OperationRow } from '../../status/operations.ts'

const applicationsMax = 8
const jobsMax = 5
const alertsMax = 5
const silencesMax = 10
const operationsMax = 10

export function clusterPage(source: PageSource): ClusterPage {
  const { overview, member } = source
  const { records } = overview
  const machines = countHealths(overview.machines, (each) =>
    machineHealthOf(each, overview.rebooting),
  )
  const voters = memberRows(records, member).filter(({ role }) => role === 'voter')
  const ready = voters.filter(
    ({ machineId }) => records.machines.get(machineId)?.status === 'ready',
  )
  const leader = voters.find(({ isLeader }) => isLeader)?.name ?? null
  const { quotaUsage } = member
  const alerts = alertsOf(source)
  const hasDetails = visibilityFor(source) === 'full'
  return {
    kind: 'cluster',
    machines,
    units: overview.unitIndex.total,
    firing:
      alerts?.filter(({ health }) => health !== 'off').length ??
      (overview.isLimited ? 0 : source.live.alerts.items.size),
    voters: { all: voters.length, ready: ready.length, leader },
    store:
      quotaUsage && hasDetails
        ? {
            usedBytes: roundSize(quotaUsage.usedBytes),
            quotaBytes: quotaUsage.quotaBytes - quotaUsage.reserveBytes,
          }
        : null,
    details: hasDetails ? buildDetails(source, alerts ?? []) : undefined,
  }
}

/**
 * Rounds to two significant digits. The exact size changes with every write, and each change would be sent to all
 * browsers.
 */
const roundSize = (bytes: number): number => Number(bytes.toPrecision(2))

function buildDetails(
  source: PageSource,
  alerts: AlertItem[],
): NonNullable<ClusterPage['details']> {
  const { overview } = source
  const tileOf = machineTileBuilder(source)
  const byDomain = Map.groupBy(
    overview.machines,
    ({ metadata }) => metadata[failureDomainLabel] ?? '',
  )
  const racks = Array.from(byDomain, ([name, machines]) => ({ name, slots: machines.map(tileOf) }))
  const request = {
    url: '/v1/silences',
    maxAgeMs: 30_000,
    dependsOn: source.live.silences.revision,
  }
  const { silences = [] } = source.getCached<SilencesResponse>(request).value ?? {}
  return {
    silences: pageOf(silences, 1, (silence) => silence, silencesMax),
    alerts: pageOf(alerts, 1, (alert) => alert, alertsMax),
    racks: racks.toSorted(byName),
    addresses: addressRows(source.live.addresses.values, overview.records.machines).map(
      ({ address, holder }) => ({ address, holder: holder && (holder.name ?? 'another machine') }),
    ),
    backups: backupTargetItems(source),
    jobs: pageOf(runningJobs(source), 1, (job) => jobItem(source, job), jobsMax),
    applications: pageOf(
      applicationsOf(source),
      1,
      (each) => applicationItem(source, each),
      applicationsMax,
    ),
    stuck: servicesOf(overview).filter(({ status }) => status && isStuck(status)).length,
    stalled: servicesOf(overview).filter(({ status }) => status && isStalled(status)).length,
    hostsDown: countHostsDown(source),
    operations: operationsOf(source),
    events: latestEvents(source, () => true),
    graphs: graphsOf(source, '/v1'),
  }
}

function operationsOf(source: PageSource) {
  const request = { url: '/v1/operations', maxAgeMs: 5000 }
  const { value } = mayRead(source) ? source.getCached<{ operations: OperationRow[] }>(request) : {}
  const sorted = problemsFirst(value?.operations ?? [], (each) => (each.isStalled ? 'bad' : 'good'))
  return pageOf(sorted, 1, ({ next: _next, ...item }) => item, operationsMax)
}

/** The summary and the list both come from this response, so they cannot disagree. Undefined until it has arrived. */
function alertsOf(source: PageSource): AlertItem[] | undefined {
  const dependsOn = `${source.live.alerts.revision} ${source.live.alertTimers.revision}`
  const { value } = source.getCached<AlertsResponse>({
    url: '/v1/alerts',
    maxAgeMs: 30_000,
    dependsOn,
  })
  const convert = (alert: AlertRow): AlertItem => {
    const { rule, severity, summary, description, sinceMs, machine, unit } =
      source.scope === 'public' ? publicAlertRow(alert) : alert
    return {
      message: summary,
      remedy: description,
      sinceMs,
      isSilenced: alert.isSilenced === true,
      matchers: { rule, ...(machine !== '' && { machine }), ...(unit !== '' && { unit }) },
      health: alert.isOver ? 'off' : severity === 'critical' ? 'bad' : 'waiting',
      about: unit !== '' ? 'unit' : machine !== '' ? 'machine' : 'cluster',
    }
  }
  return value && problemsFirst(value.alerts.map(convert), ({ health }) => health)
}
