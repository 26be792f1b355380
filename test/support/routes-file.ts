/** Reads the file that `routesText` writes. */
import { parseBackendName, parseRouterName } from '../../src/core/proxy/names.ts'

interface Http {
  readonly routers?: Record<string, object>
  readonly services?: Record<string, { loadBalancer?: { servers: { url: string }[] } }>
}

/** Each has the form `ADDRESS:PORT`. Undefined if the file has no route for the host name. */
export function serversIn(text: string | undefined, host: string): string[] | undefined {
  const { routers = {}, services = {} } = (JSON.parse(text ?? '{}') as { http?: Http }).http ?? {}
  if (!Object.keys(routers).some((name) => parseRouterName(name)?.host === host)) return undefined
  return Object.entries(services)
    .filter(([name]) => parseBackendName(name)?.host === host)
    .flatMap(([, { loadBalancer }]) => loadBalancer?.servers ?? [])
    .map(({ url }) => url.replace(/^\w+:\/\//, ''))
    .toSorted()
}
