/** DHCP requests modelled on real clients, reduced to the fields that a server reads. */
import { fromHex, utf8 } from '../../../src/base/encoding/bytes.ts'
import { messageType, option } from '../../../src/core/netboot/dhcp/options.ts'
import { decodePacket, encodePacket } from '../../../src/core/netboot/dhcp/packet.ts'
import type { DhcpPacket, MessageType } from '../../../src/core/netboot/dhcp/packet.ts'
import type { LinkContext, MachineDhcpState } from '../../../src/core/netboot/dhcp/link.ts'
import type { Mac, Uuid } from '../../../src/core/netboot/hardware.ts'
import { ipv4ToBytes, parseIpv4, unspecified } from '../../../src/base/network/ipv4.ts'
import type { Ipv4 } from '../../../src/base/network/ipv4.ts'
import { debianLoaders } from '../../../src/core/netboot/profiles/profile.ts'

export const ip = (text: string): Ipv4 => {
  const address = parseIpv4(text)
  if (address === undefined) throw new Error(`${text} is no address`)
  return address
}

export const mac = '52:54:00:12:34:56' as Mac
export const uuid = 'c0ffee00112233445566778899aabbcc' as Uuid

export const link: LinkContext = {
  mode: 'full',
  ownAddress: ip('10.77.0.10'),
  subnet: { address: ip('10.77.0.10'), prefixLength: 24 },
  router: ip('10.77.0.1'),
  nameServers: [ip('10.77.0.2'), ip('10.77.0.3')],
  timeServers: [],
  searchDomain: undefined,
  leaseSeconds: 3600,
  httpPort: 7380,
  servers: [ip('10.77.0.10'), ip('10.77.0.11')],
  clusterSubnets: [
    { address: ip('10.77.0.0'), prefixLength: 24 },
    { address: ip('10.79.0.0'), prefixLength: 24 },
  ],
}

export const machineWithoutBinding: MachineDhcpState = {
  binding: undefined,
  declined: undefined,
  hostname: undefined,
  loaders: debianLoaders,
}
export const machineWithBinding: MachineDhcpState = {
  ...machineWithoutBinding,
  binding: { mac, address: ip('10.77.0.150'), isExpired: false },
}

type OptionList = readonly (readonly [number, Uint8Array])[]

const option97 = fromHex(`00${uuid}`)
const pxeOptions = (architecture: number, name: string): OptionList => [
  [option.vendorClass, utf8(`PXEClient:Arch:${String(architecture).padStart(5, '0')}:${name}`)],
  [option.clientArchitecture, new Uint8Array([architecture >> 8, architecture & 0xff])],
  [option.clientMachineId, option97],
]

export const biosRom = pxeOptions(0, 'UNDI:002001')
/** OVMF announces that it accepts 65280 bytes. */
export const ovmf: OptionList = [
  ...pxeOptions(7, 'UNDI:003001'),
  [option.maximumMessageSize, new Uint8Array([0xff, 0x00])],
]
export const ovmfHttp: OptionList = [
  [option.vendorClass, utf8('HTTPClient:Arch:00016:UNDI:003001')],
  [option.clientArchitecture, new Uint8Array([0, 16])],
  [option.clientMachineId, option97],
]
/** Lists the same features as Debian's undionly.kpxe, including HTTP (19) and bzImage (24). */
export const ipxe: OptionList = [
  ...pxeOptions(0, 'UNDI:002001'),
  [option.userClass, utf8('iPXE')],
  [option.ipxe, fromHex('b10501100041001301011801012201011701012701011901012b0100')],
]
export const udhcpc: OptionList = [
  [option.clientIdentifier, fromHex('01525400123456')],
  [option.vendorClass, utf8('udhcp 1.35.0')],
  [option.maximumMessageSize, new Uint8Array([0x02, 0x40])],
]

export interface DhcpClientRequest {
  readonly type: MessageType
  readonly client?: OptionList
  readonly extraOptions?: OptionList
  readonly ciaddr?: Ipv4
  readonly giaddr?: Ipv4
  readonly mac?: Mac
}

export function request(fields: DhcpClientRequest): Uint8Array {
  const chaddr = new Uint8Array(16)
  chaddr.set(fromHex((fields.mac ?? mac).replace(/:/g, '')))
  return encodePacket({
    op: 1,
    xid: 0xdeadbeef,
    flags: 0,
    ciaddr: fields.ciaddr ?? unspecified,
    yiaddr: unspecified,
    siaddr: unspecified,
    giaddr: fields.giaddr ?? unspecified,
    chaddr,
    sname: '',
    file: '',
    options: [
      [option.messageType, new Uint8Array([messageType[fields.type]])],
      ...(fields.client ?? []),
      ...(fields.extraOptions ?? []),
    ],
  })
}

export const parse = (bytes: Uint8Array): DhcpPacket => {
  const decoded = decodePacket(bytes)
  if (decoded.kind !== 'packet') throw new Error(`malformed: ${decoded.reason}`)
  return decoded.packet
}

/** The option with the address that the client asks for. */
export const requestedIpOption = (address: string): readonly [number, Uint8Array] => [
  option.requestedAddress,
  ipv4ToBytes(ip(address)),
]
/** The option that says which server's offer the client accepts. */
export const serverIdOption = (address: string): readonly [number, Uint8Array] => [
  option.serverIdentifier,
  ipv4ToBytes(ip(address)),
]
