/** Reads from this node's copy what `core/proxy/health.ts` judges. */
import { mapYielding } from '../../base/concurrency/parts.ts'
import { isProxyUnit, proxyNetwork } from '../../base/network/proxy.ts'
import { isServed, judgeRoute } from '../../core/proxy/health.ts'
import { type Route, routesYielding } from '../../core/proxy/routes.ts'
import * as keyspace from '../../core/records/keyspace.ts'
import type { Service } from '../../core/records/schemas/service.ts'
import type { Stored } from '../../core/records/record.ts'
import { deploymentOf } from '../../core/rollout/history.ts'
import { TimeSlices } from '../../ports/time-slices.ts'
import { listRecords } from './follow.ts'
import { readLocalRecord, type StoreContext, timeSlicedReader } from './record-access.ts'
import type { RouteHealth } from '../../base/network/route-health.ts'
import { firstCauseOf } from '../../core/alerts/first-cause.ts'
import { hostErrors } from '../../core/alerts/host-rules.ts'
import type { HostRecord } from '../../core/records/schemas/certificate.ts'
import type { SecretRecord } from '../../core/records/schemas/trust.ts'
import { findLoginFault, type LoginFault } from '../../core/trust/secret-access.ts'

export async function readJudgedRoutes(
  context: Pick<StoreContext, 'store' | 'clock'>,
): Promise<readonly (Route & RouteHealth)[]> {
  const store = timeSlicedReader(context)
  const hosts = await listRecords(store, keyspace.hosts, 'local')
  if (hosts.length === 0) return []
  const under = [proxyNetwork]
  const members = await listRecords(store, keyspace.networkMembers, 'local', { under })
  const endpoints = valuesOf(members).filter((each) => each.kind === 'endpoint')
  const hasReadyProxy = endpoints.some(({ unit, isReady }) => isReady && isProxyUnit(unit))
  const slices = new TimeSlices(context.clock)
  const routes = await slices.runToEnd(routesYielding(valuesOf(hosts), endpoints))
  const loginFaults = await readLoginFaults(store, valuesOf(hosts), routes)
  const alerts = await listRecords(store, keyspace.alerts, 'local', { under: [hostErrors.name] })
  const proxy = {
    failingServices: new Set(alerts.map(({ value }) => value.unit)),
    hasReadyProxy,
    loginFaults,
    routesByHost: Map.groupBy(routes, ({ host }) => host),
  }
  if (routes.every((each) => isServed(each, proxy)))
    return slices.runToEnd(mapYielding(routes, (each) => ({ ...each, state: 'up' as const })))

  const stored = await listRecords(store, keyspace.serviceStatuses, 'local')
  const statuses = new Map(stored.map(({ value }) => [value.service, value]))
  const routed = new Set(routes.flatMap((each) => each.services))
  const only = (name: string): boolean =>
    routed.has(name) || statuses.get(name)?.phase === 'stopped'
  const records = await listRecords<Service>(store, keyspace.services, 'local', { only })
  const services = new Map(records.map((each) => [each.value.name, each]))
  const machines = valuesOf(await listRecords(store, keyspace.machines, 'local'))
  const claimedAt = new Map(hosts.map((each) => [each.value.host, each.createRevision]))
  const statusOf = (service: string) => statuses.get(service)
  const projectOf = (service: string): string | undefined => {
    const record = services.get(service)?.value
    return record?.kind === 'counted' ? record.project : undefined
  }
  const causeOf = (service: string) => firstCauseOf(service, { statusOf, projectOf, machines })
  const judged = mapYielding(routes, (route) => {
    const isNew = (service: string): boolean => {
      const { value, createRevision = 0, modRevision } = services.get(service) ?? {}
      const { stable, finished } = statusOf(service) ?? {}
      const claimed = claimedAt.get(route.host) ?? 0
      if (stable !== undefined) return modRevision === claimed && finished !== deploymentOf(value)
      return deploymentOf(value) <= 1 && createRevision <= claimed
    }
    return { ...route, ...judgeRoute(route, { ...proxy, statusOf, causeOf, isNew }) }
  })
  return slices.runToEnd(judged)
}

async function readLoginFaults(
  store: ReturnType<typeof timeSlicedReader>,
  hosts: readonly HostRecord[],
  routes: readonly Route[],
): Promise<ReadonlyMap<Route, LoginFault>> {
  const records = new Map(hosts.map((each) => [each.host, each]))
  const secrets = new Map<string, SecretRecord | undefined>()
  const faults = new Map<Route, LoginFault>()
  for (const route of routes) {
    const record = records.get(route.host)
    for (const name of route.logins) {
      if (!secrets.has(name))
        secrets.set(name, (await readLocalRecord(store, keyspace.secrets, name))?.value)
      // `openLogin` asks for the same service.
      const user = record?.routes?.find(({ login }) => login === name)
      const fault = user && findLoginFault({ ...record, ...user }, name, secrets.get(name))
      if (fault !== undefined) faults.set(route, fault)
    }
  }
  return faults
}

const valuesOf = <T>(records: readonly Stored<T>[]): T[] => records.map(({ value }) => value)
