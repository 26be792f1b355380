/** Finds the link over which a machine booted, so that it can boot other machines there. */
import { isHostIn, parseIpv4, type Ipv4 } from '../../base/network/ipv4.ts'

/** A network interface with its IPv4 address. */
interface LinkWithAddress {
  readonly name: string
  readonly mac: string
  readonly address: string
  readonly prefixLength: number
}

export interface BootOrigin {
  /** The boot node that gave this machine its boot files; undefined if the machine started from its disk. */
  readonly server: Ipv4 | undefined
  /** The MAC address of the network card from which the machine booted, in lower case with colons. */
  readonly mac: string | undefined
}

/**
 * Returns the link whose subnet contains the boot node. Otherwise returns the card from which the machine booted. The
 * subnet is tried first because the right link may be a VLAN or a bond on top of that card. If neither is found, there
 * is no boot link: this machine must not serve DHCP on an arbitrary network.
 */
export function findBootLink<L extends LinkWithAddress>(
  links: readonly L[],
  { server, mac }: BootOrigin,
): L | undefined {
  const hasServer = ({ address: text, prefixLength }: L): boolean => {
    const address = parseIpv4(text)
    if (server === undefined || address === undefined) return false
    return isHostIn({ address, prefixLength }, server)
  }
  return links.find(hasServer) ?? links.find((link) => link.mac === mac)
}
