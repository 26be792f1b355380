/** Lists the routes of host names, and what their clients get. */
import * as Type from 'typebox'
import { assertPresent } from '../../../base/assert.ts'
import { urlOfHost } from '../../../base/network/proxy.ts'
import { certificateStateSchema } from '../../../core/certificates/host-state.ts'
import { routeStates } from '../../../base/network/route-health.ts'
import { clusterSettings } from '../../../core/records/keyspace.ts'
import { proxySettingsOf } from '../../../core/records/settings.ts'
import { readCertificateStates } from '../../certificates/states.ts'
import { readLocalRecord, timeSlicedReader } from '../../cluster-state/record-access.ts'
import { readJudgedRoutes } from '../../cluster-state/route-health.ts'
import { type Permissions, readUnitVisibility, unitNamesIn } from '../../workloads/permissions.ts'
import type { ApiContext } from '../context.ts'
import { integer, list, namedSchema, oneOf, string, strings } from '../fields.ts'
import { listingSchema } from '../response-schemas.ts'
import type { Shape } from '../responses.ts'
import { permissionsOf, type Route, route } from '../route.ts'
import { stalenessOf } from '../rows.ts'
import { readMemberView } from '../status/status.ts'

const hostRowSchema = namedSchema('HostRow', 'One route of a host name.', {
  host: string('The host name.'),
  path: string('The prefix of the paths; `/` for the whole name.'),
  url: string('Where clients reach it.'),
  project: Type.Optional(string('The project that owns the name.')),
  services: strings('The services whose files have the route.'),
  redirect: Type.Optional(
    string('Where the proxy sends clients. Such a route needs no container.'),
  ),
  ready: integer('The number of containers that get its requests.'),
  state: oneOf(
    [...routeStates],
    '`down`: no container or no proxy is ready, or its login is unusable. `starting`: not ready during a first deployment that has neither ' +
      'failed nor stalled. `stopped`: a user has stopped its services. `failing`: it is served, but `JangadaHostErrors` fires for one of them.',
  ),
  cause: Type.Optional(
    string('Why it is `down`, `failing` or `starting`: the first cause, such as a database.'),
  ),
  next: Type.Optional(string('The command that tells more about the cause.')),
  certificate: certificateStateSchema,
})
export type HostRow = Shape<typeof hostRowSchema>

const hostsResponseSchema = namedSchema('HostsResponse', 'The host names of the cluster.', {
  ...listingSchema.properties,
  hosts: list(hostRowSchema),
})
export type HostsResponse = Shape<typeof hostsResponseSchema>

export const hostRoutes = (context: ApiContext): Route[] => [
  route({
    method: 'GET',
    url: '/v1/hosts',
    access: 'read',
    allowsLimitedTokens: true,
    schema: {
      operationId: 'listHosts',
      summary: 'Lists the routes of host names, with their states and certificates',
      description: 'A limited token sees only the routes of its services.',
      responses: { 200: hostsResponseSchema },
    },
    handler: ({ caller }) => listHosts(context, permissionsOf(caller)),
  }),
]

async function listHosts(context: ApiContext, permissions: Permissions): Promise<HostsResponse> {
  const store = timeSlicedReader(context)
  const view = await readMemberView(context)
  const all = await readJudgedRoutes(context)
  const names = all.flatMap(({ services, cause }) => [
    ...services,
    ...unitNamesIn(cause?.text ?? ''),
  ])
  const { isVisible, redactOthers } = await readUnitVisibility(store, permissions, names)
  const routes = all.filter(({ services }) => services.some(isVisible))
  const certificates = await readCertificateStates(
    context,
    routes.map(({ host }) => host),
  )
  const { ports } = proxySettingsOf(
    (await readLocalRecord(store, clusterSettings, 'cluster'))?.value,
  )
  const hosts = routes.map(
    ({ host, path, project, services, redirect, servers, state, cause }) => ({
      host,
      path,
      url: `${urlOfHost(host, ports)}${path === '/' ? '' : path}`,
      ...(project !== undefined && { project }),
      services: services.filter(isVisible),
      ...(redirect && { redirect: redirect.url }),
      ready: servers.length,
      state,
      ...(cause && { cause: redactOthers(cause.text) }),
      ...(cause &&
        unitNamesIn(`${cause.text} ${cause.next}`).every(isVisible) && { next: cause.next }),
      certificate: assertPresent(certificates.get(host), 'the state of a certificate'),
    }),
  )
  return { revision: view.revision, stale: stalenessOf(view), hosts }
}
