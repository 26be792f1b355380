/**
 * Finds the subnet of a DHCP client, and checks that the packet really comes from that client. DHCP has no
 * authentication, and a packet may claim any MAC address. But the IP source address tells three cases apart:
 *
 * - 0.0.0.0 is the source of a client without an address. No router and no NAT forwards such a packet, so it
 *   comes from a link of this node. systemd-networkd also uses this source when it rebinds.
 * - A relay forwards the packets of clients on another link, and adds an address that identifies that link. The source
 *   is one of the relay's own addresses. An operator must list the relays' source addresses, because anybody can claim
 *   to be a relay.
 * - Any other source must be the address that the client says it owns (`ciaddr`). The packets of a container
 *   leave its host with the host's address, so a container can at most renew its host's own lease.
 */
import { isHostIn, isIn, unspecified } from '../../../base/network/ipv4.ts'
import type { Ipv4, Subnet } from '../../../base/network/ipv4.ts'
import type { DhcpPacket } from './packet.ts'
import { clientPort, type Destination, isRelayed, relayAddress } from './reply.ts'

/** A subnet whose clients reach the boot nodes through relays. */
export interface SubnetWithRelays extends Subnet {
  /** The addresses from which the relays send. */
  readonly relays: readonly Ipv4[]
}

export type SenderFault =
  /**
   * `unknown-relay`: the sender is not among the `relays` of the subnet that the packet asks for. `sender-mismatch`:
   * the source address or port is not one that this client would use.
   */
  'unknown-relay' | 'sender-mismatch'

/** The subnet of the client, or the reason to drop the packet before `decide`. */
export type ClientSubnet<S> =
  | { readonly kind: 'found'; readonly subnet: S }
  | { readonly kind: 'refused'; readonly fault: SenderFault }

/**
 * `linkSubnet` is the subnet of the link on which this node has received the packet, and `relayed` are the subnets
 * behind relays.
 */
export function findClientSubnet<S extends Subnet>(
  packet: DhcpPacket,
  from: Destination,
  linkSubnet: S,
  relayed: readonly (S & SubnetWithRelays)[],
): ClientSubnet<S> {
  const refused = (fault: SenderFault): ClientSubnet<S> => ({ kind: 'refused', fault })
  if (isRelayed(packet)) {
    const address = relayAddress(packet, linkSelectionCode) ?? packet.giaddr
    const subnet = relayed.find((each) => isIn(each, address))
    return subnet?.relays.includes(from.address) === true
      ? { kind: 'found', subnet }
      : refused('unknown-relay')
  }
  if (from.address === unspecified) {
    return from.port === clientPort
      ? { kind: 'found', subnet: linkSubnet }
      : refused('sender-mismatch')
  }
  const { messageType, ciaddr } = packet
  const mayHaveAddress =
    messageType === 'request' || messageType === 'release' || messageType === 'inform'
  if (!mayHaveAddress || ciaddr !== from.address) return refused('sender-mismatch')
  // A client behind a relay sends renewals directly to this node, so its subnet is found from its address.
  const relayedSubnet = isHostIn(linkSubnet, ciaddr)
    ? undefined
    : relayed.find((each) => isHostIn(each, ciaddr))
  return { kind: 'found', subnet: relayedSubnet ?? linkSubnet }
}

/**
 * The sub-option of option 82 with an address of the client's subnet, or the subnet itself (RFC 3527). Relays send it
 * when `giaddr` is not on the client's subnet.
 */
const linkSelectionCode = 5
