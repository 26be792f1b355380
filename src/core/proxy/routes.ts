/** Decides which routes exist, and which containers get their requests. */
import { isOwnedBy } from '../../base/network/proxy.ts'
import type { HostRecord } from '../records/schemas/certificate.ts'
import type { EndpointRecord } from '../records/schemas/overlay.ts'
import { ownerNameOf, type RouteId } from './names.ts'

export interface Route extends RouteId {
  readonly project: string | undefined
  /** The services whose files have the route. */
  readonly services: readonly string[]
  /** The proxy answers by itself, so the route needs no container. */
  readonly redirect?: string
  /** The ready containers of the name's owner, whose own files have the route. */
  readonly servers: readonly { readonly endpoint: EndpointRecord; readonly port: number }[]
}

/** `endpoints` are those of `proxyNetwork`. The result is sorted. */
export function routesOf(
  hosts: readonly HostRecord[],
  endpoints: readonly EndpointRecord[],
): readonly Route[] {
  const offers = endpoints.flatMap((endpoint) =>
    endpoint.isReady ? (endpoint.hosts ?? []).map((each) => ({ ...each, endpoint })) : [],
  )
  const byHost = Map.groupBy(offers, ({ host }) => host)
  return hosts
    .toSorted((a, b) => (a.host < b.host ? -1 : 1))
    .map((record) => ({
      owner: ownerNameOf(record),
      host: record.host,
      path: '/',
      project: record.project,
      services: [record.service],
      servers: (byHost.get(record.host) ?? []).filter(({ endpoint }) =>
        isOwnedBy(record, endpoint),
      ),
    }))
}
