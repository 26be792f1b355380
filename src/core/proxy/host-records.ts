/** Builds the records of host names, and decides which names may have different owners. */
import type { ServiceHost } from '../../base/network/overlay.ts'
import {
  type HostOwner,
  isOwnedBy,
  routesCharactersMax,
  wildcardOver,
} from '../../base/network/proxy.ts'
import type { HostRecord, HostRoute } from '../records/schemas/certificate.ts'
import { sameJson } from '../../base/encoding/same-json.ts'

/** The record for one line of a file. It leaves out how a container is reached, because its endpoint says that. */
export function claimOf({ service, project }: HostOwner, line: ServiceHost): HostRecord {
  const { host, port: _port, protocol: _protocol, isSticky: _isSticky, ...route } = line
  return { v: 1, host, service, ...(project && { project }), routes: [{ service, ...route }] }
}

export const routesIn = ({ routes, service }: HostRecord): readonly HostRoute[] =>
  routes ?? [{ service }]

/** Whether `claim` protects a route in a way that `stored` does not. */
export const addsProtection = (stored: HostRecord, claim: HostRecord): boolean =>
  routesIn(claim).some(
    (route) =>
      (route.login ?? route.forwardAuth ?? route.allow) !== undefined &&
      !routesIn(stored).some((each) => sameJson(each, route)),
  )

/** The result does not depend on the order of `routes`, or on repetitions. */
export function withRoutes(record: HostRecord, all: readonly HostRoute[]): HostRecord {
  const byText = new Map(
    all.map((each) => [JSON.stringify(each, Object.keys(each).toSorted()), each]),
  )
  const routes = [...byText].toSorted(([a], [b]) => (a < b ? -1 : 1)).map(([, each]) => each)
  return { ...record, service: routes[0]?.service ?? record.service, routes }
}

/** `newest` are the routes of the newest files. A proxy can fetch only the logins that `routes` has, so others are left out. */
export function withNewestLogins(
  { newestLogins: _before, ...record }: HostRecord,
  newest: readonly HostRoute[],
): HostRecord {
  const keyOf = ({ service, path, login }: HostRoute): string => [service, path, login].join()
  const keys = new Set(newest.map(keyOf))
  const newestLogins = routesIn(record).flatMap((route) => {
    const { service, path, login } = route
    if (login === undefined || !keys.delete(keyOf(route))) return []
    return { service, ...(path !== undefined && { path }), login }
  })
  return newestLogins.length > 0 ? { ...record, newestLogins } : record
}

/** During updates, a record has the routes of several deployments. */
export const deploymentsPerRecordMax = 3

export const hasRoomForRoutes = (record: HostRecord, deployments: number): boolean =>
  JSON.stringify(routesIn(record)).length <= deployments * routesCharactersMax

export const isWildcardClaim = ({ host }: HostRecord): boolean => host.startsWith('*')

/** The record of another owner that shares a name with `claim`. A wildcard owns all names that it covers. */
export function findRival(claim: HostRecord, all: readonly HostRecord[]): HostRecord | undefined {
  const wildcard = wildcardOver(claim.host)
  const overlaps = ({ host }: HostRecord): boolean =>
    isWildcardClaim(claim)
      ? wildcardOver(host) === wildcard
      : host === wildcard || host === claim.host
  return all.find((each) => !isOwnedBy(each, claim) && overlaps(each))
}
