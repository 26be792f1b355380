/** Judges whether clients get an answer from a route. Alerts, commands and the dashboard all show this verdict. */
import { proxyService } from '../../base/network/proxy.ts'
import { isStalled, isStuck } from '../../base/units/services.ts'
import { type CauseFacts, type FirstCause, firstCauseOf } from '../rollout/first-cause.ts'
import type { Route } from './routes.ts'

export const routeStates = ['up', 'starting', 'stopped', 'down'] as const

export interface RouteHealth {
  readonly state: (typeof routeStates)[number]
  /** Only for `starting` and `down`. */
  readonly cause?: FirstCause
}

export type JudgedRoute = Route & RouteHealth

export interface RouteFacts extends CauseFacts {
  readonly hasReadyProxy: boolean
  /** The service was deployed only once, and has not taken the host name over from another one. */
  readonly isNew: (service: string) => boolean
}

/** Whether `judgeRoute` would say `up`. This needs far fewer facts. */
export const isServed = (route: Route, hasReadyProxy: boolean): boolean =>
  hasReadyProxy && hasAnswer(route)

const hasAnswer = ({ redirect, servers }: Route): boolean =>
  redirect !== undefined || servers.length > 0

export function judgeRoute(route: Route, facts: RouteFacts): RouteHealth {
  const problems: RouteHealth[] = []
  if (!hasAnswer(route)) {
    const launched = route.services.filter((each) => !isStopped(each, facts))
    if (launched.length === 0) return { state: 'stopped' }
    for (const each of launched) problems.push(judgeService(each, facts.isNew(each), facts))
  }
  if (!facts.hasReadyProxy) {
    const { state, cause } = judgeService(proxyService, true, facts)
    problems.unshift({ state, cause: { ...cause, text: `no proxy is ready: ${cause.text}` } })
  }
  return problems.find(({ state }) => state === 'down') ?? problems[0] ?? { state: 'up' }
}

/** Only a request stops units. A unit that has failed or exited stays launched. */
function isStopped(service: string, { statusOf }: RouteFacts): boolean {
  const status = statusOf(service)
  if (status === undefined) return true
  return status.phase === 'stopped' || (status.counts.wanted === 0 && status.waitsFor !== undefined)
}

/** A first deployment may take its time, for example to pull images, until it fails or stalls. */
function judgeService(service: string, isNew: boolean, facts: RouteFacts): Required<RouteHealth> {
  const cause = firstCauseOf(service, facts) ?? {
    service,
    text: `no container of ${service} takes the requests`,
    next: `jangada status ${service}`,
  }
  const status = facts.statusOf(service)
  const hasFailed = [status, facts.statusOf(cause.service)].some(
    (each) => each !== undefined && (isStuck(each) || isStalled(each)),
  )
  const isStarting = isNew && status?.stable === undefined && !hasFailed
  return { state: isStarting ? 'starting' : 'down', cause }
}
