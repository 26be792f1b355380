/**
 * Firewall rules that keep containers away from ports of the cluster's machines. A container's packets are
 * masqueraded with the address of its machine. So the receiver cannot tell whether a machine or one of
 * its containers sent the packet, and only the sending machine can block it.
 *
 * The rules apply to packets that enter through the bridges of the container engine, and they only drop. They are in
 * the table `mangle`, which packets pass before `filter`. So no ACCEPT or RETURN of the operator or the engine skips
 * them, and a reload of `filter` does not remove them.
 */
import { jangadaBridgePrefix } from '../docker/bridges.ts'
import { ensureChains, type RunProgram, type TableChains } from './iptables.ts'

/** The input for the rules. All addresses are IPv4, because the listeners use only IPv4. */
export interface ContainerFirewallConfig {
  /** This machine's interfaces to its containers, such as `docker0`. */
  readonly bridges: readonly string[]
  readonly peerPort: number
  /** The addresses of the machines that serve DHCP and TFTP. */
  readonly bootNodes: readonly string[]
  /** Whether this machine serves DHCP and TFTP. If false, a unit may publish those ports. */
  readonly servesBoot: boolean
  /** Whether DHCP relays forward packets to the boot nodes. */
  readonly hasRelays: boolean
}

/** Writes the rules. Resolves and rejects as `ensureChains` does. */
export function applyContainerFirewall(
  config: ContainerFirewallConfig,
  run?: RunProgram,
): Promise<boolean> {
  const jumps = ['INPUT', 'FORWARD'].map((from) => ({ from, to: `JANGADA-${from}`, before: /^/ }))
  return ensureChains([{ table: 'mangle', chains: chainsFor(config), jumps }], run)
}

/** Accepts only names that are unambiguous in a rule. For example, `+` would be a wildcard. */
const isInterfaceName = (name: string): boolean => /^[\w.:-]{1,15}$/.test(name)

const toPort = (protocol: 'tcp' | 'udp', port: number): string =>
  `-p ${protocol} -m ${protocol} --dport ${port}`

function chainsFor(config: ContainerFirewallConfig): TableChains['chains'] {
  const { peerPort, bootNodes, servesBoot, hasRelays } = config
  // Block UDP too: discovery broadcasts use the peer port.
  const peer = [toPort('tcp', peerPort), toPort('udp', peerPort)]
  const boot = [67, 69, 4011].map((port) => toPort('udp', port))
  // With relays, drop all new traffic to port 67: ISC's dhcrelay picks up any such packet, whatever its destination,
  // and hides the original sender. Replies from a DHCP server in a container are still allowed, because they
  // belong to established connections.
  const toRelays = hasRelays ? [`${toPort('udp', 67)} -m conntrack --ctstate NEW`] : []
  const bridges = [
    ...config.bridges.filter(
      (name) => isInterfaceName(name) && !name.startsWith(jangadaBridgePrefix),
    ),
    `${jangadaBridgePrefix}+`,
  ]
  return {
    'JANGADA-INPUT': bridges.flatMap((bridge) =>
      [...peer, ...(servesBoot ? boot : toRelays)].map((match) => `-i ${bridge} ${match} -j DROP`),
    ),
    'JANGADA-FORWARD': bridges.flatMap((bridge) => [
      // The peer port is closed at every address, because no list of a machine's addresses is complete: it may gain
      // one at any time, or be behind NAT. Containers still reach each other. A packet through the overlay to another
      // machine meets the INPUT rules there.
      ...peer.map((match) => `-i ${bridge} ! -o ${bridge} ${match} -j DROP`),
      ...boot.map((match) => `-i ${bridge} ${match} -j JANGADA-BOOT`),
      ...toRelays.map((match) => `-i ${bridge} ${match} -j DROP`),
    ]),
    'JANGADA-BOOT': bootNodes.map((address) => `-d ${address}/32 -j DROP`),
  }
}
