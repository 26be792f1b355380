/** Translates routes into Traefik's routers, services and middlewares. `service-host.ts` has checked all their texts. */
import { toHex, utf8 } from '../../base/encoding/bytes.ts'
import { sha1 } from '../../base/encoding/sha1.ts'
import { fragmentOf } from './access-log.ts'
import { backendNameOf, forwardedRouterNameOf, routerNameOf } from './names.ts'
import { findAuthServer, isProtected, type Route, type Server } from './routes.ts'

export interface AccessInput {
  /** The result of `parseUsers` for a login. Without one, the route answers 503. */
  readonly usersOf?: (host: string, login: string) => readonly string[] | undefined
  /** See `ProxySettings`. */
  readonly trustedRanges?: readonly string[]
}

type Section = Record<string, object>

interface Draft extends AccessInput {
  readonly routesByHost: ReadonlyMap<string, readonly Route[]>
  /** The services with a protected route. Their other routes lead to the same containers. */
  readonly protectedServices: ReadonlySet<string>
  /** The services with forward authentication on a route. They believe `userHeaders` on all routes. */
  readonly servicesWithUsers: ReadonlySet<string>
  readonly routers: Section
  readonly services: Section
  readonly middlewares: Section
}

/** Traefik answers 503 for a service without servers. */
const noServers = { loadBalancer: { passHostHeader: true, servers: [] } }
/** No certificate names the address of a container. */
const unverified = { insecureSkipVerify: true }
export const dialTimeout = '2s'
const https = { entryPoints: ['https'], tls: {} }
/** Where Authelia and oauth2-proxy name the user. */
const userHeaders = [
  ...['User', 'Groups', 'Email', 'Name'].map((each) => `Remote-${each}`),
  ...['User', 'Groups', 'Email', 'Preferred-Username'].map((each) => `X-Auth-Request-${each}`),
]
/** Traefik keeps the whole response in memory. */
const authResponseBytesMax = 1_048_576

export function traefikRoutesOf(routes: readonly Route[], access: AccessInput) {
  const routers: Section = {}
  const services: Section = { own_closed: noServers }
  const middlewares: Section = {
    // Traefik 3.7.1 replaces a client's X-Forwarded-For and X-Real-Ip, but passes on its Forwarded.
    headers: { headers: { customRequestHeaders: { Forwarded: '' } } },
    // Only while nothing of the request was sent.
    retry: { retry: { attempts: 4 } },
    // No client has this address.
    refuse: { ipAllowList: { sourceRange: ['255.255.255.255'], rejectStatusCode: 400 } },
  }
  const routesByHost = Map.groupBy(routes, ({ host }) => host)
  const draft = {
    ...access,
    routesByHost,
    protectedServices: servicesOf(routes.filter(isProtected)),
    servicesWithUsers: servicesOf(routes.filter(({ forwardAuths }) => forwardAuths.length > 0)),
    routers,
    services,
    middlewares,
  }
  for (const route of routes) addRoute(draft, route)
  for (const [host, own] of routesByHost) addRefusals(draft, host, own)
  const serversTransports = { unverified: { ...unverified, forwardingTimeouts: { dialTimeout } } }
  return { routers, services, middlewares, serversTransports }
}

const servicesOf = (routes: readonly Route[]): ReadonlySet<string> =>
  new Set(routes.flatMap(({ services }) => services))

/** Of all characters of names and paths, only the dot has a meaning in a regular expression. */
const literal = (text: string): string => text.replaceAll('.', '[.]')

const hostRule = (host: string): string =>
  host.startsWith('*')
    ? `HostRegexp(\`^[a-z0-9_-]+${literal(host.slice(1))}$\`)`
    : `Host(\`${host}\`)`

/** Many applications ignore the case of a path, so a protected route does too. */
function ruleOf(route: Route): string {
  if (route.path === '/') return hostRule(route.host)
  const flags = isProtected(route) ? '(?i)' : ''
  return `${hostRule(route.host)} && PathRegexp(\`${flags}^${literal(route.path)}(/|$)\`)`
}

