/**
 * Divides the overlay's range. Machines get subnets from its bottom, and services get virtual addresses from its top.
 * `bridges.ts` divides the subnet of one machine.
 */
import { assert } from '../../base/assert.ts'
import { fnv1a } from '../../base/encoding/fnv.ts'
import {
  formatIpv4,
  formatSubnet,
  ipv4,
  type Ipv4,
  isIn,
  networkAddress,
  parseIpv4,
  parseSubnet,
  type Subnet,
} from '../../base/network/ipv4.ts'
import type { MachineRecord } from '../records/schemas/machine.ts'

const prefixLength = 22
export const subnetSize = 2 ** (32 - prefixLength)

type Machine = Pick<MachineRecord, 'id' | 'address' | 'status' | 'silent'>

export interface SubnetsInput {
  /** For example `10.192.0.0/10`. */
  readonly range: string
  readonly machines: readonly Machine[]
  /** The subnets so far, by machine. */
  readonly current: ReadonlyMap<string, string>
  /** The machines with containers in the overlay. They keep their subnets when the range changes. */
  readonly inUse: ReadonlySet<string>
  readonly virtualAddresses: readonly string[]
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
  const reserved = subnetsWithMachines.union(subnetsContaining(input.virtualAddresses))
  const taken = reserved.union(new Set(assigned.values()))
  const free = subnetsIn(range, 'upwards').filter((subnet) => !taken.has(subnet))
  for (const { id } of machines.filter((each) => !assigned.has(each.id))) {
    const { value } = free.next()
    if (value !== undefined) assigned.set(id, value)
  }
  return assigned
}

export interface VirtualAddressesInput {
  readonly range: string
  readonly services: readonly string[]
  /** The addresses so far, by service. */
  readonly current: ReadonlyMap<string, string>
  /** The subnets that belong to machines, or contain their addresses. */
  readonly takenSubnets: ReadonlySet<string>
}

/**
 * Returns the virtual addresses by service. A service keeps its address, even when the range changes. The search begins
 * at a hash of the name, so a service that is removed and deployed again usually gets the same address. A service gets
 * none when the range is full.
 */
export function assignVirtualAddresses(input: VirtualAddressesInput): ReadonlyMap<string, string> {
  const taken = new Set(input.current.values())
  const assigned = new Map<string, string>()
  for (const service of input.services) {
    const address =
      input.current.get(service) ?? candidatesFor(service, input).find((each) => !taken.has(each))
    if (address === undefined) continue
    assigned.set(service, address)
    taken.add(address)
  }
  return assigned
}

function* candidatesFor(
  service: string,
  { range, takenSubnets }: VirtualAddressesInput,
): Generator<string, undefined> {
  const first = fnv1a(service)
  for (const subnet of subnetsIn(subnetOf(range), 'downwards')) {
    if (takenSubnets.has(subnet)) continue
    const start = subnetOf(subnet).address
    for (let index = 0; index < subnetSize; index += 1)
      yield formatIpv4(ipv4(start + ((first + index) % subnetSize)))
  }
}

/** The subnets that contain these addresses. Each is as large as a machine's overlay subnet. */
export const subnetsContaining = (addresses: readonly string[]): ReadonlySet<string> =>
  new Set(addresses.flatMap((each) => parseIpv4(each) ?? []).map(subnetAround))

export const subnetAround = (address: Ipv4): string => formatSubnet({ address, prefixLength })

function* subnetsIn(range: Subnet, order: 'upwards' | 'downwards'): Generator<string, undefined> {
  const count = 2 ** (prefixLength - range.prefixLength)
  for (let step = 0; step < count; step += 1) {
    const index = order === 'upwards' ? step : count - 1 - step
    yield formatSubnet({ address: ipv4(networkAddress(range) + index * subnetSize), prefixLength })
  }
}

function subnetOf(text: string): Subnet {
  const subnet = parseSubnet(text)
  assert(subnet !== undefined, 'the records of the overlay contain valid subnets')
  return subnet
}

export const addressAt = (subnet: string, offset: number): string =>
  formatIpv4(ipv4(networkAddress(subnetOf(subnet)) + offset))

/** The machine's own address in the overlay. */
export const overlayAddressOf = (subnet: string): string => addressAt(subnet, 0)

export function isContainerAddress(subnet: string, address: string): boolean {
  const parsed = parseIpv4(address)
  if (parsed === undefined || formatIpv4(parsed) !== address) return false
  return isIn(subnetOf(subnet), parsed) && address !== overlayAddressOf(subnet)
}
