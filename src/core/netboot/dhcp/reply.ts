/**
 * Builds the reply for each kind of client. The values and the reasons for them come from
 * measurements of firmware (SeaBIOS with iPXE, OVMF) and from bug reports of earlier boot servers.
 */
import { concat, utf8 } from '../../../base/encoding/bytes.ts'
import { assert, assertNever } from '../../../base/assert.ts'
import { formatUuid, uuidFromOption97 } from '../hardware.ts'
import {
  broadcastAddress,
  formatIpv4,
  ipv4FromBytes,
  ipv4ToBytes,
  isHostIn,
  limitedBroadcast,
} from '../../../base/network/ipv4.ts'
import { netmask, unspecified } from '../../../base/network/ipv4.ts'
import type { Ipv4 } from '../../../base/network/ipv4.ts'
import type { DhcpClient } from './client.ts'
import type { LinkContext, MachineDhcpState } from './link.ts'
import { messageType, option, readEncapsulated, uint32Bytes, writeOptions } from './options.ts'
import { encodePacket, packetBytesMax } from './packet.ts'
import type { DhcpPacket } from './packet.ts'

export interface Destination {
  readonly address: Ipv4
  readonly port: number
}

export interface Reply {
  readonly message: 'offer' | 'ack' | 'nak'
  readonly bytes: Uint8Array
  readonly to: Destination
  /** A second destination of the same bytes. */
  readonly alsoTo?: Destination
}

/** The boot options of a reply. */
interface DhcpBootResponse {
  readonly file: string
  readonly vendorClass: 'PXEClient' | 'HTTPClient' | undefined
  readonly vendorInformation: Uint8Array | undefined
  readonly ipxe: Uint8Array | undefined
  /** Whether option 67 repeats `file`. UEFI HTTP reads that option first. */
  readonly repeatsFile: boolean
}

/**
 * - `no-boot`: the client is an operating system. It gets an address, and no boot options.
 * - `no-loader`: there is no loader for the client's firmware. It gets no reply.
 */
export type DhcpResponse = DhcpBootResponse | 'no-boot' | 'no-loader'

/**
 * PXE discovery control: the client uses the boot file of this offer and asks no boot server (PXE
 * 2.1, 2.4).
 */
const useBootFileAsGiven = new Uint8Array([6, 1, 8, 255])
/** The sub-option of option 43 that holds the chosen boot menu item. */
const pxeBootItem = 71
/** iPXE option 176 "no-pxedhcp". It saves the 3 s that iPXE would wait for the offer of a proxy. */
const noProxyDhcp = new Uint8Array([0xb0, 1, 1])

export const serverPort = 67
export const clientPort = 68
/** PXE clients ask here for their boot file after another server has given them an address (PXE 2.1). */
export const bootServerPort = 4011
const broadcastFlag = 0x8000
const udpAndIpHeaderBytes = 28

