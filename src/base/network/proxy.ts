/** The names and settings of the managed proxy, which serves the host names of services. */
import { serviceOf } from '../units/services.ts'

/** The project of the proxy. Only the leader deploys it. */
export const proxyProject = 'jangada'
/** The names of all proxy units begin with this. */
export const proxyPrefix = `${proxyProject}-proxy`
/**
 * Only the proxy joins this network. Its other endpoints are the containers with host names. They are only
 * destinations, so they reach neither the proxy nor each other through it.
 */
export const proxyNetwork = proxyPrefix
export const proxyService = `${proxyPrefix}@.service`

/**
 * A machine gets the keys of all certificates while such a unit is placed on it, so users must not choose these names.
 */
export const isProxyUnit = (unit: string): boolean => serviceOf(unit) === proxyService

/** Every node answers the CA's HTTP-01 challenges below this path, on its plain HTTP port. */
export const acmeChallengePath = '/.well-known/acme-challenge/'

export interface ProxySettings {
  readonly image: string
  readonly ports: { readonly http: number; readonly https: number }
  readonly replicas: number
  /** `LABEL=VALUE`. Undefined allows all machines. */
  readonly machines: string | undefined
  /** The addresses of the load balancers whose `X-Forwarded-For` the proxy believes. */
  readonly trustedRanges: readonly string[]
}

export const urlOfHost = (host: string, { https }: ProxySettings['ports']): string =>
  `https://${host}${https === 443 ? '' : `:${https}`}`

/** A request for logs names an access log by its URL, which cannot be the name of a unit. Undefined for other words. */
export const hostOfUrl = (word: string): string | undefined =>
  /^https?:\/\/([\w*.-]+)(?::\d+)?\/?$/.exec(word)?.[1]?.toLowerCase()

/** A host name belongs to a project, whose services may share it, or to a service outside all projects. */
export interface HostOwner {
  readonly service: string
  readonly project?: string
}

export const isOwnedBy = (claim: HostOwner, { service, project }: HostOwner): boolean =>
  claim.project === project && (project !== undefined || claim.service === service)

/** `shop.example.com`, or `shop.example.com/api`. */
export const routeText = ({
  host,
  path,
}: {
  readonly host: string
  readonly path: string
}): string => (path === '/' ? host : host + path)

/** For the routes of one unit or one host name, as JSON. Every proxy's machine has a copy. */
export const routesCharactersMax = 32_768

/** The wildcard that covers the name. As in certificates, it stands for one label. */
export const wildcardOver = (host: string): string => host.replace(/^[^.]*/, '*')

export const isUnderPath = (path: string, prefix: string): boolean =>
  prefix === '/' || `${path}/`.startsWith(`${prefix}/`)

/** Unlike `URL`, this repairs nothing. All parts are empty unless the text begins with `https://`. */
export function splitUrl(url: string): { host: string; path: string; query: string } {
  const [, host = '', path = '', query = ''] = /^https:\/\/([^/?]*)([^?]*)(.*)$/s.exec(url) ?? []
  return { host, path, query }
}
