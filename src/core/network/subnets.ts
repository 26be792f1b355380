/**
 * The addresses of the overlay. The leader gives each machine a subnet, and the machine's agent gives each container
 * an address from that subnet.
 *
 * | addresses of a subnet | use |
 * |---|---|
 * | 0 | the machine itself: its VXLAN and WireGuard devices, and its name server |
 * | 4 to 511 | private bridges of four addresses, each for one container |
 * | 512 to 1023 | the shared bridge |
 *
 * A container that sets its host name gets a private bridge, because Docker answers queries for that name on the whole
 * bridge. On the shared bridge, `hostname: db` in one project would hide the service `db` of every other project.
 * A container with `OverlayInternal=true` also gets a private bridge, because the firewall recognizes internal
 * containers by their bridge name.
 */
import { assert } from '../../base/assert.ts'
import type { NetworkSpec } from '../../base/units/container-spec.ts'
import {
  formatIpv4,
  formatSubnet,
  ipv4,
  isIn,
  networkAddress,
  parseIpv4,
  parseSubnet,
  type Subnet,
} from '../../base/network/ipv4.ts'
import { internalLinkPrefix, overlayLinkPrefix, overlayMtu } from '../../base/network/overlay.ts'
import type { MachineRecord } from '../records/schemas/machine.ts'

const prefixLength = 22
const subnetSize = 2 ** (32 - prefixLength)
const sharedOffset = subnetSize / 2
const privateSize = 4

/** The name prefix of the engine networks that belong to the overlay. */
const networkPrefix = 'jangada-overlay-'
const internalSuffix = '-internal'

type Machine = Pick<MachineRecord, 'id' | 'address' | 'status' | 'silent'>

export interface SubnetsInput {
  /** For example `10.192.0.0/10`. */
  readonly range: string
  readonly machines: readonly Machine[]
  /** The subnets so far, by machine. */
  readonly current: ReadonlyMap<string, string>
  /** The machines with containers in the overlay. They keep their subnets when the range changes. */
  readonly inUse: ReadonlySet<string>
}

/**
 * Returns the subnets by machine. A lost machine keeps its subnet, because its containers may still run. A machine gets
 * none when the range is full.
 */
export function assignSubnets(input: SubnetsInput): ReadonlyMap<string, string> {
  const range = subnetOf(input.range)
  const machines = input.machines.filter(({ status, silent }) => status !== 'left' || !silent)
  // An overlay subnet that contains the host address of a machine would make that machine unreachable for all others.
  const subnetsWithMachines = subnetsContaining(machines.map(({ address }) => address))
  const assigned = new Map<string, string>()
  for (const { id, status } of machines) {
    const subnet = input.current.get(id)
    if (subnet === undefined) continue
    const mayBeInUse = input.inUse.has(id) || status === 'lost'
    const isUsable = isIn(range, subnetOf(subnet).address) && !subnetsWithMachines.has(subnet)
    if (mayBeInUse || isUsable) assigned.set(id, subnet)
  }
  const taken = new Set([...assigned.values(), ...subnetsWithMachines])
  const free = subnetsIn(range).filter((subnet) => !taken.has(subnet))
  for (const { id } of machines.filter((each) => !assigned.has(each.id))) {
    const { value } = free.next()
    if (value !== undefined) assigned.set(id, value)
  }
  return assigned
}

/** The subnets that contain these addresses. Each is as large as a machine's overlay subnet. */
export const subnetsContaining = (addresses: readonly string[]): ReadonlySet<string> =>
  new Set(
    addresses
      .flatMap((each) => parseIpv4(each) ?? [])
      .map((address) => formatSubnet({ address, prefixLength })),
  )

function* subnetsIn(range: Subnet): Generator<string, undefined> {
  for (let index = 0; index < 2 ** (prefixLength - range.prefixLength); index += 1) {
    yield formatSubnet({ address: ipv4(networkAddress(range) + index * subnetSize), prefixLength })
  }
}

function subnetOf(text: string): Subnet {
  const subnet = parseSubnet(text)
  assert(subnet !== undefined, 'the records of the overlay contain valid subnets')
  return subnet
}

const addressAt = (subnet: string, offset: number): string =>
  formatIpv4(ipv4(networkAddress(subnetOf(subnet)) + offset))

/** The machine's own address in the overlay. */
export const overlayAddressOf = (subnet: string): string => addressAt(subnet, 0)

export function isContainerAddress(subnet: string, address: string): boolean {
  const parsed = parseIpv4(address)
  if (parsed === undefined || formatIpv4(parsed) !== address) return false
  return isIn(subnetOf(subnet), parsed) && address !== overlayAddressOf(subnet)
}

export interface AddressRequest {
  readonly subnet: string
  readonly setsHostname: boolean
  readonly isInternal: boolean
  readonly isUsed: (address: string) => boolean
  /** A counter that increases with each request. It may begin at any number. */
  readonly sequence: number
}

/**
 * Chooses an address, and the engine network that contains it. Undefined when all addresses are used. The addresses of
 * the shared bridge are assigned round-robin, so that a client with a stale DNS response rarely reaches the wrong
 * container.
 */
export function chooseAddress(
  request: AddressRequest,
): { readonly address: string; readonly network: NetworkSpec } | undefined {
  const { subnet, isInternal, isUsed, sequence } = request
  const isPrivate = request.setsHostname || isInternal
  // A bridge has a network address, a gateway and a broadcast address.
  const count = isPrivate ? sharedOffset / privateSize - 1 : sharedOffset - 3
  for (let index = 0; index < count; index += 1) {
    // Internal bridges are allocated from the top of the private range, and the others from the bottom. So a bridge
    // rarely has to be recreated as the other kind.
    const bridge = isPrivate ? (isInternal ? count - index : index + 1) * privateSize : sharedOffset
    const address = addressAt(subnet, bridge + 2 + (isPrivate ? 0 : (sequence + index) % count))
    if (isUsed(address)) continue
    const size = isPrivate ? privateSize : sharedOffset
    return { address, network: bridgeAt(addressAt(subnet, bridge), size, isInternal) }
  }
  return undefined
}

const deviceAt = (address: string, isInternal: boolean): string =>
  `${isInternal ? internalLinkPrefix : overlayLinkPrefix}${(parseIpv4(address) ?? 0).toString(16).padStart(8, '0')}`

/** The first address and the device of one of the engine's networks. Undefined if it is not a network of the overlay. */
export function bridgeOfNetwork(
  name: string,
): { readonly address: string; readonly device: string } | undefined {
  const isInternal = name.endsWith(internalSuffix)
  const address = name.slice(networkPrefix.length, isInternal ? -internalSuffix.length : undefined)
  const isOurs = name.startsWith(networkPrefix) && parseIpv4(address) !== undefined
  return isOurs ? { address, device: deviceAt(address, isInternal) } : undefined
}

function bridgeAt(address: string, size: number, isInternal: boolean): NetworkSpec {
  const Subnet = `${address}/${32 - Math.log2(size)}`
  return {
    Name: `${networkPrefix}${address}${isInternal ? internalSuffix : ''}`,
    Driver: 'bridge',
    // Always false: with `Internal`, the engine would also cut the bridge off from the rest of the overlay.
    Internal: false,
    EnableIPv6: false,
    Options: {
      'com.docker.network.bridge.name': deviceAt(address, isInternal),
      'com.docker.network.driver.mtu': String(overlayMtu),
      // Otherwise Docker would also masquerade packets to other machines of the overlay.
      'com.docker.network.bridge.enable_ip_masquerade': 'false',
    },
    Labels: {},
    IPAM: { Config: [{ Subnet }] },
  }
}