/** A name wins over a wildcard, and then the longer path. Each length has room for the routers of one route. */
const priorityOf = (host: string, pathLength: number): number =>
  (host.startsWith('*') ? 0 : 10_000) + 10 * pathLength
const longerThanAnyPath = 999

function addRoute(draft: Draft, route: Route): void {
  const { routers, trustedRanges = [] } = draft
  const name = routerNameOf(route)
  const rule = ruleOf(route)
  const priority = priorityOf(route.host, route.path.length) + (isProtected(route) ? 2 : 0)
  const checks = addAuthentication(draft, route)
  draft.services[name] = checks && route.servers.length > 0 ? addBackends(draft, route) : noServers
  const steps = checks
    ? [...dropUserHeaders(draft, route), ...checks, ...addRedirect(draft, route)]
    : []
  const routerWith = (router: string, ipStrategy?: object) => {
    const lists = route.allowLists.map((sourceRange, at) =>
      addMiddleware(draft, `${router}+allow${at}`, { ipAllowList: { sourceRange, ipStrategy } }),
    )
    const middlewares = [...lists, 'headers', ...steps, 'retry']
    return { ...https, rule, priority, middlewares, service: name }
  }
  routers[name] = routerWith(name)
  if (!isProtected(route)) return
  // Traefik leaves out a router that it cannot build. Its requests must not reach a shorter path or a wildcard.
  routers[`${name}+closed`] = { ...https, rule, priority: priority - 1, service: 'own_closed' }
  if (route.allowLists.length === 0 || trustedRanges.length === 0) return
  // A list checks either the peer or X-Forwarded-For, so requests from a load balancer need their own router.
  const forwarded = forwardedRouterNameOf(route)
  const peers = trustedRanges.map((range) => `ClientIP(\`${range}\`)`).join(' || ')
  routers[forwarded] = {
    ...routerWith(forwarded, { excludedIPs: trustedRanges }),
    rule: `${rule} && (${peers})`,
    priority: priority + 1,
  }
}

function addMiddleware({ middlewares }: Draft, name: string, middleware: object): string {
  middlewares[name] = middleware
  return name
}

function dropUserHeaders(draft: Draft, { services }: Route): string[] {
  if (!services.some((each) => draft.servicesWithUsers.has(each))) return []
  const customRequestHeaders = Object.fromEntries(userHeaders.map((name) => [name, '']))
  return [addMiddleware(draft, 'anonymous', { headers: { customRequestHeaders } })]
}

/** Returns the names of the middlewares. Undefined if one of them lacks its users or its server. */
function addAuthentication(draft: Draft, route: Route): string[] | undefined {
  const names: string[] = []
  for (const login of route.logins) {
    const users = draft.usersOf?.(route.host, login)
    if (users === undefined) return undefined
    const removeHeader = login === route.logins.at(-1)
    const basicAuth = { users, realm: 'login', removeHeader }
    names.push(addMiddleware(draft, `login+${login}+${removeHeader}`, { basicAuth }))
  }
  for (const [at, url] of route.forwardAuths.entries()) {
    const found = findAuthServer(draft.routesByHost, route, url)
    if (found === undefined) return undefined
    const forwardAuth = {
      address: urlOf(found.server) + found.target,
      tls: found.server.protocol === 'https' ? unverified : undefined,
      // A load balancer may pass on a client's X-Forwarded-Uri, by which the server would choose its rule.
      trustForwardHeader: false,
      authResponseHeaders: userHeaders,
      preserveLocationHeader: true,
      maxResponseBodySize: authResponseBytesMax,
    }
    names.push(addMiddleware(draft, `${routerNameOf(route)}+auth${at}`, { forwardAuth }))
  }
  return names
}

