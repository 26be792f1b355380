/** The alert rules about what the clients of host names get. Summaries are public, so only descriptions have the names. */
import { sumOf } from '../../base/collections/sum.ts'
import { routeText } from '../../base/network/proxy.ts'
import { failedOf, meanOf, type RequestCounts, totalOf } from '../../base/network/requests.ts'
import type { JudgedRoute } from '../../base/network/route-health.ts'
import { firstCauseOf } from './first-cause.ts'
import type { AlertRule, ClusterFacts, Problem } from './rule.ts'

/** A subject is a part of a key. */
const subjectMax = 512

/**
 * The notification is due a minute after the outage began. An evaluation takes up to 5 s of that, the wait for a group
 * 10 s, and an election 20 s. The problems name no machine, so no drain silences them.
 */
export const hostDown: AlertRule = {
  name: 'JangadaHostDown',
  severity: 'critical',
  forMs: 15_000,
  groupIntervalMs: 10_000,
  plural: 'host names are down',
  command: 'jangada hosts',
  hasFacts: ({ routes }) => routes !== undefined,
  *problems({ routes = [] }) {
    for (const route of routes) {
      const { state, cause, services } = route
      if (state !== 'down' || cause === undefined) continue
      yield {
        subject: encodeURIComponent(routeText(route)).slice(0, subjectMax),
        unit: services[0] ?? '',
        summary: `a host name of ${route.owner} is down: ${cause.text}`,
        description: `${routeText(route)} is down: ${cause.text}. Next: ${cause.next}`,
      }
    }
  },
}

const failedShareMin = 0.1
const requestsMin = 20
/** Errors in fewer steps of 10 s are a hiccup. This takes the place of `forMs`. */
const failingStepsMin = 3

const isFailing = (counts: RequestCounts): boolean =>
  failedOf(counts) > 0 && failedOf(counts) >= failedShareMin * totalOf(counts)

/**
 * Judges each service by itself, so that a busy page does not hide a failing API under the same name. The proxy's own 503 are
 * left to `hostDown`.
 */
export const hostErrors: AlertRule = {
  name: 'JangadaHostErrors',
  severity: 'critical',
  forMs: 0,
  groupIntervalMs: 10_000,
  plural: 'services answer with errors',
  command: 'jangada hosts',
  hasFacts: ({ routes }) => routes !== undefined,
  *problems(facts) {
    const seen = new Set<string>()
    for (const route of facts.routes ?? []) {
      if (route.redirect !== undefined) continue
      for (const service of route.services) {
        if (!seen.has(service)) yield errorsOf(service, route, facts)
        seen.add(service)
      }
    }
  },
}

function errorsOf(service: string, route: JudgedRoute, facts: ClusterFacts): Problem | undefined {
  const steps = facts.requestsOf(service)
  // Without measurements, as after an election, an alert stays as it is.
  if (steps.length >= failingStepsMin && !isFailing(meanOf(steps))) return undefined
  const requests = sumOf(steps, totalOf)
  const isCertain = requests >= requestsMin && steps.filter(isFailing).length >= failingStepsMin
  const found = firstCauseOf(service, facts)
  // A replica that is merely starting gets no requests.
  const isBystander = found?.service === service && facts.statusOf(service)?.phase === 'progressing'
  const cause = isBystander ? undefined : found
  const ending = cause === undefined ? '' : `: ${cause.text}`
  const next = cause?.next ?? `run "jangada hosts" and "jangada logs ${service}"`
  return {
    subject: service,
    unit: service,
    summary: `${service} answers with errors${ending}`,
    description: `${service} answers at least a tenth of its requests, such as for ${routeText(route)}, with 5xx${ending}. Next: ${next}`,
    isOutdated: !isCertain,
  }
}
