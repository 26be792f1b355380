/** IPv4 addresses and subnets as numbers, so that comparing and counting them is arithmetic. */
import { assert } from '../assert.ts'

declare const brand: unique symbol

/** An address as an unsigned 32-bit integer in host order: 10.0.0.1 is 0x0a000001. */
export type Ipv4 = number & { readonly [brand]: 'Ipv4' }

/** 0.0.0.0, which means "no address" in DHCP. */
export const unspecified = 0 as Ipv4
export const limitedBroadcast = 0xffff_ffff as Ipv4

export const ipv4 = (value: number): Ipv4 => {
  assert(Number.isInteger(value) && value >= 0 && value <= 0xffff_ffff, 'an address has 32 bits')
  return value as Ipv4
}

const octet = '(25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])'
const addressPattern = new RegExp(`^(?:::ffff:)?${octet}[.]${octet}[.]${octet}[.]${octet}$`, 'i')

/**
 * Parses four decimal numbers with dots and without leading zeros. Returns undefined for any other
 * text. An IPv4-mapped IPv6 address is read as IPv4, because dual-stack sockets report their IPv4
 * peers in that form.
 */
export function parseIpv4(text: string): Ipv4 | undefined {
  const octets = addressPattern.exec(text)
  if (octets === null) return undefined
  let value = 0
  for (let at = 1; at <= 4; at += 1) value = value * 256 + Number(octets[at])
  return value as Ipv4
}

export const formatIpv4 = (address: Ipv4): string =>
  `${address >>> 24}.${(address >>> 16) & 0xff}.${(address >>> 8) & 0xff}.${address & 0xff}`

/** Returns the address in big-endian order, as all protocols here use it. */
export const ipv4ToBytes = (address: Ipv4): Uint8Array =>
  new Uint8Array([address >>> 24, address >>> 16, address >>> 8, address])

/** Returns undefined unless there are exactly four bytes. */
export function ipv4FromBytes(bytes: Uint8Array | undefined): Ipv4 | undefined {
  if (bytes === undefined || bytes.length !== 4) return undefined
  return new DataView(bytes.buffer, bytes.byteOffset, 4).getUint32(0) as Ipv4
}

export interface Subnet {
  /** Any address within the subnet. */
  readonly address: Ipv4
  /** 1 to 30, so that the subnet has host addresses besides its network and broadcast addresses. */
  readonly prefixLength: number
}

export function netmask(prefixLength: number): Ipv4 {
  assert(prefixLength >= 1 && prefixLength <= 32, 'a prefix has 1 to 32 bits')
  return ((0xffff_ffff << (32 - prefixLength)) >>> 0) as Ipv4
}

export const networkAddress = (subnet: Subnet): Ipv4 =>
  ((subnet.address & netmask(subnet.prefixLength)) >>> 0) as Ipv4

export const broadcastAddress = (subnet: Subnet): Ipv4 =>
  ((subnet.address | ~netmask(subnet.prefixLength)) >>> 0) as Ipv4

/** Whether `address` belongs to the subnet, including its network and broadcast addresses. */
export const isIn = (subnet: Subnet, address: Ipv4): boolean =>
  networkAddress({ ...subnet, address }) === networkAddress(subnet)

/** Whether `address` is a host address of the subnet, and not its network or broadcast address. */
export const isHostIn = (subnet: Subnet, address: Ipv4): boolean =>
  address > networkAddress(subnet) && address < broadcastAddress(subnet)

/** The widest and the narrowest subnet with addresses for machines: a /29 has six. */
const prefixLengthMin = 8
const prefixLengthMax = 29

export const hasSupportedPrefixLength = ({ prefixLength }: Subnet): boolean =>
  prefixLength >= prefixLengthMin && prefixLength <= prefixLengthMax

/**
 * Parses `ADDRESS/PREFIX`. The address may be any address of the subnet. Undefined for any other text, and for a
 * subnet that is too wide or too narrow for machines.
 */
export function parseSubnet(text: string): Subnet | undefined {
  const [, addressText = '', prefixText = ''] = /^([^/]+)\/([0-9]{1,2})$/.exec(text) ?? []
  const address = parseIpv4(addressText)
  if (address === undefined) return undefined
  const subnet = { address, prefixLength: Number(prefixText) }
  return hasSupportedPrefixLength(subnet) ? subnet : undefined
}

/** The network address and the prefix length: `10.77.0.0/24`. */
export const formatSubnet = (subnet: Subnet): string =>
  `${formatIpv4(networkAddress(subnet))}/${subnet.prefixLength}`

export const overlap = (a: Subnet, b: Subnet): boolean => {
  const prefixLength = Math.min(a.prefixLength, b.prefixLength)
  return networkAddress({ ...a, prefixLength }) === networkAddress({ ...b, prefixLength })
}

/** Leaves out the texts that are not addresses. */
export const parseAddresses = (texts: readonly string[]): readonly Ipv4[] =>
  texts.flatMap((text) => parseIpv4(text) ?? [])
