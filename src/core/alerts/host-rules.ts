/** The alert rules about what the clients of host names get. Summaries are public, so only descriptions have the names. */
import { routeText } from '../../base/network/proxy.ts'
import type { AlertRule } from './rule.ts'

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