export function bootResponse(
  client: DhcpClient,
  packet: DhcpPacket,
  view: MachineDhcpState,
  link: LinkContext,
): DhcpResponse {
  const base = `http://${formatIpv4(link.ownAddress)}:${link.httpPort}/boot/`
  switch (client.kind) {
    case 'os':
      return 'no-boot'
    case 'pxe': {
      const file = view.loaders[client.platform]
      if (file === undefined) return 'no-loader'
      // Without option 43, the client requests its boot file from port 4011. Proxy mode omits the option for UEFI,
      // which then tries each proxy in turn and boots even if one has stopped. In an offer with an address, OVMF needs
      // the option: otherwise it ignores the address and fails with PXE-E16.
      const asksBootServer = link.mode === 'proxy' && client.platform !== 'bios'
      return {
        file,
        vendorClass: 'PXEClient',
        vendorInformation: asksBootServer ? undefined : useBootFileAsGiven,
        ipxe: undefined,
        repeatsFile: false,
      }
    }
    case 'uefi-http': {
      const file = view.loaders[client.platform]
      if (file === undefined) return 'no-loader'
      const vendorClass = 'HTTPClient'
      const rest = { vendorInformation: undefined, ipxe: undefined, repeatsFile: true }
      return { file: base + file, vendorClass, ...rest }
    }
    case 'ipxe': {
      // iPXE needs no loader, but could not start the kernel either.
      if (client.platform !== undefined && view.loaders[client.platform] === undefined)
        return 'no-loader'
      const uuid = uuidFromOption97(packet.options.get(option.clientMachineId))
      const query = [
        `mac=${packet.mac}`,
        ...(uuid === undefined ? [] : [`uuid=${formatUuid(uuid)}`]),
        ...(client.platform === 'uefi-arm64' ? ['arch=arm64'] : []),
      ].join('&')
      const isProxy = link.mode === 'proxy'
      return {
        file: `${base}script.ipxe?${query}`,
        // iPXE ignores a proxy offer that lacks this class. Full mode omits the class, because it makes iPXE wait
        // longer for other proxies.
        vendorClass: isProxy ? 'PXEClient' : undefined,
        vendorInformation: undefined,
        ipxe: isProxy ? undefined : noProxyDhcp,
        repeatsFile: false,
      }
    }
    default:
      return assertNever(client)
  }
}

/**
 * Builds an OFFER or an ACK. `yiaddr` is undefined when the reply answers an INFORM: that reply has no address and no
 * lease times. Returns undefined when the client's echoed options make the reply longer than the client can receive.
 */
export function addressReply(
  message: 'offer' | 'ack',
  packet: DhcpPacket,
  yiaddr: Ipv4 | undefined,
  response: DhcpBootResponse | 'no-boot',
  view: MachineDhcpState,
  link: LinkContext,
): Reply | undefined {
  const boot = response === 'no-boot' ? undefined : response
  const ownAddress = link.ownAddress
  const ciaddr = message === 'ack' ? packet.ciaddr : unspecified
  const bytes = encodePacket({
    ...copiedFields(packet),
    ciaddr,
    yiaddr: yiaddr ?? unspecified,
    ...bootFields(boot, ownAddress),
    options: [
      ...messageOptions(message, serverIdentifierFor(packet, link)),
      ...(yiaddr === undefined ? [] : leaseOptions(link.leaseSeconds)),
      ...networkOptions(view, link),
      ...bootOptions(packet, boot),
      ...echoedOptions(packet),
      ...bootFileOption(boot),
      ...relayOption(packet),
    ],
  })
  if (bytes.length > sizeMax(packet)) return undefined
  return { message, bytes, to: destinationOf(packet, ciaddr) }
}

/**
 * Builds the response of a proxy: boot options without an address. The OFFER answers a DISCOVER by broadcast. The
 * ACK answers a request to port 4011 and goes to `client`, the source of that request: EDK2 sends from port 4011, and
 * iPXE from port 68. Returns undefined when the response is longer than the client can receive.
 */
export function proxyReply(
  packet: DhcpPacket,
  boot: DhcpBootResponse,
  link: LinkContext,
  client?: Destination,
): Reply | undefined {
  const message = client === undefined ? 'offer' : 'ack'
  const ownAddress = link.ownAddress
  const bytes = encodePacket({
    ...copiedFields(packet),
    ciaddr: packet.ciaddr,
    yiaddr: unspecified,
    ...bootFields(boot, ownAddress),
    options: [
      ...messageOptions(message, ownAddress),
      ...bootOptions(packet, {
        ...boot,
        vendorInformation: chosenBootItem(packet) ?? boot.vendorInformation,
      }),
      ...echoedOptions(packet),
      ...bootFileOption(boot),
      ...relayOption(packet),
    ],
  })
  if (bytes.length > sizeMax(packet)) return undefined
  return { message, bytes, to: client ?? destinationOf(packet, unspecified) }
}

/** The item that the client has chosen from the menu of a boot server. The response must repeat it (PXE 2.1). */
function chosenBootItem(packet: DhcpPacket): Uint8Array | undefined {
  const information = packet.options.get(option.vendorInformation)
  const item = information && readEncapsulated(information)?.get(pxeBootItem)
  return item && writeOptions([[pxeBootItem, item]])
}

