/** Computes the tables of one machine from the records of the cluster. */
import { parseIpv4 } from '../../base/ipv4.ts'
import {
  type OverlayMachine,
  type OverlayTables,
  portKey,
  type PortRoute,
} from '../../base/overlay.ts'
import type { EndpointRecord, OverlaySubnetRecord } from '../records/service-schemas.ts'
import { transportTo } from './encryption.ts'
import { overlayAddressOf } from './subnets.ts'

export interface TablesInput {
  readonly own: OverlaySubnetRecord
  /** The key of this machine's WireGuard device, whether the leader has accepted it yet or not. */
  readonly publicKey: string | undefined
  readonly subnets: readonly OverlaySubnetRecord[]
  /** The address of a machine in its own network; undefined for an unknown machine. */
  readonly addressOf: (machine: string) => string | undefined
  readonly endpoints: readonly EndpointRecord[]
  /** The ports that programs of this machine use, as `portKey` writes them. They are not passed on to services. */
  readonly listeningPorts: ReadonlySet<string>
}

/** Undefined while the machine has no IPv4 address. */
export function tablesFor(input: TablesInput): OverlayTables | undefined {
  const toMachine = ({ machine, subnet }: OverlaySubnetRecord): OverlayMachine | undefined => {
    // A machine writes its address itself, and the text becomes part of a command on all other machines.
    const address = input.addressOf(machine) ?? ''
    if (!/^[\d.]+$/.test(address) || parseIpv4(address) === undefined) return undefined
    return { subnet, overlayAddress: overlayAddressOf(subnet), address }
  }
  const { publicKey } = input
  const own = toMachine(input.own)
  const peers = input.subnets
    .filter(({ machine }) => machine !== input.own.machine)
    .flatMap((each) => {
      const peer = toMachine(each)
      return peer ? { ...peer, transport: transportTo(each.encryption, publicKey) } : []
    })
    .toSorted(byText(({ subnet }) => subnet))
  return own && { own, publicKey, peers, ports: portRoutes(input) }
}

const byText =
  <T>(textOf: (item: T) => string) =>
  (a: T, b: T): number =>
    textOf(a) < textOf(b) ? -1 : Number(textOf(a) > textOf(b))

/**
 * A port leads to one service, whether that is ready or not. If several want it, a service port comes before a forwarded
 * port, and then the first name wins. A forwarded port still answers on its own machine.
 */
function portRoutes({ own, endpoints, listeningPorts }: TablesInput): readonly PortRoute[] {
  const rankOf = ({ networks, machine }: EndpointRecord): number =>
    networks.length > 0 ? 1 : machine === own.machine ? 0 : 2
  const uses = endpoints
    .flatMap((endpoint) => endpoint.ports.map((port) => ({ endpoint, port })))
    .filter(({ port }) => !listeningPorts.has(portKey(port)))
    .toSorted(
      byText(({ endpoint }) => `${rankOf(endpoint)} ${endpoint.service} ${endpoint.address}`),
    )
  return [...Map.groupBy(uses, ({ port }) => portKey(port))]
    .toSorted(byText(([key]) => key))
    .flatMap(([, all]) => {
      const [first] = all
      // The engine publishes the port here.
      if (first === undefined || rankOf(first.endpoint) === 0) return []
      const owner = first.endpoint.service
      const ready = all.filter(({ endpoint }) => endpoint.service === owner && endpoint.isReady)
      if (ready[0] === undefined) return []
      const { protocol, port } = ready[0].port
      // While an update moves a port to or from the loopback address, the port is closed to the network.
      const isLoopback = ready.some((use) => use.port.isLoopback)
      const backends = ready.map((use) => ({
        address: use.endpoint.address,
        port: use.port.target,
      }))
      return { protocol, port, ...(isLoopback && { isLoopback }), backends }
    })
}
