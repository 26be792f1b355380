/**
 * Computes one machine's tables for the overlay: its peers, and the backends of each service port. The input comes from
 * the records of the cluster.
 */
import { overlap, parseIpv4, parseSubnet, type Subnet } from '../../base/network/ipv4.ts'
import {
  type OverlayMachine,
  type OverlayTables,
  portKey,
  type PortRoute,
} from '../../base/network/overlay.ts'
import type { BackendRecord, OverlaySubnetRecord } from '../records/schemas/overlay.ts'
import { transportTo } from './encryption.ts'
import { overlayAddressOf, subnetAround, subnetsContaining } from './subnets.ts'

export interface MeshInput {
  readonly ownSubnet: OverlaySubnetRecord
  /** The key of this machine's WireGuard device, whether the leader has accepted it yet or not. */
  readonly publicKey: string | undefined
  readonly subnets: readonly OverlaySubnetRecord[]
  /** The address of a machine in its own network; undefined for an unknown machine. */
  readonly addressOf: (machine: string) => string | undefined
}

export interface PortsInput {
  readonly machineId: string
  readonly backends: readonly BackendRecord[]
  /** The ports that local programs listen on, in `portKey` format. They are not forwarded to services. */
  readonly listeningPorts: ReadonlySet<string>
}

/** A wider route, such as the 10.0.0.0/8 of a VPN, stands for many networks and gaps. The overlay's routes go first. */
const networkPrefixLengthMin = 16

/**
 * The subnets of the overlay that hide another network from this machine: they overlap one of its `routes`, or contain
 * its `address`.
 *
 * The addresses of other machines are deliberately not checked here. If they were, a machine could remove any subnet
 * from the overlay by reporting an address in that subnet as its own. `assignSubnets` avoids those addresses instead.
 */
export function findOverlaps(
  subnets: readonly OverlaySubnetRecord[],
  routes: readonly Subnet[],
  address: string,
): readonly OverlaySubnetRecord[] {
  const aroundAddress = subnetsContaining([address])
  const networks = routes.filter(({ prefixLength }) => prefixLength >= networkPrefixLengthMin)
  return subnets.filter(({ subnet }) => {
    const parsed = networks.length > 0 ? parseSubnet(subnet) : undefined
    return (
      aroundAddress.has(subnet) ||
      networks.some((route) => parsed !== undefined && overlap(route, parsed))
    )
  })
}

/**
 * The machines whose overlapping subnets the tables must leave out. A subnet that is `routed` already stays, so that a
 * new route stops no running work, unless the subnet would cut the machine off from its own network.
 */
export function machinesToLeaveOut(
  overlaps: readonly OverlaySubnetRecord[],
  routed: ReadonlySet<string>,
  address: string,
): ReadonlySet<string> {
  const mayStay = (subnet: string): boolean =>
    routed.has(overlayAddressOf(subnet)) && !subnetsContaining([address]).has(subnet)
  return new Set(overlaps.flatMap(({ machine, subnet }) => (mayStay(subnet) ? [] : machine)))
}

/** The machine and its peers. Undefined while the machine has no IPv4 address. */
export function meshFor(input: MeshInput): Omit<OverlayTables, 'ports'> | undefined {
  const subnets = new Set(input.subnets.map(({ subnet }) => subnet))
  const toMachine = ({ machine, subnet }: OverlaySubnetRecord): OverlayMachine | undefined => {
    // Validate the address: it is self-reported, and becomes part of a command on all other machines.
    const address = input.addressOf(machine) ?? ''
    const parsed = parseIpv4(address)
    if (!/^[\d.]+$/.test(address) || parsed === undefined) return undefined
    // Skip a machine whose address lies in an overlay subnet: the tunnel to it would lead into the overlay itself.
    if (subnets.has(subnetAround(parsed))) return undefined
    return { subnet, overlayAddress: overlayAddressOf(subnet), address }
  }
  const { publicKey } = input
  const own = toMachine(input.ownSubnet)
  const peers = input.subnets
    .filter(({ machine }) => machine !== input.ownSubnet.machine)
    .map((each) => {
      const peer = toMachine(each)
      return peer && Object.assign(peer, { transport: transportTo(each.encryption, publicKey) })
    })
    .filter((peer) => peer !== undefined)
    .toSorted(byText(({ subnet }) => subnet))
  return own && { own, publicKey, peers }
}

const byText =
  <T>(textOf: (item: T) => string) =>
  (a: T, b: T): number =>
    textOf(a) < textOf(b) ? -1 : Number(textOf(a) > textOf(b))

/** A port never routes to two services, even while its owner changes and the records arrive one by one. */
export function portRoutes({
  machineId,
  backends,
  listeningPorts,
}: PortsInput): readonly PortRoute[] {
  const uses = backends.flatMap((backend) =>
    backend.ports.map((port) => ({ backend, port, key: portKey(port) })),
  )
  const open = uses.filter(
    ({ backend, key }) =>
      !listeningPorts.has(key) && backend.contestedPorts?.includes(key) !== true,
  )
  return [...Map.groupBy(open, ({ key }) => key)]
    .toSorted(byText(([key]) => key))
    .flatMap(([, unsorted]) => {
      const all = unsorted.toSorted(
        (a, b) => byService(a.backend, b.backend) || byAddress(a.backend, b.backend),
      )
      // Docker itself publishes the forwarded ports of this machine's containers, so those ports need no route.
      if (all.some(({ backend }) => backend.isForwarded && backend.machine === machineId)) return []
      const owner = all[0]?.backend.service
      const ready = all.filter(({ backend }) => backend.service === owner && backend.isReady)
      // Each container answers on the addresses that its own file names. The first route that matches applies.
      return [...Map.groupBy(ready, ({ port }) => port.hostAddress ?? '0.0.0.0/0')]
        .toSorted(([a], [b]) => prefixLengthOf(b) - prefixLengthOf(a))
        .flatMap(([, same]) =>
          same.slice(0, 1).map(({ port: { target: _target, ...route } }) => ({
            ...route,
            backends: same.map(({ backend, port }) => ({
              address: backend.address,
              port: port.target,
            })),
          })),
        )
    })
}

const byService = byText<BackendRecord>(({ service }) => service)
const byAddress = byText<BackendRecord>(({ address }) => address)

const prefixLengthOf = (hostAddress: string): number => Number(hostAddress.split('/')[1] ?? 32)