/**
 * Builds a NAK. It is always broadcast, because the client does not own the address that it used (RFC 2131, section
 * 4.1). But systemd-networkd and dhcpcd do not receive broadcasts while they renew, and would keep the address until
 * the lease has almost ended. A renewing client therefore also gets the NAK at its current address.
 */
export function nakReply(packet: DhcpPacket, reason: string, link: LinkContext): Reply | undefined {
  const fields = copiedFields(packet)
  const bytes = encodePacket({
    ...fields,
    flags: fields.flags | broadcastFlag,
    ciaddr: unspecified,
    yiaddr: unspecified,
    siaddr: unspecified,
    sname: '',
    file: '',
    options: [
      ...messageOptions('nak', serverIdentifierFor(packet, link)),
      [option.message, utf8(reason)],
      ...echoedOptions(packet),
      ...relayOption(packet),
    ],
  })
  if (bytes.length > sizeMax(packet)) return undefined
  const reply = { message: 'nak', bytes, to: destinationOf(packet, unspecified) } as const
  return isHostIn(link.subnet, packet.ciaddr)
    ? { ...reply, alsoTo: { address: packet.ciaddr, port: clientPort } }
    : reply
}

/** The sub-option of option 82 with which a relay asks to be named as the server (RFC 5107). */
const serverOverrideCode = 11

/**
 * Option 54 of a lease. A relay that names itself also receives the client's renewals. In proxy mode that address stands
 * for the other DHCP server, and firmware must find this node for its boot file.
 */
export function serverIdentifierFor(packet: DhcpPacket, link: LinkContext): Ipv4 {
  const mayOverride = isRelayed(packet) && link.mode === 'full'
  return (mayOverride ? relayAddress(packet, serverOverrideCode) : undefined) ?? link.ownAddress
}

/** The address in a sub-option of option 82. */
export function relayAddress({ options }: DhcpPacket, code: number): Ipv4 | undefined {
  const information = options.get(option.relayAgent)
  return ipv4FromBytes(information && readEncapsulated(information)?.get(code))
}

type OptionList = readonly (readonly [number, Uint8Array])[]

const messageOptions = (message: keyof typeof messageType, server: Ipv4): OptionList => [
  [option.messageType, new Uint8Array([messageType[message]])],
  [option.serverIdentifier, ipv4ToBytes(server)],
]

/** T1 is half of the lease and T2 seven eighths (RFC 2131, section 4.4.5). */
function leaseOptions(leaseSeconds: number): OptionList {
  assert(leaseSeconds >= 60 && leaseSeconds < 0xffff_ffff, 'a lease lasts a minute or more')
  return [
    [option.leaseTime, uint32Bytes(leaseSeconds)],
    [option.renewalTime, uint32Bytes(Math.floor(leaseSeconds / 2))],
    [option.rebindingTime, uint32Bytes(Math.floor((leaseSeconds * 7) / 8))],
  ]
}

function networkOptions(view: MachineDhcpState, link: LinkContext): OptionList {
  const list = (addresses: readonly Ipv4[]): Uint8Array => concat(addresses.map(ipv4ToBytes))
  const { router, nameServers, timeServers, searchDomain, subnet } = link
  return [
    [option.subnetMask, ipv4ToBytes(netmask(subnet.prefixLength))],
    ...(router === undefined ? [] : [[option.router, ipv4ToBytes(router)] as const]),
    ...(nameServers.length === 0 ? [] : [[option.domainNameServer, list(nameServers)] as const]),
    ...(view.hostname === undefined ? [] : [[option.hostName, utf8(view.hostname)] as const]),
    // Clients also use the domain name as their search domain.
    ...(searchDomain === undefined ? [] : [[option.domainName, utf8(searchDomain)] as const]),
    [option.broadcastAddress, ipv4ToBytes(broadcastAddress(subnet))],
    ...(timeServers.length === 0 ? [] : [[option.ntpServer, list(timeServers)] as const]),
  ]
}

