/** Decides how to answer a DHCP packet (RFC 2131, section 4.3). */
import { assertNever } from '../../../base/assert.ts'
import type { Mac } from '../hardware.ts'
import { ipv4FromBytes, isHostIn, unspecified } from '../../../base/network/ipv4.ts'
import type { Ipv4 } from '../../../base/network/ipv4.ts'
import { classifyClient, observedClient } from './client.ts'
import type { LinkContext, MachineDhcpState } from './link.ts'
import { option } from './options.ts'
import type { DhcpPacket } from './packet.ts'
import { addressReply, bootResponse, nakReply, proxyReply, serverIdentifierFor } from './reply.ts'
import type { Destination, Reply } from './reply.ts'

export type Decision =
  | { readonly kind: 'reply'; readonly reply: Reply }
  | { readonly kind: 'no-reply'; readonly reason: NoReplyReason }
  /**
   * The caller must create or renew the machine's binding (assigned address), and then decide again. This happens if:
   * - The machine has no binding on this link, or only an expired one.
   * - The machine starts, and may get back the reserved address that it has declined.
   * - The machine renews `address`, which was quarantined after a DECLINE with the machine's MAC address.
   */
  | {
      readonly kind: 'needs-binding'
      readonly mac: Mac
      readonly address: Ipv4 | undefined
    }
  /** The client found that another host uses its address (RFC 2131, section 4.3.3). */
  | { readonly kind: 'quarantine'; readonly mac: Mac; readonly address: Ipv4 }
  /** A DHCP server that does not belong to this cluster serves the link, and the client has chosen it. */
  | {
      readonly kind: 'foreign-server'
      readonly server: Ipv4
      readonly mac: Mac
      /** The address that the client gets from that server. Undefined if the packet does not show it. */
      readonly address: Ipv4 | undefined
    }

export type NoReplyReason =
  | 'not-a-request'
  | 'other-server-chosen'
  | 'unknown-machine'
  | 'no-requested-address'
  | 'off-link'
  | 'no-loader'
  | 'released'
  | 'declined-other-address'
  | 'does-not-fit'
  | 'proxy-mode'

const noReply = (reason: NoReplyReason): Decision => ({ kind: 'no-reply', reason })

/**
 * A pure function: the same packet, link and view give the same decision on every boot node. The packet must
 * have passed `findClientSubnet`.
 */
export function decide(packet: DhcpPacket, link: LinkContext, view: MachineDhcpState): Decision {
  const server = chosenServer(packet, link, view)
  if (server !== undefined && server !== unspecified && !link.servers.includes(server)) {
    return { kind: 'foreign-server', server, mac: packet.mac, address: chosenAddress(packet) }
  }
  if (packet.op !== 1) return noReply('not-a-request')
  switch (packet.messageType) {
    case 'discover':
      return decideDiscover(packet, link, view)
    case 'request':
      return decideRequest(packet, link, view, server)
    case 'inform':
      // The client itself claims this address, and the response goes to it. A response must never
      // leave the link.
      if (!isHostIn(link.subnet, packet.ciaddr)) return noReply('off-link')
      if (link.mode === 'proxy') return noReply('proxy-mode')
      return respondWith('ack', packet, undefined, link, view)
    case 'decline':
      return decideDecline(packet, link, view, server)
    case 'release':
      // The binding stays, so that the machine gets the same address when it returns.
      return noReply('released')
    case 'offer':
    case 'ack':
    case 'nak':
      return noReply('not-a-request')
    default:
      return assertNever(packet.messageType)
  }
}

/**
 * The server that the packet names. A relay that is named instead stands for all servers behind it, so only the requested
 * address shows whose offer the client has taken.
 */
function chosenServer(
  packet: DhcpPacket,
  link: LinkContext,
  { binding }: MachineDhcpState,
): Ipv4 | undefined {
  const server = ipv4FromBytes(packet.options.get(option.serverIdentifier))
  if (server !== serverIdentifierFor(packet, link)) return server
  const address = chosenAddress(packet)
  const isOtherOffer = binding !== undefined && address !== undefined && address !== binding.address
  return isOtherOffer ? server : link.ownAddress
}

/**
 * The address that a REQUEST asks for, if the client has no address yet. `findClientSubnet` requires that packet to
 * come from 0.0.0.0, and a container cannot use that source address. So no container can claim an address for another
 * machine.
 */
function chosenAddress({ messageType, ciaddr, options }: DhcpPacket): Ipv4 | undefined {
  if (messageType !== 'request' || ciaddr !== unspecified) return undefined
  return ipv4FromBytes(options.get(option.requestedAddress))
}

/**
 * Answers a request to port 4011, where PXE firmware with an address asks for its boot file. `client` is the
 * sender. The packet must have passed `findClientSubnet`.
 */
export function decideBootServerRequest(
  packet: DhcpPacket,
  client: Destination,
  link: LinkContext,
  view: MachineDhcpState,
): Decision {
  const { op, messageType, ciaddr } = packet
  if (op !== 1 || (messageType !== 'request' && messageType !== 'inform')) {
    return noReply('not-a-request')
  }
  if (!isHostIn(link.subnet, ciaddr)) return noReply('off-link')
  const response = bootResponse(classifyClient(packet), packet, view, link)
  if (response === 'no-loader') return noReply('no-loader')
  if (response === 'no-boot') return noReply('proxy-mode')
  return replyIfFits(proxyReply(packet, response, link, client))
}

