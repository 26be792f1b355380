/** The keys of `[X-Fleet]` that connect a unit to the overlay: `OverlayNetwork=`, `ServicePort=` and others. */
import {
  formatIpv4,
  formatSubnet,
  networkAddress,
  parseIpv4,
  unspecified,
} from '../../../base/network/ipv4.ts'
import {
  isReservedPort,
  type OverlayNetwork,
  type OverlaySettings,
  portKey,
  type ServicePort,
} from '../../../base/network/overlay.ts'
import { isProxyUnit, proxyNetwork } from '../../../base/network/proxy.ts'
import { isOnAllAddresses, type Needs } from '../../../base/units/resources.ts'
import type { Diagnostics, Report } from '../syntax/diagnostics.ts'
import { splitOnce, parsePublish } from '../docker-values.ts'
import { readSwitch } from './group.ts'
import { isNetworkName } from '../docker/network-create.ts'
import { valuesOf } from './placement.ts'
import { valuesOfKey } from './service.ts'
import type { LocatedOption, ParsedUnitName } from '../types.ts'
import { keyFault, valueFault } from '../syntax/faults.ts'
import { findRoutesProblem, parseServiceHost } from './service-host.ts'

export const overlayKeys: readonly string[] = [
  'OverlayNetwork',
  'ServicePort',
  'ForwardPorts',
  'ClusterSocket',
  'OverlayInternal',
  'EndpointMode',
  'ServiceHost',
]

/** Limited because machines keep a copy of the names and ports of other machines' containers. */
const namesMax = 256
export const servicePortsMax = 256
/** Each instance has records of its own for these networks, even if it does not run. */
const instanceNetworksMax = 4

/** Undefined for a unit that is not in the overlay. */
export function readOverlay(
  options: readonly LocatedOption[],
  name: ParsedUnitName,
  report: Report,
): OverlaySettings | undefined {
  type Parse<T> = (value: string, written: string) => readonly T[] | string
  const read = <T>(key: string, parse: Parse<T>): readonly T[] =>
    valuesOfKey(options, 'X-Fleet', key).flatMap((option) =>
      (valuesOf(option, name, report) ?? []).flatMap((value) => {
        // A template's specifiers are not expanded yet, so `1` stands in for them. Each instance is checked again.
        const expanded = name.kind === 'template' ? value.replaceAll(/%\w/g, '1') : value
        const parsed = parse(expanded, option.value)
        if (typeof parsed !== 'string') return parsed
        report(option.line, valueFault(key, `${value}: ${parsed}`))
        return []
      }),
    )
  const networks = mergeNetworks(read('OverlayNetwork', parseNetwork))
  const ports = read('ServicePort', parseServicePort)
  const lineOf = (key: string) => valuesOfKey(options, 'X-Fleet', key)[0]?.line
  const [networkLine, portLine = 0] = overlayKeys.map(lineOf)
  if (networks.flatMap((each) => [each.name, ...each.aliases]).length > namesMax)
    report(
      networkLine ?? 0,
      keyFault('OverlayNetwork', `a unit can have at most ${namesMax} names`),
    )
  const written = valuesOfKey(options, 'X-Fleet', 'OverlayNetwork').flatMap(({ value }) =>
    value.split('"').filter((each) => /^[^:]*%/.test(each)),
  )
  if (written.length > instanceNetworksMax)
    report(networkLine ?? 0, `at most ${instanceNetworksMax} networks can have a specifier`)
  if (ports.length > servicePortsMax)
    report(portLine, keyFault('ServicePort', `a unit can have at most ${servicePortsMax} ports`))
  else if (new Set(ports.map((each) => `${portKey(each)} ${each.hostAddress}`)).size < ports.length)
    report(portLine, keyFault('ServicePort', 'each port can be published only once on an address'))
  if (networks.some((each) => each.name === proxyNetwork) && !isProxyUnit(name.name))
    report(networkLine ?? 0, `the network ${proxyNetwork} is reserved for the cluster's proxy`)
  const hosts = read('ServiceHost', (value) => parseServiceHost(value.split(',')))
  const routesProblem = findRoutesProblem(name.name, hosts)
  if (routesProblem !== undefined) report(lineOf('ServiceHost') ?? 0, routesProblem)
  const isInternal = readSwitch(options, 'OverlayInternal', report)
  const hasVirtualAddress = read('EndpointMode', parseEndpointMode).at(-1) === 'vip'
  const uses = {
    ServicePort: portLine > 0,
    ServiceHost: hosts.length > 0,
    OverlayInternal: isInternal,
    EndpointMode: hasVirtualAddress,
  }
  for (const [key, isUsed] of Object.entries(uses))
    if (isUsed && networkLine === undefined)
      report(lineOf(key) ?? 0, `${key}= needs OverlayNetwork=`)
  if (networks.length === 0) return undefined
  return {
    networks,
    ports,
    ...(hosts.length > 0 && { hosts }),
    ...(isInternal && { isInternal }),
    ...(hasVirtualAddress && { hasVirtualAddress }),
  }
}

const parseEndpointMode = (value: string): readonly string[] | string =>
  value === 'vip' || value === 'dnsrr' ? [value] : 'expected vip or dnsrr'