/** Always sets siaddr for a boot client: if siaddr is zero, EDK2 (UEFI) reads option 54 without checking it. */
const bootFields = (boot: DhcpBootResponse | undefined, ownAddress: Ipv4) =>
  boot === undefined
    ? { siaddr: unspecified, sname: '', file: '' }
    : { siaddr: ownAddress, sname: formatIpv4(ownAddress), file: boot.file }

/**
 * EDK2 sometimes writes a NUL after the value, which overwrites the next option. So the value ends with a NUL of its
 * own, and this option is sent last, except for the relay's option, which must be the very last.
 */
const bootFileOption = (boot: DhcpBootResponse | undefined): OptionList =>
  boot?.repeatsFile === true ? [[option.bootFile, utf8(`${boot.file}\0`)]] : []

function bootOptions(packet: DhcpPacket, boot: DhcpBootResponse | undefined): OptionList {
  if (boot === undefined) return []
  const machineId = packet.options.get(option.clientMachineId)
  const { vendorClass, vendorInformation, ipxe } = boot
  return [
    ...(vendorClass === undefined ? [] : [[option.vendorClass, utf8(vendorClass)] as const]),
    ...(vendorInformation === undefined
      ? []
      : [[option.vendorInformation, vendorInformation] as const]),
    ...(machineId?.length === 17 && machineId[0] === 0
      ? [[option.clientMachineId, machineId] as const]
      : []),
    ...(ipxe === undefined ? [] : [[option.ipxe, ipxe] as const]),
  ]
}

/** RFC 6842: the reply returns the client identifier unchanged. */
function echoedOptions(packet: DhcpPacket): OptionList {
  const identifier = packet.options.get(option.clientIdentifier)
  return identifier === undefined ? [] : [[option.clientIdentifier, identifier]]
}

/**
 * RFC 3046, section 2.2: the reply echoes the relay agent option as its last option. Some switches add this option even
 * though they are not relays.
 */
function relayOption(packet: DhcpPacket): OptionList {
  const relay = packet.options.get(option.relayAgent)
  return relay === undefined ? [] : [[option.relayAgent, relay]]
}

/**
 * The fields that a reply copies from the request. Node.js can neither add an entry to the ARP
 * table nor send raw frames. A client without an address is therefore answered by broadcast, and
 * the broadcast flag is set. All tested clients accept this. A relay can reach the client by unicast, so a relayed
 * reply keeps the client's own flag.
 */
const copiedFields = (packet: DhcpPacket) => ({
  op: 2 as const,
  xid: packet.xid,
  flags: isRelayed(packet) ? packet.flags : packet.flags | broadcastFlag,
  giaddr: packet.giaddr,
  chaddr: packet.chaddr,
})

/** Whether a relay has forwarded the packet from another link. */
export const isRelayed = ({ giaddr }: Pick<DhcpPacket, 'giaddr'>): boolean => giaddr !== unspecified

/** Where the reply to `packet` goes (RFC 2131, section 4.1). `ciaddr` is the address that the client uses. */
function destinationOf(packet: DhcpPacket, ciaddr: Ipv4): Destination {
  if (isRelayed(packet)) return { address: packet.giaddr, port: serverPort }
  return { address: ciaddr === unspecified ? limitedBroadcast : ciaddr, port: clientPort }
}

/**
 * Returns the longest DHCP message that the client can receive. Option 57 gives the maximum size of the whole IP
 * datagram. A value below 576 is raised to 576, which every host must accept. The value is also capped, because OVMF
 * sends 65280 and no link carries that much.
 */
function sizeMax(packet: DhcpPacket): number {
  const value = packet.options.get(option.maximumMessageSize)
  const announced = value?.length === 2 ? ((value[0] as number) << 8) | (value[1] as number) : 576
  return Math.min(Math.max(announced, 576), packetBytesMax) - udpAndIpHeaderBytes
}
