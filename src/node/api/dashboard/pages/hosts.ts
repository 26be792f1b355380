/** The page of host names. */
import { routeText } from '../../../../base/network/proxy.ts'
import { outagesIn } from '../../../../base/network/route-health.ts'
import type { HostRow, HostsResponse } from '../../network/hosts.ts'
import type { CachedRequest } from '../api-cache.ts'
import { problemsFirst } from '../health.ts'
import type { Health, HostItem, Page } from '../views.ts'
import { getCachedOrThrow, loadingNotice, matches, pageOf, type PageSource } from './source.ts'

const routeHealth = {
  up: 'good',
  starting: 'waiting',
  stopped: 'off',
  failing: 'bad',
  down: 'bad',
} as const
const certificateHealth = {
  none: 'off',
  waiting: 'waiting',
  ordering: 'waiting',
  failed: 'bad',
  valid: 'good',
  expired: 'bad',
} as const

const hostsRequest = ({ live }: PageSource): CachedRequest => ({
  url: '/v1/hosts',
  maxAgeMs: 5000,
  dependsOn: live.model.hosts.revision,
})

/** Empty for a viewer who may not list host names. */
function visibleRoutes(source: PageSource): readonly HostRow[] {
  if (source.live.model.hosts.items.size === 0) return []
  return source.getCached<HostsResponse>(hostsRequest(source)).value?.hosts ?? []
}

/** Each is a banner. The page of host names lists all. */
const outagesMax = 5

export const outagesOf = (source: PageSource, project: string): readonly HostItem[] =>
  outagesIn(visibleRoutes(source))
    .filter((row) => row.project === project)
    .slice(0, outagesMax)
    .map(hostItem)

/** The state of the worst route of each project, and of each service outside of projects, that has an outage. */
export function outageStatesOf(source: PageSource): ReadonlyMap<string, string> {
  const states = new Map<string, string>()
  for (const { project, services, state } of outagesIn(visibleRoutes(source)).toReversed())
    for (const name of project === undefined ? services : [project]) states.set(name, state)
  return states
}

export function countHostsDown(source: PageSource): number {
  const hosts = visibleRoutes(source)
  return new Set(hosts.filter(({ state }) => state === 'down').map(({ host }) => host)).size
}

const worstHealthOf = ({ health, certificate }: HostItem): Health =>
  certificate.health === 'bad' ? 'bad' : health

function hostItem(row: HostRow): HostItem {
  const { host, url, services, ready, state, cause, redirect, certificate } = row
  return {
    name: routeText(row),
    url: host.startsWith('*') ? null : url,
    services,
    ready: redirect === undefined ? ready : null,
    health: routeHealth[state],
    state,
    note: cause ?? (redirect === undefined ? '' : `redirects to ${redirect}`),
    certificate: {
      health: certificateHealth[certificate.state],
      state: certificate.state,
      note: certificate.message,
    },
  }
}

export function hostsPage(source: PageSource): Page {
  const { query } = source
  const { value } = getCachedOrThrow<HostsResponse>(source, hostsRequest(source))
  if (value === undefined) return loadingNotice
  const listed = value.hosts
    .map(hostItem)
    .filter((each) => matches(query, worstHealthOf(each), () => [each.name, ...each.services]))
  // The routes of a name share its certificate, so only the first one explains it.
  const explained = new Set<string>()
  const hosts = pageOf(problemsFirst(listed, worstHealthOf), query.page, (each) => {
    const [host = ''] = each.name.split('/')
    if (explained.has(host)) return { ...each, certificate: { ...each.certificate, note: '' } }
    explained.add(host)
    return each
  })
  return { kind: 'hosts', hosts }
}
