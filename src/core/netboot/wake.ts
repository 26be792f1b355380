/** Wake-on-LAN: the packet, and which nodes can send it. */
import { concat, fromHex } from '../../base/bytes.ts'
import type { MachineRecord } from '../records/schemas.ts'
import type { Mac } from './hardware.ts'
import { type Ipv4, parseIpv4 } from '../../base/ipv4.ts'

/** AMD's "magic packet": six bytes of ones, then the MAC address 16 times. */
export function magicPacket(mac: Mac): Uint8Array {
  const address = fromHex(mac.replaceAll(':', ''))
  return concat([new Uint8Array(6).fill(0xff), ...Array.from({ length: 16 }, () => address)])
}

/** A node's record contains its announced address and its addresses on boot links. */
type NodeAddresses = Pick<MachineRecord, 'address' | 'bootAddresses'>

/**
 * Sorts nodes by how many leading bits one of their addresses shares with one of `targets`. An address on the
 * same link shares more bits than any address on another link.
 */
export function nearestFirst<T extends NodeAddresses>(
  nodes: readonly T[],
  targets: readonly string[],
): readonly T[] {
  const targetAddresses = targets.flatMap((target) => parseIpv4(target) ?? [])
  const sharedBits = ({ address, bootAddresses = [] }: T): number => {
    const nodeAddresses = [address, ...bootAddresses].flatMap((text) => parseIpv4(text) ?? [])
    const shared = nodeAddresses.flatMap((from) =>
      targetAddresses.map((to) => sharedPrefix(from, to)),
    )
    return Math.max(0, ...shared)
  }
  return nodes
    .map((node) => ({ node, bits: sharedBits(node) }))
    .toSorted((a, b) => b.bits - a.bits)
    .map(({ node }) => node)
}

const sharedPrefix = (a: Ipv4, b: Ipv4): number => Math.clz32(a ^ b)
