/** The first page: the state of the whole cluster. */
import { failureDomainLabel } from '../../../../core/voters/domain.ts'
import type { AlertRow, AlertsResponse } from '../../alerts/response-schemas.ts'
import { publicAlertRow } from '../../alerts/rows.ts'
import { memberRows } from '../../rows.ts'
import { countHealths, machineHealthOf } from '../health.ts'
import { byName } from '../names.ts'
import type { AlertItem, ClusterPage, Paged } from '../views.ts'
import { graphsOf } from './graphs.ts'
import { jobItem, runningJobs } from './jobs.ts'
import { machineTileBuilder } from './machines.ts'
import { visibilityFor, latestEvents, pageOf, type PageSource } from './source.ts'
import { serviceItem, servicesOf } from './units.ts'

const servicesMax = 8
const jobsMax = 5
const alertsMax = 5

export function clusterPage(source: PageSource): ClusterPage {
  const { overview, member } = source
  const { records } = overview
  const machines = countHealths(overview.machines, machineHealthOf)
  const voters = memberRows(records, member).filter(({ role }) => role === 'voter')
  const ready = voters.filter(
    ({ machineId }) => records.machines.get(machineId)?.status === 'ready',
  )
  const leader = voters.find(({ isLeader }) => isLeader)?.name ?? null
  const { quotaUsage } = member
  const hasDetails = visibilityFor(source) === 'full'
  return {
    kind: 'cluster',
    machines,
    units: overview.unitIndex.total,
    firing: overview.isLimited ? alertsOf(source).total : source.live.alerts.items.size,
    voters: { all: voters.length, ready: ready.length, leader },
    store:
      quotaUsage && hasDetails
        ? {
            usedBytes: roundSize(quotaUsage.usedBytes),
            quotaBytes: quotaUsage.quotaBytes - quotaUsage.reserveBytes,
          }
        : null,
    details: hasDetails ? buildDetails(source) : undefined,
  }
}

/**
 * Rounds to two significant digits. The exact size changes with every write, and each change would be sent to all
 * browsers.
 */
const roundSize = (bytes: number): number => Number(bytes.toPrecision(2))

function buildDetails(source: PageSource): NonNullable<ClusterPage['details']> {
  const { overview } = source
  const tileOf = machineTileBuilder(source)
  const byDomain = Map.groupBy(
    overview.machines,
    ({ metadata }) => metadata[failureDomainLabel] ?? '',
  )
  const racks = Array.from(byDomain, ([name, machines]) => ({ name, slots: machines.map(tileOf) }))
  return {
    alerts: alertsOf(source),
    racks: racks.toSorted(byName),
    jobs: pageOf(runningJobs(source), 1, (job) => jobItem(source, job), jobsMax),
    services: pageOf(servicesOf(overview), 1, serviceItem, servicesMax),
    events: latestEvents(source, () => true),
    graphs: graphsOf(source, '/v1'),
  }
}

function alertsOf(source: PageSource): Paged<AlertItem> {
  const request = { url: '/v1/alerts', maxAgeMs: 30_000, dependsOn: source.live.alerts.revision }
  const { alerts = [] } = source.getCached<AlertsResponse>(request).value ?? {}
  const convert = (alert: AlertRow): AlertItem => {
    const { severity, summary, description, sinceMs } =
      source.scope === 'public' ? publicAlertRow(alert) : alert
    return { isCritical: severity === 'critical', message: summary, remedy: description, sinceMs }
  }
  return pageOf(alerts, 1, convert, alertsMax)
}
