/**
 * The values of `ServiceHost=`. They become part of one file with the routes of all projects, which Traefik reads as a
 * Go template, and of its rules. So each value has a strict syntax, without braces, quotes or backticks.
 */
import type { ServiceHost } from '../../../base/network/overlay.ts'
import { isUnderPath, routesCharactersMax, splitUrl } from '../../../base/network/proxy.ts'
import { isAddressRange } from '../../../base/network/address-range.ts'
import { parseInteger, splitOnce } from '../docker-values.ts'
import { isSecretName } from '../secret-uses.ts'

const routesMax = 100
/** Both are part of names in Traefik's file, and a key in YAML has at most 1,024 characters. */
const pathLengthMax = 100
const unitNameLengthMax = 200

type Options = Omit<ServiceHost, 'host' | 'port'>
/** Returns what it has expected, if the value is wrong. */
type ReadOption = (value: string, earlier: Options) => Options | string

function readSwitch(value: string, options: Options): Options | string {
  if (value === 'true') return options
  return value === 'false' ? {} : 'true or false'
}

const readers: Readonly<Record<string, ReadOption>> = {
  path: (value) => {
    if (value === '/') return {}
    if (value !== '' && isPath(value)) return { path: value.replace(/\/$/, '') }
    return `a prefix such as /api, with up to ${pathLengthMax} letters, digits and "/_.~-"`
  },
  'strip-path': (value) => readSwitch(value, { stripsPath: true }),
  redirect: (value) =>
    isUrl(value.replace(/(?<=^https:\/\/[^/]+):\d{1,5}(?=\/|$)/, ''))
      ? { redirect: value.replace(/\/$/, '') }
      : 'a URL such as https://example.com, without a query',
  login: (value) => (isSecretName(value) ? { login: value } : 'the name of a secret'),
  'forward-auth': (value) =>
    isUrl(value.replace(/\?[\w.~=&:/@-]{1,200}$/, ''))
      ? { forwardAuth: value }
      : 'a URL that this project serves, without a port, such as https://auth.example.com/verify',
  allow: (value, { allow = [] }) =>
    isAddressRange(value)
      ? { allow: [...allow, value] }
      : 'an address, or a range such as 10.0.0.0/8',
  protocol: (value) => {
    if (value === 'https' || value === 'grpc') return { protocol: value }
    return value === 'http' ? {} : 'http, https or grpc'
  },
  sticky: (value) => readSwitch(value, { isSticky: true }),
}

export const routeKeys: readonly string[] = Object.keys(readers)

const isPath = (text: string): boolean =>
  text.length <= pathLengthMax && /^(?:\/(?!\.+(?:\/|$))[\w.~-]+)*\/?$/.test(text)

function isUrl(text: string): boolean {
  const { host, path, query } = splitUrl(text)
  return findNameProblem(host) === undefined && isPath(path) && query === ''
}

function findNameProblem(name: string): string | undefined {
  const isLabel = (label: string): boolean => /^(?!-)[a-z\d-]{1,63}(?<!-)$/.test(label)
  if (name.includes('*')) return 'a wildcard has the form *.example.com'
  if (/(?:^|\.)\d+$/.test(name)) return 'expected a host name, not an address or a port'
  if (name.endsWith('.')) return 'leave out the dot at the end of the name'
  if (name.length <= 253 && name.split('.').every(isLabel)) return undefined
  return 'a host name has only letters, digits, "-" and ".". Write other letters as Punycode (xn--…)'
}

function parseOptions(fields: readonly string[]): Options | string {
  const options: Options = {}
  const seen = new Set<string>()
  for (const field of fields) {
    const [key, value = ''] = splitOnce(field, '=')
    const read = routeKeys.includes(key) ? readers[key]?.(value, options) : undefined
    if (read === undefined) return `a route has no key "${key}", only ${routeKeys.join(', ')}`
    if (typeof read === 'string') return `${key}: expected ${read}`
    if (seen.has(key) && key !== 'allow') return `a route can have ${key} only once`
    seen.add(key)
    Object.assign(options, read)
  }
  return options.stripsPath && options.path === undefined ? 'strip-path needs a path' : options
}

/** Reads the fields of `NAME[:PORT][,KEY=VALUE…]`. Otherwise returns the reason. */
export function parseServiceHost([address = '', ...fields]: readonly string[]):
  readonly ServiceHost[] | string {
  if (address.includes('/'))
    return 'expected NAME:PORT, without "https://" and without a path. A prefix goes into the key "path"'
  const [host, portText] = splitOnce(address.toLowerCase(), ':')
  const options = findNameProblem(host.replace(/^\*(?=\..+\.)/, 'x')) ?? parseOptions(fields)
  if (typeof options === 'string') return options
  if (options.redirect !== undefined) {
    if (portText !== undefined || options.protocol || options.isSticky)
      return 'a redirect reaches no container. Remove port, protocol and sticky'
    const target = splitUrl(options.redirect + (options.stripsPath ? '' : (options.path ?? '')))
    const isLoop = target.host === host && isUnderPath(target.path, options.path ?? '/')
    return isLoop ? 'the redirect leads to its own route' : [{ host, ...options }]
  }
  const port = parseInteger(portText?.match(/^\d+$/)?.[0] ?? '', 1, 65_535)
  if (port !== undefined) return [{ host, port, ...options }]
  return `add the port on which the container serves plain HTTP, as in ${host}:8000`
}

/** Checks all routes of one unit together. */
export function findRoutesProblem(
  unit: string,
  routes: readonly ServiceHost[],
): string | undefined {
  if (routes.length === 0) return undefined
  const distinct = new Set(routes.map(({ host, path = '' }) => host + path))
  if (routes.length > routesMax || distinct.size < routes.length)
    return `a unit can have ${routesMax} routes (a host name with a path), and each only once`
  if (JSON.stringify(routes).length > routesCharactersMax)
    return `the routes of a unit can have ${routesCharactersMax} characters together`
  if (encodeURIComponent(unit).length > unitNameLengthMax)
    return 'the name of the unit is too long for a route'
  return undefined
}