/** `ClusterSocket=PATH`. Undefined for a unit without the key. */
export function readClusterSocket(
  options: readonly LocatedOption[],
  report: Report,
): string | undefined {
  const option = valuesOfKey(options, 'X-Fleet', 'ClusterSocket').at(-1)
  if (option === undefined) return undefined
  if (!isSocketPath(option.value))
    report(
      option.line,
      valueFault('ClusterSocket', `${option.value}: expected a path such as /var/run/docker.sock`),
    )
  if (valuesOfKey(options, 'X-Fleet', 'OverlayNetwork').length === 0)
    report(option.line, 'ClusterSocket= needs OverlayNetwork=')
  return option.value
}

/** The kernel limits the path of a socket to 107 bytes. */
const isSocketPath = (path: string): boolean =>
  /^(?:\/\w[\w.-]*)+$/.test(path) && path.length <= 107

/**
 * `ForwardPorts=true`: other machines forward the unit's published ports to its machine. This applies only to ports
 * that are published on all addresses.
 */
export function readForwardedPorts(
  options: readonly LocatedOption[],
  { ports }: Needs,
  { error: report, warn }: Pick<Diagnostics, 'error' | 'warn'>,
): readonly ServicePort[] {
  if (!readSwitch(options, 'ForwardPorts', report)) return []
  const forwarded = ports
    .filter(isOnAllAddresses)
    .map(({ port }) => splitOnce(port, '/'))
    .flatMap(([number, protocol]): ServicePort | [] => {
      const port = Number(number)
      const isPossible = (protocol === 'tcp' || protocol === 'udp') && !isReservedPort(port)
      return isPossible ? { protocol, port, target: port } : []
    })
  const line = valuesOfKey(options, 'X-Fleet', 'ForwardPorts').at(-1)?.line ?? 0
  if (forwarded.length === 0)
    warn(line, 'ForwardPorts= has no effect: the unit publishes no fixed port on all addresses')
  if (forwarded.length <= servicePortsMax) return forwarded
  report(line, keyFault('ForwardPorts', `a unit can forward at most ${servicePortsMax} ports`))
  return []
}

/** Reads `NETWORK[:ALIAS,…]`. `written` is the line before its specifiers were expanded. */
function parseNetwork(value: string, written: string): readonly OverlayNetwork[] | string {
  const [name, list] = splitOnce(value, ':')
  const aliases = list?.toLowerCase().split(',') ?? []
  if (!isNetworkName(name) || !aliases.every(isAlias))
    return 'expected NETWORK[:NAME,…], with letters, digits, "_", "." and "-"'
  const words = new Set(written.toLowerCase().split(/[\s:,"']/))
  return [{ name, aliases, serviceAliases: aliases.filter((each) => words.has(each)) }]
}

const mergeNetworks = (all: readonly OverlayNetwork[]): readonly OverlayNetwork[] =>
  [...Map.groupBy(all, ({ name }) => name)].map(([name, lines]) => ({
    name,
    aliases: lines.flatMap(({ aliases }) => aliases),
    serviceAliases: lines.flatMap(({ serviceAliases }) => serviceAliases),
  }))

/** Whether the name server can have this name. */
export const isAlias = (name: string): boolean => /^\w[\w.-]{0,252}$/.test(name)

/**
 * Reads the value of `--publish`, whose address may also be a subnet. If the value cannot be a service port, returns the
 * reason.
 */
export function parseServicePort(value: string): readonly ServicePort[] | string {
  const [prefix = ''] = /(?<=^[\d.]+)\/\d+(?=:)/.exec(value) ?? []
  const { container, host, hostIp = '' } = parsePublish(value.replace(prefix, '')) ?? {}
  const protocol = container?.protocol
  if (container === undefined || typeof host !== 'number' || host === 0)
    return 'expected [ADDRESS:]PORT:CONTAINER_PORT[/udp], or two ranges of equal length'
  if (protocol !== 'tcp' && protocol !== 'udp') return 'the protocols are tcp and udp'
  const address = parseIpv4(hostIp || '0.0.0.0')
  const prefixLength = prefix === '' ? 32 : Number(prefix.slice(1))
  if (
    address === undefined ||
    prefixLength > 32 ||
    (prefixLength < 32 && networkAddress({ address, prefixLength }) !== address)
  )
    return 'expected an IPv4 address such as 10.0.0.5, or a subnet such as 10.0.0.0/24'
  if (hostIp.startsWith('127.') && hostIp + prefix !== '127.0.0.1')
    return 'the only loopback address that it can name is 127.0.0.1'
  const hostAddress =
    prefixLength === 32 ? formatIpv4(address) : formatSubnet({ address, prefixLength })
  const [from, to] = container.range
  if (from === 0) return 'the port of the container cannot be 0'
  if (to - from >= servicePortsMax) return `a unit can have at most ${servicePortsMax} ports`
  const ports = Array.from({ length: to - from + 1 }, (_, at): ServicePort => {
    const port = { protocol, port: host + at, target: from + at } as const
    return address === unspecified ? port : { ...port, hostAddress }
  })
  return ports.some(({ port }) => isReservedPort(port))
    ? "7380 to 7389 are Jangada's own ports"
    : ports
}
