/**
 * The unit file of the managed proxy, which is Traefik, and the file with its routes.
 * `docs/decisions/network.md` has the reasons for the options.
 */
import { fnv1a } from '../../base/encoding/fnv.ts'
import { acmeChallengePath, proxyNetwork, type ProxySettings } from '../../base/network/proxy.ts'
import { latencyBoundsMs } from '../../base/network/requests.ts'
import { eachMachine } from '../../base/units/placement-rules.ts'
import type { HostRecord } from '../records/schemas/certificate.ts'
import type { EndpointRecord } from '../records/schemas/overlay.ts'
import { accessLogFileBytesMax, accessLogOptions } from './access-log.ts'
import { routesOf } from './routes.ts'
import { type AccessInput, dialTimeout, traefikRoutesOf } from './traefik-routes.ts'

/** Where the proxy finds its routes. Traefik reads JSON as YAML, and ignores the other files of the directory. */
export const routesFile = { directory: '/etc/jangada', name: 'routes.yaml' } as const
/** The user and group `nobody`. */
export const proxyUser = 65_534
/** The private entry point, which only the container itself reaches. */
export const healthAddress = '127.0.0.1:8082'
/** How long a stopping proxy waits for open requests. */
const graceSeconds = 30

/** Both versions have the form `MAJOR.MINOR.PATCH`. */
function isOlder(version: string, other: string): boolean {
  const otherNumbers = other.split('.').map(Number)
  for (const [at, number] of version.split('.').map(Number).entries()) {
    const otherNumber = otherNumbers[at] ?? 0
    if (number !== otherNumber) return number < otherNumber
  }
  return false
}

/** Traefik does not start with an unknown option, so only an image whose tag shows its version gets a newer one. */
function isAtLeast(image: string, wanted: string): boolean {
  const version = /:v?(\d+\.\d+\.\d+)(?:@|$)/.exec(image)?.[1]
  return version !== undefined && !isOlder(version, wanted)
}

/** PHP and others read `X.Forwarded.For` as `X-Forwarded-For`. Traefik can drop such headers from 3.7.12 on. */
function aliasHeaderOptions(image: string): readonly string[] {
  if (!isAtLeast(image, '3.7.12')) return []
  return ['http', 'https', 'health'].map(
    (name) => `--entrypoints.${name}.http.aliasheadersstrategy=delete`,
  )
}

export function proxyUnitFile({ image, ports, machines, trustedRanges }: ProxySettings): string {
  const words = [
    `--user ${proxyUser}:${proxyUser} --read-only --cap-drop ALL --security-opt no-new-privileges`,
    `--health-cmd "wget -qO- http://${healthAddress}/ping" --health-interval 3s`,
    `--ulimit fsize=${accessLogFileBytesMax}`,
    image,
    '--entrypoints.http.address=:8080',
    `--entrypoints.http.http.redirections.entrypoint.to=:${ports.https}`,
    // By default, the redirect also takes the ACME challenges.
    '--entrypoints.http.http.redirections.entrypoint.priority=1',
    '--entrypoints.https.address=:8443',
    // Traefik would turn `//` into `/`, and `;` in a query into `&`. `ambiguousPathRules` protects the routes instead.
    '--entrypoints.https.http.sanitizepath=false --entrypoints.https.http.encodequerysemicolons=true',
    ...(trustedRanges.length > 0
      ? [`--entrypoints.https.forwardedheaders.trustedips=${trustedRanges.join()}`]
      : []),
    // The default of 60 s applies to the whole body of a request.
    '--entrypoints.https.transport.respondingtimeouts.readtimeout=24h',
    `--entrypoints.https.transport.lifecycle.gracetimeout=${graceSeconds}s`,
    `--entrypoints.health.address=${healthAddress} --ping.manualrouting`,
    '--metrics.prometheus.manualrouting --metrics.prometheus.addentrypointslabels=false',
    '--metrics.prometheus.addrouterslabels=true --metrics.prometheus.addserviceslabels=true',
    `--metrics.prometheus.buckets=${latencyBoundsMs.map((ms) => ms / 1000).join()}`,
    ...aliasHeaderOptions(image),
    `--providers.file.filename=${routesFile.directory}/${routesFile.name}`,
    // A stopping container waits until the proxy has dropped it, so the default of 2 s would delay each stop.
    '--providers.providersthrottleduration=100ms',
    `--serverstransport.forwardingtimeouts.dialtimeout=${dialTimeout}`,
    '--global.checknewversion=false --log.level=INFO --log.nocolor',
    ...accessLogOptions,
    // Readers never get a query string, even if the file has it.
    ...(isAtLeast(image, '3.7.2') ? ['--accesslog.fields.queryparameters.defaultmode=drop'] : []),
  ]
  return `[Unit]
Description=The proxy that serves the host names of the cluster
StartLimitIntervalSec=0

[Service]
Restart=always
TimeoutStopSec=${graceSeconds + 5}
ExecStart=/usr/bin/docker run ${words.join(' \\\n  ')}

[X-Fleet]
OrderScope=cluster
OverlayNetwork=${proxyNetwork}
ServicePort=${ports.http}:8080
ServicePort=${ports.https}:8443
RestartUnhealthy=true
UpdateOrder=start-first
Spread=${eachMachine}
MinAvailable=1
Priority=100
${machines === undefined ? '' : `MachineMetadata=${machines}\n`}`
}