function addRedirect(draft: Draft, route: Route): string[] {
  if (route.redirect === undefined) return []
  const { url, stripsPath } = route.redirect
  const regex = `^https?://[^/?]+${stripsPath ? literal(route.path) : ''}([/?].*)?$`
  const redirectRegex = { regex, replacement: `${url}$1`, permanent: true }
  return [addMiddleware(draft, `${routerNameOf(route)}+redirect`, { redirectRegex })]
}

const urlOf = ({ protocol, endpoint, port }: Server): string =>
  `${protocol === 'grpc' ? 'h2c' : (protocol ?? 'http')}://${endpoint.address}:${port}`

/**
 * Each revision has its own load balancer, so that Traefik counts its requests separately, and sends them as its file
 * says. Returns the service that chooses among them.
 */
function addBackends(draft: Draft, route: Route): object {
  const groups = Map.groupBy(route.servers, ({ endpoint: { service, revision = 'none' } }) =>
    backendNameOf({ ...route, service, revision }),
  )
  const backends = [...groups].toSorted(([a], [b]) => (a < b ? -1 : 1))
  for (const [name, servers] of backends) {
    const loadBalancer = {
      passHostHeader: true,
      servers: servers.map((each) => ({ url: urlOf(each) + fragmentOf(each.endpoint) })),
      serversTransport: servers.some(({ protocol }) => protocol === 'https')
        ? 'unverified'
        : undefined,
      sticky: stickyOf(route, 'container'),
    }
    const stripPrefix = { prefixes: [route.path] }
    const middlewares = servers[0]?.stripsPath && [
      addMiddleware(draft, `${name}+strip`, { stripPrefix }),
    ]
    draft.services[name] = { loadBalancer, middlewares }
  }
  const services = backends.map(([name, { length }]) => ({ name, weight: length }))
  return { weighted: { services, sticky: stickyOf(route, 'revision') } }
}

/** Each level needs its own cookie. Its value depends only on what was chosen, so it holds on all proxies. */
function stickyOf({ servers, path }: Route, level: string): object | undefined {
  if (!servers.some(({ isSticky }) => isSticky)) return undefined
  const name = `jangada-${level}-${toHex(sha1(utf8(path))).slice(0, 8)}`
  return { cookie: { name, path, secure: true, httpOnly: true, sameSite: 'lax' } }
}

const dotSegment = String.raw`(/|\\|%2f|%5c)(\.|%2e)(\.|%2e)?(/|\\|%2f|%5c|;|%3b|$)`
const otherSeparator = String.raw`//|\\|%2f|%5c|;|%3b|[\x00-\x1f]`

/**
 * The proxy does not clean paths. Where the path decides something, it refuses those that a container could read as
 * belonging to another route. A server for forward authentication may have rules for paths too.
 */
function ambiguousPathRules(routes: readonly Route[]): string[] {
  if (routes.every(({ path, forwardAuths }) => path === '/' && forwardAuths.length === 0)) return []
  const pattern = routes.some(isProtected) ? `${dotSegment}|${otherSeparator}` : dotSegment
  return [`PathRegexp(\`(?i)${pattern}\`)`]
}

/** The proxy checks no requests within an upgraded connection. HTTP/2 over TLS needs no upgrade (RFC 9113, 3.2). */
const http2UpgradeRule = 'HeaderRegexp(`Upgrade`, `(?i)h2`)'

function addRefusals(draft: Draft, host: string, routes: readonly Route[]): void {
  const rules = ambiguousPathRules(routes)
  if (!servicesOf(routes).isDisjointFrom(draft.protectedServices)) rules.push(http2UpgradeRule)
  if (rules.length === 0) return
  draft.routers[`own_refuse+${host}`] = {
    ...https,
    rule: `${hostRule(host)} && (${rules.join(' || ')})`,
    priority: priorityOf(host, longerThanAnyPath),
    middlewares: ['refuse'],
    service: 'own_closed',
  }
}
