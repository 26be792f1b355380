/** The records from which a proxy gets its routes, from values of `ServiceHost=`. */
import { claimOf, routesIn, withRoutes } from '../../src/core/proxy/host-records.ts'
import type { HostRecord } from '../../src/core/records/schemas/certificate.ts'
import type { EndpointRecord } from '../../src/core/records/schemas/overlay.ts'
import { parseServiceHost } from '../../src/core/units/sections/service-host.ts'

/** Lines of `htpasswd`. Both have the password `secret`. */
export const ana = 'ana:$2y$05$abcdefghijklmnopqrstuuOQiyCxlgf/oeuTqixKmWdcYUh4Hjl0a'
export const ben = 'ben:$apr1$abcdefgh$h9FWgUz3n9YxylKLlR5SQ/'

/** A ready container of the project `shop`, at the address `127.0.0.NUMBER`. */
export function containerWith(
  number: number,
  lines: readonly string[],
  more: Partial<EndpointRecord> = {},
): EndpointRecord {
  const hosts = lines.flatMap((line) => {
    const parsed = parseServiceHost(line.split(','))
    if (typeof parsed === 'string') throw new Error(`${line}: ${parsed}`)
    return parsed
  })
  const owner = { project: 'shop', service: 'shop-web@.service', revision: 'a' }
  return { ...owner, address: `127.0.0.${number}`, isReady: true, hosts, ...more } as EndpointRecord
}

export function hostRecordsOf(containers: readonly EndpointRecord[]): HostRecord[] {
  const claims = containers.flatMap((each) => each.hosts!.map((line) => claimOf(each, line)))
  return [...Map.groupBy(claims, ({ host }) => host).values()].map((same) =>
    withRoutes(same[0]!, same.flatMap(routesIn)),
  )
}