interface Certificate {
  readonly certificatePem: string
  readonly keyPem: string
}

export interface RoutesInput extends AccessInput {
  readonly hosts: readonly HostRecord[]
  /** The containers on `proxyNetwork`, as this machine sees them. */
  readonly endpoints: readonly EndpointRecord[]
  /** Those that `chooseCertificates` serves. */
  readonly certificates: readonly Certificate[]
  /** For the other names. Without it, Traefik generates an RSA key at each reload, before it applies the routes. */
  readonly defaultCertificate: Certificate | undefined
  /** The address and plain HTTP port of the node that answers ACME challenges. */
  readonly node: string
}

/** The content of `routesFile`. */
export function routesText(input: RoutesInput): string {
  const routers: Record<string, object> = {
    // So the proxy is healthy only when it has read this file.
    own_ping: {
      entryPoints: ['health'],
      rule: 'Path(`/ping`)',
      service: 'ping@internal',
      middlewares: ['own_etag'],
    },
    own_metrics: {
      entryPoints: ['health'],
      rule: 'Path(`/metrics`)',
      service: 'prometheus@internal',
    },
    // The node's port has other pages, which must not become public.
    own_acme: {
      entryPoints: ['http'],
      rule: `PathRegexp(\`^${acmeChallengePath.replace('.', '[.]')}[\\w-]+$\`)`,
      service: 'own_acme',
    },
  }
  const http = traefikRoutesOf(routesOf(input.hosts, input.endpoints), input)
  Object.assign(http.routers, routers)
  http.middlewares['own_etag'] = {
    headers: { customResponseHeaders: { ETag: targetsOf(input).etag } },
  }
  const servers = [{ url: `http://${input.node}` }]
  http.services['own_acme'] = { loadBalancer: { passHostHeader: false, servers } }
  return JSON.stringify({ http, tls: tlsOf(input) }, undefined, 1)
}

/** The containers to which these routes may lead. A proxy that serves the routes answers `/ping` with `etag`. */
export function targetsOf({ endpoints }: Pick<RoutesInput, 'endpoints'>) {
  const targets = endpoints.filter(({ isReady, hosts }) => isReady && hosts !== undefined)
  const addresses = targets.map(({ address }) => address).toSorted()
  return { addresses, etag: `"${fnv1a(addresses.join())}"` }
}

/** Traefik refuses an empty section. */
function tlsOf({ certificates, defaultCertificate }: RoutesInput): object | undefined {
  if (certificates.length === 0 && defaultCertificate === undefined) return undefined
  return {
    certificates: certificates.length > 0 ? certificates.map(inline) : undefined,
    stores: defaultCertificate && { default: { defaultCertificate: inline(defaultCertificate) } },
  }
}

/** Traefik does not watch the files that a configuration names (traefik/traefik#5495). */
const inline = ({ certificatePem, keyPem }: Certificate) => ({
  certFile: certificatePem,
  keyFile: keyPem,
})
