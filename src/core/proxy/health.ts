/** Judges whether clients get an answer from a route. Alerts, commands and the dashboard all show this verdict. */
import { proxyService } from '../../base/network/proxy.ts'
import { isStalled, isStuck } from '../../base/units/services.ts'
import { findAuthRoute, findAuthServer, type Route } from './routes.ts'
import type { FirstCause, RouteHealth } from '../../base/network/route-health.ts'
import type { ServiceStatus } from '../records/schemas/service.ts'

interface ProxyFacts {
  readonly hasReadyProxy: boolean
  readonly routesByHost: ReadonlyMap<string, readonly Route[]>
  readonly loginFaults: ReadonlyMap<Route, Pick<FirstCause, 'text' | 'next'>>
  /** The services for which `JangadaHostErrors` fires. */
  readonly failingServices: ReadonlySet<string>
}

export interface RouteFacts extends ProxyFacts {
  readonly statusOf: (service: string) => ServiceStatus | undefined
  readonly causeOf: (service: string) => FirstCause | undefined
  /** The deployment that has brought the host name is still under way, so no client has lost anything. */
  readonly isNew: (service: string) => boolean
}

/** Whether `judgeRoute` would say `up`. This needs far fewer facts. */
export const isServed = (route: Route, facts: ProxyFacts): boolean =>
  facts.hasReadyProxy &&
  hasAnswer(route) &&
  !facts.loginFaults.has(route) &&
  findUnservedAuth(route, facts) === undefined &&
  findFailingService(route, facts) === undefined

const findFailingService = (route: Route, { failingServices }: ProxyFacts): string | undefined =>
  route.redirect === undefined
    ? route.services.find((each) => failingServices.has(each))
    : undefined

const findUnservedAuth = (route: Route, { routesByHost }: ProxyFacts): string | undefined =>
  route.forwardAuths.find((url) => findAuthServer(routesByHost, route, url) === undefined)

const hasAnswer = ({ redirect, servers }: Route): boolean =>
  redirect !== undefined || servers.length > 0

export function judgeRoute(route: Route, facts: RouteFacts): RouteHealth {
  const problems: RouteHealth[] = []
  if (!hasAnswer(route)) {
    const launched = route.services.filter((each) => !isStopped(each, facts))
    if (launched.length === 0) return { state: 'stopped' }
    for (const each of launched) problems.push(judgeService(each, facts.isNew(each), facts))
  }
  const fault = facts.loginFaults.get(route)
  if (fault !== undefined) {
    const text = `the secret of its login ${fault.text}`
    const cause = { service: route.services[0] ?? '', text, next: fault.next }
    problems.push({ state: 'down', cause })
  }
  const authUrl = findUnservedAuth(route, facts)
  if (authUrl !== undefined) problems.push(judgeAuth(route, authUrl, facts))
  if (!facts.hasReadyProxy) {
    const { state, cause } = judgeService(
      proxyService,
      facts.statusOf(proxyService)?.stable === undefined,
      facts,
    )
    problems.unshift({ state, cause: { ...cause, text: `no proxy is ready: ${cause.text}` } })
  }
  return problems.find(({ state }) => state === 'down') ?? problems[0] ?? judgeAnswers(route, facts)
}

function judgeAnswers(route: Route, facts: RouteFacts): RouteHealth {
  const service = findFailingService(route, facts)
  if (service === undefined) return { state: 'up' }
  const first = facts.causeOf(service)
  const text = `${service} answers with errors${first === undefined ? '' : `: ${first.text}`}`
  return { state: 'failing', cause: { service, next: `jangada logs ${service}`, ...first, text } }
}

/** The proxy closes a route whose forward authentication does not answer. */
function judgeAuth(route: Route, url: string, facts: RouteFacts): RouteHealth {
  const auth = findAuthRoute(facts.routesByHost, url)
  const [service] = auth?.owner === route.owner && !hasAnswer(auth) ? auth.services : []
  if (service !== undefined) return judgeService(service, facts.isNew(service), facts)
  const text = 'its forward authentication needs a route with exactly the name and path of its URL'
  return {
    state: 'down',
    cause: { service: route.services[0] ?? '', text, next: 'jangada docs host-names' },
  }
}

/** Only a request stops units. A unit that has failed or exited stays launched. */
function isStopped(service: string, { statusOf }: RouteFacts): boolean {
  const status = statusOf(service)
  if (status === undefined) return true
  return status.phase === 'stopped' || (status.counts.wanted === 0 && status.waitsFor !== undefined)
}

/** A first deployment may take its time, for example to pull images, until it fails or stalls. */
function judgeService(service: string, isNew: boolean, facts: RouteFacts): Required<RouteHealth> {
  const cause = facts.causeOf(service) ?? {
    service,
    text: `no container of ${service} takes the requests`,
    next: `jangada status ${service}`,
  }
  const status = facts.statusOf(service)
  const hasFailed = [status, facts.statusOf(cause.service)].some(
    (each) => each !== undefined && (isStuck(each) || isStalled(each)),
  )
  const isStarting = isNew && !hasFailed
  return { state: isStarting ? 'starting' : 'down', cause }
}
