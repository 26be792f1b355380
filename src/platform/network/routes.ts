/** Reads the machine's routes from the kernel. */
import { ipv4, type Subnet } from '../../base/network/ipv4.ts'
import { readTextIfExists } from '../files/file-tree.ts'

/** The address of the default gateway of each interface that has one. */
export const readDefaultGateways = async (): Promise<ReadonlyMap<string, string>> =>
  parseDefaultGateways((await readTextIfExists('/proc/net/route')) ?? '')

/** The flag RTF_GATEWAY: the route leads to a router, and not directly to its destination. */
const gatewayFlag = 2

/**
 * Parses the text of `/proc/net/route`. Its addresses are hexadecimal, in the byte order of x86. If an interface
 * has several default routes, the one with the lowest metric is used.
 */
export function parseDefaultGateways(text: string): ReadonlyMap<string, string> {
  const found = new Map<string, { readonly address: string; readonly metric: number }>()
  for (const line of text.split('\n').slice(1)) {
    const [name, destination, gateway, flags, , , metricText, mask] = line.trim().split(/\s+/)
    if (name === undefined || gateway === undefined || mask !== '00000000') continue
    if (destination !== '00000000' || (parseInt(flags ?? '', 16) & gatewayFlag) === 0) continue
    const metric = Number(metricText)
    if (metric >= (found.get(name)?.metric ?? Infinity)) continue
    const address = (gateway.match(/../g) ?? []).map((byte) => parseInt(byte, 16)).toReversed()
    found.set(name, { address: address.join('.'), metric })
  }
  return new Map([...found].map(([name, { address }]) => [name, address]))
}

/** The destinations in the text of `/proc/net/route`. */
export function parseRoutes(text: string): readonly (Subnet & { readonly device: string })[] {
  const numberOf = (hex: string): number => Buffer.from(hex, 'hex').readUInt32LE()
  return [...text.matchAll(/^(\S+)\s+([0-9A-F]{8})(?:\s+\S+){5}\s+([0-9A-F]{8})\s/gm)].map(
    ([, device = '', destination = '', mask = '']) => ({
      device,
      address: ipv4(numberOf(destination)),
      prefixLength: Math.clz32(~numberOf(mask)),
    }),
  )
}
