/**
 * The names of routers and services in Traefik's configuration. Traefik repeats them in its metrics and its access log,
 * so they say all that a reader of those needs to know, even after the route is gone or its name has another owner.
 */
import type { HostOwner } from '../../base/network/proxy.ts'

/** One router. */
export interface RouteId {
  /** From `ownerNameOf`. */
  readonly owner: string
  /** As the route has it: `shop.example.com` or `*.example.com`. */
  readonly host: string
  /** The prefix, which is `/` for the whole name. */
  readonly path: string
}

/** The containers of one revision of a service behind a route. In Traefik, they are one load balancer. */
export interface BackendId extends RouteId {
  readonly service: string
  readonly revision: string
}

/** The name of a project has no dot, and that of a service has one. */
export const ownerNameOf = ({ project, service }: HostOwner): string => project ?? service

export const routerNameOf = ({ owner, host, path }: RouteId): string => join([owner, host, path])

/** A route with allowed ranges has this second router, for the requests of trusted load balancers. */
export const forwardedRouterNameOf = (route: RouteId): string => `${routerNameOf(route)}+forwarded`

export const backendNameOf = ({ owner, host, path, service, revision }: BackendId): string =>
  join([owner, host, path, service, revision])

/** Undefined for the proxy's own routers. `name` may end with Traefik's `@file`. */
export function parseRouterName(name: string): RouteId | undefined {
  const [owner, host, path, ...more] = split(name)
  const isRoute = more.every((each) => each === 'forwarded')
  return owner && host && path && isRoute ? { owner, host, path } : undefined
}

/** Undefined for all other services. `name` may end with Traefik's `@file`. */
export function parseBackendName(name: string): BackendId | undefined {
  const [owner, host, path, service, revision] = split(name)
  if (!owner || !host || !path || !service || !revision) return undefined
  return { owner, host, path, service, revision }
}

/** Traefik takes the text after an `@` for the name of a provider. */
const join = (parts: readonly string[]): string =>
  parts.map((part) => encodeURIComponent(part)).join('+')

function split(name: string): readonly string[] {
  const parts = name.replace(/@file$/, '').split('+')
  try {
    return parts.map((part) => decodeURIComponent(part))
  } catch {
    return []
  }
}
