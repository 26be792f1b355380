/** The processor time that a change of the routes costs the real Traefik. It needs `micromamba`, but no rack. */
import { globSync, readFileSync } from 'node:fs'
import type { RoutesInput } from '../../src/core/proxy/traefik.ts'
import type { EndpointRecord } from '../../src/core/records/schemas/overlay.ts'
import { selfSignedCertificate, startTraefik } from '../support/traefik.ts'
import { webCertificate } from '../support/web-certificate.ts'
import { type Figure, singleFigure } from './figures.ts'

interface Options {
  readonly changes: number
  /** Each has a container and a certificate. */
  readonly hostNames: number
}

/** Long enough that the first request mostly finds the new routes. The figures include these requests. */
const askEveryMs = 500

/** Of all threads. `/proc/PID/stat` counts only in steps of 10 ms. */
const processorMs = (pid: number | undefined): number =>
  globSync(`/proc/${pid}/task/*/schedstat`)
    .map((file) => Number.parseInt(readFileSync(file, 'utf8'), 10) / 1e6)
    .reduce((sum, each) => sum + each, 0)

async function measure(input: Omit<RoutesInput, 'node' | 'endpoints'>, changes: number) {
  const endpointsAt = (change: number) =>
    input.hosts.map(({ host, service }) => {
      const address = `127.0.0.${1 + (change % 250)}`
      return { address, service, isReady: true, hosts: [{ host, port: 80 }] } as EndpointRecord
    })
  const traefik = await startTraefik()
  try {
    await traefik.load({ ...input, endpoints: endpointsAt(0) }, askEveryMs)
    const beforeMs = processorMs(traefik.pid)
    for (let change = 1; change <= changes; change += 1)
      await traefik.load({ ...input, endpoints: endpointsAt(change) }, askEveryMs)
    return (processorMs(traefik.pid) - beforeMs) / changes
  } finally {
    await traefik.stop()
  }
}

export async function benchProxyReload({ changes, hostNames }: Options): Promise<Figure[]> {
  const names = Array.from({ length: hostNames }, (_, at) => `site-${at}.test`)
  const hosts = names.map((host) => ({ v: 1, host, service: 'web.service' }) as const)
  const certificates = await Promise.all(names.map((name) => webCertificate([name])))
  const defaultCertificate = await selfSignedCertificate()
  const withMs = await measure({ hosts, certificates, defaultCertificate }, changes)
  const withoutMs = await measure({ hosts, certificates, defaultCertificate: undefined }, changes)
  return [
    singleFigure('processor time of a change of routes', 'ms', withMs),
    singleFigure('the same without a default certificate', 'ms', withoutMs),
    singleFigure('with a default certificate, to without one', 'x', withMs / withoutMs, 0.1),
  ]
}
