/**
 * The input for answering a DHCP packet: the settings of the client's link, and the facts about the client.
 */
import type { Mac } from '../hardware.ts'
import type { Ipv4, Subnet } from '../../../base/network/ipv4.ts'
import type { Loaders } from '../profiles/profile.ts'

/** The settings that the machines of a subnet get together with their address. */
export interface NetworkSettings {
  readonly router: Ipv4 | undefined
  readonly nameServers: readonly Ipv4[]
  readonly timeServers: readonly Ipv4[]
  /** The domain in which machines look up names without a dot. */
  readonly searchDomain: string | undefined
  readonly leaseSeconds: number
}

/**
 * `full`: this cluster assigns addresses on the link. `proxy`: another DHCP server assigns them, and this cluster
 * adds only the boot options (ProxyDHCP in the specification PXE 2.1).
 */
export type DhcpMode = 'full' | 'proxy'

export interface LinkContext extends NetworkSettings {
  readonly mode: DhcpMode
  /** The boot node's address, for siaddr, the host in URLs and, unless a relay overrides it, option 54. */
  readonly ownAddress: Ipv4
  /** The subnet of the client. The boot node is on a different subnet if a relay has forwarded the packet. */
  readonly subnet: Subnet
  /** The port that serves `/boot/…` over plain HTTP. */
  readonly httpPort: number
  /**
   * The addresses of all boot nodes of this cluster. Any other DHCP server on the link is foreign.
   */
  readonly servers: readonly Ipv4[]
  /** The subnets that this cluster's boot nodes serve. Another node may be serving one of them on this link. */
  readonly clusterSubnets: readonly Subnet[]
}

/** The address of a machine on this link. */
export interface Binding {
  readonly mac: Mac
  readonly address: Ipv4
  /**
   * The machine has not used the address for so long that another machine may get it soon. The binding must
   * therefore be renewed in the store before the machine gets a response.
   */
  readonly isExpired: boolean
  /** The machine has declined its reserved address, and may now try it again. */
  readonly isReservationDue?: true
}

/** The cluster's facts about the machine that sent the DHCP packet. */
export interface MachineDhcpState {
  readonly binding: Binding | undefined
  /**
   * The address that the machine claims in the packet. Set only if the machine earlier sent a DECLINE for that address,
   * and no other machine is bound to it.
   */
  readonly declined: Ipv4 | undefined
  readonly hostname: string | undefined
  readonly loaders: Loaders
}
