/** Host names and certificates in simulated clusters. */
import { acmeChallengePath } from '../../../src/base/network/proxy.ts'
import { callApi } from '../../support/call-api.ts'
import type { SimulatedCluster } from '../cluster.ts'
import type { SimulatedMachine } from '../machine.ts'
import { submitUnit, unitFile } from './unit-helpers.ts'

export const claimHost = (cluster: SimulatedCluster, host: string): Promise<unknown> =>
  submitUnit(cluster, 'site.service', unitFile(`OverlayNetwork=site\nServiceHost=${host}:80`))

/** Lets the CA fetch its challenges from this machine, as through its proxy. */
export function pointHostsAt(cluster: SimulatedCluster, machine: SimulatedMachine): void {
  cluster.ca.fetchChallenge = async (_host, token) => {
    const api = machine.process?.server?.api
    const request = {
      method: 'GET',
      url: acmeChallengePath + token,
      client: { listener: 'plain' },
    } as const
    const response = api && (await callApi(api, request))
    return response?.status === 200 ? String(response.value) : undefined
  }
}

interface KeyFiles {
  readonly certFile: string
  readonly keyFile: string
}

interface Routes {
  readonly http: { readonly routers: Readonly<Record<string, object>> }
  readonly tls?: {
    readonly certificates?: readonly KeyFiles[]
    readonly stores?: { readonly default: { readonly defaultCertificate: KeyFiles } }
  }
}

/** Traefik's configuration on each machine that has one. */
export const routesOfProxies = ({ machines }: Pick<SimulatedCluster, 'machines'>): Routes[] =>
  machines.flatMap(({ proxyFiles }) => {
    const text = proxyFiles.contentAt('/run/secrets-of/jangada-proxy@.service/routes.yaml')
    return text === undefined ? [] : [JSON.parse(text) as Routes]
  })
