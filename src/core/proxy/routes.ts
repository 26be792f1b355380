/**
 * Decides which routes exist, who may use them, and which containers get their requests.
 *
 * Several files may have the same route: those of several services, and the old and new ones of an update. A request
 * must pass the access rules of all of them. The rules come from the host's record and also from the endpoints, because
 * a machine may learn of either first. No request has two passwords, so a service's newest login replaces its others.
 */
import {
  forEachYielding,
  groupYielding,
  mapYielding,
  runWithoutYielding,
  sortYielding,
} from '../../base/concurrency/parts.ts'
import type { ServiceHost } from '../../base/network/overlay.ts'
import { isOwnedBy, splitUrl, wildcardOver } from '../../base/network/proxy.ts'
import type { HostRecord, HostRoute } from '../records/schemas/certificate.ts'
import type { EndpointRecord } from '../records/schemas/overlay.ts'
import { routesIn } from './host-records.ts'
import { loginsOf } from '../../base/network/logins.ts'
import { ownerNameOf, type RouteId } from './names.ts'

/** A container, with the route as its own file has it. */
export interface Server extends ServiceHost {
  readonly endpoint: EndpointRecord
}

export interface Route extends RouteId {
  readonly project: string | undefined
  /** The services whose files have the route. */
  readonly services: readonly string[]
  /** The proxy answers by itself, so the route needs no container. */
  readonly redirect?: { readonly url: string; readonly stripsPath: boolean }
  /** The ready containers of the name's owner, whose own files have the route. */
  readonly servers: readonly Server[]
  /** The client's address must be in a range of each list. */
  readonly allowLists: readonly (readonly string[])[]
  /** The names of secrets. */
  readonly logins: readonly string[]
  /** URLs for `findAuthServer`. */
  readonly forwardAuths: readonly string[]
}

/** A route in one file. */
interface Line extends HostRoute {
  readonly host: string
  readonly record: HostRecord
  readonly server?: Server
}

/** `endpoints` are those of `proxyNetwork`. The result is sorted. */
export const routesOf = (
  hosts: readonly HostRecord[],
  endpoints: readonly EndpointRecord[],
): readonly Route[] => runWithoutYielding(routesYielding(hosts, endpoints))

export function* routesYielding(
  hosts: readonly HostRecord[],
  endpoints: readonly EndpointRecord[],
): Generator<undefined, readonly Route[]> {
  const records = new Map<string, HostRecord>()
  const lines: Line[] = []
  yield* forEachYielding(hosts, (record) => {
    records.set(record.host, record)
    for (const route of routesIn(record)) lines.push({ ...route, host: record.host, record })
  })
  const byAddress = yield* sortYielding(endpoints, (a, b) => (a.address < b.address ? -1 : 1))
  yield* forEachYielding(byAddress, (endpoint) => {
    for (const route of endpoint.hosts ?? []) {
      const record = records.get(route.host) ?? records.get(wildcardOver(route.host))
      if (record === undefined || !isOwnedBy(record, endpoint)) continue
      const line = { ...route, service: endpoint.service, record }
      const serves = endpoint.isReady && route.port !== undefined
      lines.push(serves ? { ...line, server: { ...route, endpoint } } : line)
    }
  })
  const groups = yield* groupYielding(lines, ({ host, path = '' }) => host + path)
  const sorted = yield* sortYielding([...groups], ([a], [b]) => (a < b ? -1 : 1))
  return yield* mapYielding(sorted, ([, same]) => combine(same as [Line, ...Line[]]))
}

const distinct = (texts: readonly (string | undefined)[]): string[] =>
  [...new Set(texts)].filter((each) => each !== undefined).toSorted()

function combine(lines: readonly [Line, ...Line[]]): Route {
  const [{ record, host, path = '/', redirect: url, stripsPath = false }] = lines
  // Browsers remember a redirect, so it begins only when all files agree on having one.
  const redirects = url !== undefined && lines.every(({ redirect }) => redirect !== undefined)
  return {
    owner: ownerNameOf(record),
    host,
    path,
    project: record.project,
    services: distinct(lines.map(({ service }) => service)),
    ...(redirects && { redirect: { url, stripsPath } }),
    servers: lines.flatMap(({ server }) => server ?? []),
    allowLists: distinct(lines.map(({ allow }) => allow?.join())).map((each) => each.split(',')),
    logins: loginsOf(lines.flatMap(replaceLogin)),
    forwardAuths: distinct(lines.map(({ forwardAuth }) => forwardAuth)),
  }
}

/** A line that has a login always keeps one. */
function replaceLogin(line: Line): readonly HostRoute[] {
  const { host, newestLogins = [] } = line.record
  if (line.login === undefined || line.host !== host) return [line]
  const newest = newestLogins.filter(
    ({ service, path }) => service === line.service && path === line.path,
  )
  return newest.length > 0 ? newest : [line]
}

export const isProtected = ({ allowLists, logins, forwardAuths }: Route): boolean =>
  allowLists.length + logins.length + forwardAuths.length > 0

/**
 * The route with exactly the URL's name and path. With a shorter path, an application would stand in for a removed
 * authentication server, and its 200 would let everybody in.
 */
export function findAuthRoute(
  routesByHost: ReadonlyMap<string, readonly Route[]>,
  url: string,
): Route | undefined {
  const { host, path } = splitUrl(url)
  const wanted = path.replace(/\/$/, '') || '/'
  return routesByHost.get(host)?.find((each) => each.path === wanted)
}

/**
 * A container of the same owner as `asker` that serves the URL, and the path and query that it expects. The proxy never resolves the
 * URL's name, so a project cannot make it call the node, its own private port, or the containers of others.
 */
export function findAuthServer(
  routesByHost: ReadonlyMap<string, readonly Route[]>,
  asker: RouteId,
  url: string,
): { readonly server: Server; readonly target: string } | undefined {
  const { host, path, query } = splitUrl(url)
  const route = findAuthRoute(routesByHost, url)
  const server = route?.servers[0]
  if (server === undefined || route?.owner !== asker.owner) return undefined
  // Such a route leads to the application itself.
  if (route.forwardAuths.length > 0 || (host === asker.host && route.path === '/')) return undefined
  const rest = server.stripsPath ? path.slice(route.path.length) : path
  return { server, target: (rest || '/') + query }
}
