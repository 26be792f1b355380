/**
 * Finds out whether another DHCP server serves a link. A boot node sends a DISCOVER as a client does, but from its
 * own address. The boot nodes of this cluster do not answer such a packet (`findClientSubnet`), and other servers
 * do.
 */
import { fromHex } from '../../../base/encoding/bytes.ts'
import type { Mac } from '../hardware.ts'
import { ipv4FromBytes, unspecified } from '../../../base/network/ipv4.ts'
import type { Ipv4 } from '../../../base/network/ipv4.ts'
import type { DhcpMode } from './link.ts'
import { messageType, option } from './options.ts'
import { decodePacket, encodePacket } from './packet.ts'

/** Asks for a response by broadcast, because the node does not use the address that it is offered. */
const broadcastFlag = 0x8000

export function encodeProbe(mac: Mac, xid: number): Uint8Array {
  const chaddr = new Uint8Array(16)
  chaddr.set(fromHex(mac.replaceAll(':', '')))
  return encodePacket({
    op: 1,
    xid,
    flags: broadcastFlag,
    ciaddr: unspecified,
    yiaddr: unspecified,
    siaddr: unspecified,
    giaddr: unspecified,
    chaddr,
    sname: '',
    file: '',
    options: [
      [option.messageType, new Uint8Array([messageType.discover])],
      [option.parameterRequestList, new Uint8Array([option.subnetMask, option.router])],
    ],
  })
}

/**
 * The server that offers an address in `response`. Undefined if `response` is anything other than an offer for this
 * probe. `from` is the sender, and is used if the offer has no server identifier (option 54).
 */
export function findOfferingServer(
  response: Uint8Array,
  from: Ipv4,
  probe: { readonly mac: Mac; readonly xid: number },
): Ipv4 | undefined {
  const decoded = decodePacket(response)
  if (decoded.kind !== 'packet') return undefined
  const { op, xid, mac, messageType: type, yiaddr, options } = decoded.packet
  const isOffer = op === 2 && type === 'offer' && yiaddr !== unspecified
  if (!isOffer || xid !== probe.xid || mac !== probe.mac) return undefined
  return ipv4FromBytes(options.get(option.serverIdentifier)) ?? from
}

/** This node's knowledge of other DHCP servers on a link. */
export interface OtherServer {
  readonly mode: DhcpMode
  /** The server that assigns the addresses, while there is one. */
  readonly server: Ipv4 | undefined
  /** The number of unanswered probes since `server` was last seen. */
  readonly missedProbes: number
}

/**
 * This node must not assign addresses until the first probe has ended, because another server may be assigning them. A
 * machine that boots in the meantime repeats its request. `server` is the server that answered before this node
 * restarted. The node assumes that this server still exists, because after a power cut the server might start later
 * than the node.
 */
export const initialOtherServer = (server: Ipv4 | undefined): OtherServer => ({
  mode: 'proxy',
  server,
  missedProbes: 0,
})

/**
 * The number of unanswered probes after which this node takes over from the other server. A restarting server keeps its
 * leases, so if this node assigned addresses meanwhile, some would be used twice. The number is high enough that the
 * probes outlast a restart of that server.
 */
export const missedProbesMax = 5

/** The state after a probe. `server` is the server that answered it, or undefined if none did. */
export function updateAfterProbe(before: OtherServer, server: Ipv4 | undefined): OtherServer {
  if (server !== undefined) return { mode: 'proxy', server, missedProbes: 0 }
  const missedProbes = before.missedProbes + 1
  return before.server !== undefined && missedProbes < missedProbesMax
    ? { ...before, missedProbes }
    : { mode: 'full', server: undefined, missedProbes: 0 }
}

/**
 * The state while an operator has set the mode. The node does not probe then, so it must probe again before it assigns
 * addresses with `dhcp=auto`. With `full`, the operator has declared the known server gone, and one unanswered probe
 * confirms that.
 */
export const updateWithoutProbes = ({ server }: OtherServer, setting: DhcpMode): OtherServer => ({
  ...initialOtherServer(server),
  missedProbes: setting === 'full' ? missedProbesMax - 1 : 0,
})
