/**
 * The keys of `[X-Fleet]` that connect a unit to the overlay (the network between containers on different machines):
 * `OverlayNetwork=`, `ServicePort=` and others.
 */
import {
  isReservedPort,
  type OverlayNetwork,
  type OverlaySettings,
  portKey,
  type ServicePort,
} from '../../../base/network/overlay.ts'
import type { Needs } from '../../../base/units/resources.ts'
import type { Diagnostics, Report } from '../syntax/diagnostics.ts'
import { splitOnce, parsePublish } from '../docker-values.ts'
import { readSwitch } from './group.ts'
import { isNetworkName } from '../docker/network-create.ts'
import { valuesOf } from './placement.ts'
import { valuesOfKey } from './service.ts'
import type { LocatedOption, ParsedUnitName } from '../types.ts'

export const overlayKeys: readonly string[] = [
  'OverlayNetwork',
  'ServicePort',
  'ForwardPorts',
  'ClusterSocket',
  'OverlayInternal',
]

/** Limited because every machine keeps a copy of the names and ports of every container. */
const namesMax = 256
export const servicePortsMax = 256

/** Undefined for a unit that is not in the overlay. */
export function readOverlay(
  options: readonly LocatedOption[],
  name: ParsedUnitName,
  report: Report,
): OverlaySettings | undefined {
  const read = <T>(key: string, parse: (value: string) => readonly T[] | string): readonly T[] =>
    valuesOfKey(options, 'X-Fleet', key).flatMap((option) =>
      (valuesOf(option, name, report) ?? []).flatMap((value) => {
        // A template's specifiers are not expanded yet, so `1` stands in for them. Each instance is checked again.
        const parsed = parse(name.kind === 'template' ? value.replaceAll(/%\w/g, '1') : value)
        if (typeof parsed !== 'string') return parsed
        report(option.line, `${key}=${value}: ${parsed}`)
        return []
      }),
    )
  const networks = read('OverlayNetwork', parseNetwork)
  const ports = read('ServicePort', parseServicePort)
  const [networkLine, portLine] = overlayKeys.map(
    (key) => valuesOfKey(options, 'X-Fleet', key)[0]?.line,
  )
  if (networks.flatMap((each) => [each.name, ...each.aliases]).length > namesMax)
    report(networkLine ?? 0, `OverlayNetwork=: a unit can have at most ${namesMax} names`)
  if (portLine !== undefined && networkLine === undefined)
    report(portLine, 'ServicePort= needs OverlayNetwork=')
  if (ports.length > servicePortsMax)
    report(portLine ?? 0, `ServicePort=: a unit can have at most ${servicePortsMax} ports`)
  else if (new Set(ports.map(portKey)).size < ports.length)
    report(portLine ?? 0, 'ServicePort=: each port can be published only once')
  const isInternal = readSwitch(options, 'OverlayInternal', report)
  if (isInternal && networkLine === undefined)
    report(
      valuesOfKey(options, 'X-Fleet', 'OverlayInternal')[0]?.line ?? 0,
      'OverlayInternal= needs OverlayNetwork=',
    )
  return networks.length === 0 ? undefined : { networks, ports, ...(isInternal && { isInternal }) }
}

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
      `ClusterSocket=${option.value}: expected a path such as /var/run/docker.sock`,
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
    .filter(({ ip }) => ip === '' || ip === '0.0.0.0')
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
  report(line, `ForwardPorts=: a unit can forward at most ${servicePortsMax} ports`)
  return []
}

/** Reads `NETWORK[:ALIAS,…]`. */
function parseNetwork(value: string): readonly OverlayNetwork[] | string {
  const [name, list] = splitOnce(value, ':')
  const aliases = list?.toLowerCase().split(',') ?? []
  const isValid = isNetworkName(name) && aliases.every((alias) => /^\w[\w.-]{0,252}$/.test(alias))
  return isValid
    ? [{ name, aliases }]
    : 'expected NETWORK[:NAME,…], with letters, digits, "_", "." and "-"'
}

/** Reads the value of `--publish`. If the value cannot be a service port, returns the reason. */
export function parseServicePort(value: string): readonly ServicePort[] | string {
  const { container, host, hostIp = '' } = parsePublish(value) ?? {}
  const protocol = container?.protocol
  if (container === undefined || typeof host !== 'number' || host === 0)
    return 'expected [127.0.0.1:]PORT:CONTAINER_PORT[/udp], or two ranges of equal length'
  if (protocol !== 'tcp' && protocol !== 'udp') return 'the protocols are tcp and udp'
  if (!['', '0.0.0.0', '127.0.0.1'].includes(hostIp))
    return 'the port is open on every machine, so the only address that it can name is 127.0.0.1'
  const [from, to] = container.range
  if (from === 0) return 'the port of the container cannot be 0'
  if (to - from >= servicePortsMax) return `a unit can have at most ${servicePortsMax} ports`
  const ports = Array.from({ length: to - from + 1 }, (_, at): ServicePort => {
    const port = { protocol, port: host + at, target: from + at } as const
    return hostIp === '127.0.0.1' ? { ...port, isLoopback: true } : port
  })
  return ports.some(({ port }) => isReservedPort(port))
    ? "7380 to 7389 are Jangada's own ports"
    : ports
}
