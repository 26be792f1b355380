/** Reads from this node's copy what `core/proxy/health.ts` judges. */
import { mapYielding } from '../../base/concurrency/parts.ts'
import { isProxyUnit, proxyNetwork } from '../../base/network/proxy.ts'
import { isServed, type JudgedRoute, judgeRoute } from '../../core/proxy/health.ts'
import { routesOf } from '../../core/proxy/routes.ts'
import * as keyspace from '../../core/records/keyspace.ts'
import type { Service } from '../../core/records/schemas/service.ts'
import type { Stored } from '../../core/records/record.ts'
import { deploymentOf } from '../../core/rollout/history.ts'
import { TimeSlices } from '../../ports/time-slices.ts'
import { listRecords } from './follow.ts'
import { type StoreContext, timeSlicedReader } from './record-access.ts'

export async function readJudgedRoutes(
  context: Pick<StoreContext, 'store' | 'clock'>,
): Promise<readonly JudgedRoute[]> {
  const store = timeSlicedReader(context)
  const hosts = await listRecords(store, keyspace.hosts, 'local')
  if (hosts.length === 0) return []
  const under = [proxyNetwork]
  const members = await listRecords(store, keyspace.networkMembers, 'local', { under })
  const endpoints = valuesOf(members).filter((each) => each.kind === 'endpoint')
  const hasReadyProxy = endpoints.some(({ unit, isReady }) => isReady && isProxyUnit(unit))
  const routes = routesOf(valuesOf(hosts), endpoints)
  const proxy = { hasReadyProxy, routesByHost: Map.groupBy(routes, ({ host }) => host) }
  if (routes.every((each) => isServed(each, proxy)))
    return routes.map((each) => ({ ...each, state: 'up' }))

  const routed = new Set(routes.flatMap((each) => each.services))
  const only = (name: string): boolean => routed.has(name)
  const records = await listRecords<Service>(store, keyspace.services, 'local', { only })
  const services = new Map(records.map((each) => [each.value.name, each]))
  const stored = await listRecords(store, keyspace.serviceStatuses, 'local')
  const statuses = new Map(stored.map(({ value }) => [value.service, value]))
  const machines = valuesOf(await listRecords(store, keyspace.machines, 'local'))
  const claimedAt = new Map(hosts.map((each) => [each.value.host, each.createRevision]))
  const statusOf = (service: string) => statuses.get(service)
  const judged = mapYielding(routes, (route) => {
    const isNew = (service: string): boolean => {
      const { value, createRevision = 0 } = services.get(service) ?? {}
      return deploymentOf(value) <= 1 && createRevision <= (claimedAt.get(route.host) ?? 0)
    }
    return { ...route, ...judgeRoute(route, { ...proxy, statusOf, machines, isNew }) }
  })
  return new TimeSlices(context.clock).runToEnd(judged)
}

const valuesOf = <T>(records: readonly Stored<T>[]): T[] => records.map(({ value }) => value)
