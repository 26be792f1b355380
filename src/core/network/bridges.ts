/**
 * Chooses the address of a container. A machine's subnet is divided into bridges of five containers each. The first
 * block of the subnet has no bridge: it belongs to the machine itself.
 *
 * **Containers share a bridge only if they have the same networks.** So all traffic that the boundaries of networks
 * could forbid is routed, and passes the firewall. A container that forges packets can pose only as a neighbour with
 * the same rights. A container that sets its host name is alone on its bridge, because Docker answers queries for that
 * name on the whole bridge. A default host name (`core/units/default-hostname.ts`) does not count: the unit has that
 * name on all its networks anyway.
 */
import { fnv1a } from '../../base/encoding/fnv.ts'
import { formatIpv4, ipv4, parseIpv4 } from '../../base/network/ipv4.ts'
import {
  type Attachment,
  bridgeSize,
  overlayLinkPrefix,
  overlayMtu,
} from '../../base/network/overlay.ts'
import type { NetworkSpec } from '../../base/units/container-spec.ts'
import { serviceOf } from '../../base/units/services.ts'
import { addressAt, subnetSize } from './subnets.ts'

const bridgesMax = subnetSize / bridgeSize - 1
/** The offsets of the containers on a bridge: not those of the network, the gateway and the broadcast address. */
const containerOffsets = Array.from({ length: bridgeSize - 3 }, (_, at) => at + 2)
/** The name prefix of the engine networks that belong to the overlay. */
const networkPrefix = 'jangada-overlay-'

/**
 * For this time after a container has ended, only its own service can get its address. So a proxy with an old list, or
 * a client with a cached name, never reaches another service.
 */
export const quarantineMs = 120_000

/** The last container that had an address. */
export interface AddressUse extends Attachment {
  readonly unit: string
  /** The Compose project of the container. */
  readonly project: string | undefined
  /** False until the engine has listed the container. */
  readonly hasRun: boolean
  /** When the container ended, on the monotonic clock. Undefined while it starts or runs. */
  readonly releasedMs: number | undefined
}

export type AddressRequest = Omit<AddressUse, 'address' | 'project' | 'hasRun' | 'releasedMs'>

const groupOf = ({ networks, isInternal, setsHostname, unit }: AddressRequest): string =>
  `${networks.toSorted().join()} ${isInternal} ${setsHostname ? unit : ''}`

/** Whether the address is in use, or in quarantine. */
export const isHeld = ({ releasedMs = Infinity }: AddressUse, nowMs: number): boolean =>
  nowMs - releasedMs < quarantineMs

/**
 * `uses` is keyed by address. Undefined when no address is free.
 *
 * A unit gets the address of its previous container if it can. The other machines then reach a restarted container
 * without learning anything new, and so without a quorum. The search for a bridge begins at a hash of the networks. So
 * an address rarely passes to other networks, even after a reboot.
 */
export function chooseAddress(
  subnet: string,
  request: AddressRequest,
  uses: ReadonlyMap<string, AddressUse>,
  nowMs: number,
): string | undefined {
  const group = groupOf(request)
  const service = serviceOf(request.unit)
  const isForeign = (use?: AddressUse): boolean =>
    use !== undefined && use.releasedMs === undefined && groupOf(use) !== group
  const isFree = (use?: AddressUse): boolean =>
    use === undefined ||
    !isHeld(use, nowMs) ||
    (use.releasedMs !== undefined && serviceOf(use.unit) === service && groupOf(use) === group)
  const first = fnv1a(group)
  const start = parseIpv4(addressAt(subnet, 0)) ?? 0
  const free = Array.from({ length: bridgesMax }, (_, index) => {
    const bridge = start + (1 + ((first + index) % bridgesMax)) * bridgeSize
    const addresses = containerOffsets.map((offset) => formatIpv4(ipv4(bridge + offset)))
    if (addresses.some((each) => isForeign(uses.get(each)))) return []
    return addresses.filter((each) => isFree(uses.get(each)))
  })
  // An address with which the start has failed is not preferred, because the engine may have failed to free it.
  const isOwn = (use?: AddressUse): boolean =>
    use?.unit === request.unit && use.hasRun && groupOf(use) === group
  const releasedMs = (address: string): number => uses.get(address)?.releasedMs ?? -1
  const byAge = (a: string, b: string): number => releasedMs(a) - releasedMs(b)
  const own = free.flat().filter((each) => isOwn(uses.get(each)))
  return own.toSorted(byAge).at(-1) ?? free.find(({ length }) => length > 0)?.toSorted(byAge)[0]
}

/**
 * Puts all addresses of a bridge in quarantine. A restarted node does this with the bridges that it finds, because it
 * may not know which containers had them.
 */
export const unknownUsesOf = (bridge: string, releasedMs: number): readonly AddressUse[] =>
  containerOffsets.map((offset) => ({
    address: formatIpv4(ipv4((parseIpv4(bridge) ?? 0) + offset)),
    unit: '',
    project: undefined,
    networks: [],
    isInternal: false,
    setsHostname: false,
    hasRun: false,
    releasedMs,
  }))

/** The first address of the bridge that has this container address. */
export function bridgeAddressOf(address: string): string {
  const parsed = parseIpv4(address) ?? 0
  return formatIpv4(ipv4(parsed - (parsed % bridgeSize)))
}

const deviceAt = (address: string): string =>
  `${overlayLinkPrefix}${(parseIpv4(address) ?? 0).toString(16).padStart(8, '0')}`

/**
 * The first address and the device of one of the engine's networks. Undefined if it is not a network of the overlay.
 */
export function bridgeOfNetwork(
  name: string,
): { readonly address: string; readonly device: string } | undefined {
  const address = name.slice(networkPrefix.length)
  const isOurs = name.startsWith(networkPrefix) && parseIpv4(address) !== undefined
  return isOurs ? { address, device: deviceAt(address) } : undefined
}

/** The engine network of the container with this address. */
export function engineNetworkOf(containerAddress: string): NetworkSpec {
  const address = bridgeAddressOf(containerAddress)
  return {
    Name: `${networkPrefix}${address}`,
    Driver: 'bridge',
    // Always false: with `Internal`, the engine would also cut the bridge off from the rest of the overlay.
    Internal: false,
    EnableIPv6: false,
    Options: {
      'com.docker.network.bridge.name': deviceAt(address),
      'com.docker.network.driver.mtu': String(overlayMtu),
      // Otherwise Docker would also masquerade packets to other machines of the overlay.
      'com.docker.network.bridge.enable_ip_masquerade': 'false',
    },
    Labels: {},
    IPAM: { Config: [{ Subnet: `${address}/${32 - Math.log2(bridgeSize)}` }] },
  }
}