function decideDiscover(packet: DhcpPacket, link: LinkContext, view: MachineDhcpState): Decision {
  const response = bootResponse(classifyClient(packet), packet, view, link)
  // Firmware for which there is no loader gets no reply. This check comes before the binding is created,
  // so that such firmware uses up no address.
  if (response === 'no-loader') return noReply('no-loader')
  if (link.mode === 'proxy') {
    // An operating system needs no boot file. The initramfs sends this packet only to show that its machine is still
    // booting. The initramfs would accept a proxy offer, although the offer has no address.
    return response === 'no-boot' || observedClient(packet) === 'os'
      ? noReply('proxy-mode')
      : replyIfFits(proxyReply(packet, response, link))
  }
  const { binding } = view
  if (binding === undefined || binding.isExpired || !isHostIn(link.subnet, binding.address)) {
    return needsBinding(packet, undefined)
  }
  // A renewal never changes the address, because the machine is at work.
  if (binding.isReservationDue) return needsBinding(packet, undefined)
  return respondWith('offer', packet, binding.address, link, view)
}

const needsBinding = ({ mac }: DhcpPacket, address: Ipv4 | undefined): Decision => ({
  kind: 'needs-binding',
  mac,
  address,
})

/**
 * Answers a REQUEST (RFC 2131, section 4.3.2). It is refused only when a committed binding contradicts it, or when the
 * address belongs to another network. A server that refuses every unknown address can disconnect a whole site after a
 * failover.
 */
function decideRequest(
  packet: DhcpPacket,
  link: LinkContext,
  view: MachineDhcpState,
  server: Ipv4 | undefined,
): Decision {
  if (server !== undefined && server !== link.ownAddress) {
    return noReply('other-server-chosen')
  }
  // Without option 54 (server identifier), the client is renewing, rebinding or restarting, and any boot node may
  // answer.
  const requested = ipv4FromBytes(packet.options.get(option.requestedAddress))
  const claimedAddress = packet.ciaddr === unspecified ? requested : packet.ciaddr
  // In proxy mode, a machine can still renew an address that this cluster assigned earlier. After a restart, the
  // machine gets its address from the other DHCP server.
  if (link.mode === 'proxy' && server === undefined && packet.ciaddr === unspecified) {
    return noReply('proxy-mode')
  }
  if (claimedAddress === undefined || claimedAddress === unspecified)
    return noReply('no-requested-address')
  // Send no NAK for an address in another subnet of this cluster: another boot node might serve that subnet on this
  // link, and confirm the address.
  const isInCluster = link.clusterSubnets.some((subnet) => isHostIn(subnet, claimedAddress))
  if (isInCluster && !isHostIn(link.subnet, claimedAddress)) return noReply('off-link')
  // The machine has moved here from another network. A NAK gets it a new address sooner than a timeout would.
  if (packet.ciaddr === unspecified && !isHostIn(link.subnet, claimedAddress)) {
    return refuse(packet, 'this address belongs to another network', link)
  }
  const { binding, declined } = view
  // The machine renews an address that was declined with its MAC address. The machine itself uses the address, so the
  // DECLINE was false, and the binding is restored.
  if (declined !== undefined && packet.ciaddr === declined && isHostIn(link.subnet, declined)) {
    return needsBinding(packet, declined)
  }
  if (binding === undefined) return noReply('unknown-machine')
  // The machine is bound on another link. The boot node of that link has to answer.
  if (!isHostIn(link.subnet, binding.address)) return noReply('off-link')
  if (claimedAddress !== binding.address) {
    return refuse(packet, 'this machine is bound to another address', link)
  }
  if (binding.isExpired) return needsBinding(packet, undefined)
  return respondWith('ack', packet, binding.address, link, view)
}

/** In proxy mode, only the other DHCP server sends NAKs. */
const refuse = (packet: DhcpPacket, reason: string, link: LinkContext): Decision =>
  link.mode === 'proxy' ? noReply('proxy-mode') : replyIfFits(nakReply(packet, reason, link))

const replyIfFits = (reply: Reply | undefined): Decision =>
  reply === undefined ? noReply('does-not-fit') : { kind: 'reply', reply }

function decideDecline(
  packet: DhcpPacket,
  link: LinkContext,
  view: MachineDhcpState,
  server: Ipv4 | undefined,
): Decision {
  if (server !== undefined && server !== link.ownAddress) {
    return noReply('other-server-chosen')
  }
  const address = ipv4FromBytes(packet.options.get(option.requestedAddress))
  // A machine may decline only its own address, never the address of another machine.
  if (address === undefined || view.binding?.address !== address) {
    return noReply('declined-other-address')
  }
  return { kind: 'quarantine', mac: packet.mac, address }
}

function respondWith(
  message: 'offer' | 'ack',
  packet: DhcpPacket,
  yiaddr: Ipv4 | undefined,
  link: LinkContext,
  view: MachineDhcpState,
): Decision {
  const response = bootResponse(classifyClient(packet), packet, view, link)
  if (response === 'no-loader') return noReply('no-loader')
  return replyIfFits(addressReply(message, packet, yiaddr, response, view, link))
}
