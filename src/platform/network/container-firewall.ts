/**
 * Firewall rules that keep containers away from ports of the cluster's machines. A container's packets are
 * masqueraded with the address of its machine. So the receiver cannot tell whether a machine or one of
 * its containers sent the packet, and only the sending machine can block it.
 *
 * The rules apply to packets that enter through the bridges of the container engine. They match only the destination
 * addresses of the cluster's machines, so that containers can still reach those ports on hosts outside the cluster.
 * Packets to this machine go through the INPUT chain. Packets to other machines go through DOCKER-USER, Docker's chain
 * for custom rules.
 */
import { overlayLinkPrefix } from '../../base/network/overlay.ts'
import { runCommand } from '../commands.ts'
import { jangadaBridgePrefix } from '../docker/bridges.ts'

/** The input for the rules. All addresses are IPv4, because the listeners use only IPv4. */
export interface ContainerFirewallConfig {
  /** This machine's interfaces to its containers, such as `docker0`. */
  readonly bridges: readonly string[]
  readonly peerPort: number
  /** The addresses of all machines of the cluster. */
  readonly machines: readonly string[]
  /** The addresses of the machines that serve DHCP and TFTP. */
  readonly bootNodes: readonly string[]
  /** Whether this machine serves DHCP and TFTP. If false, a unit may publish those ports. */
  readonly servesBoot: boolean
  /** Whether DHCP relays forward packets to the boot nodes. */
  readonly hasRelays: boolean
}

/** Runs a program to its end and resolves with its output. */
export type RunProgram = (
  program: string,
  args: readonly string[],
  input: string,
) => Promise<string>

const timeoutMs = 10_000
/** Seconds to wait for another program that changes the rules. */
const waitForLock = ['-w', '5']
const chains = ['JANGADA-INPUT', 'JANGADA-FORWARD', 'JANGADA-PEERS', 'JANGADA-BOOT'] as const

const runLocally: RunProgram = (program, args, input) =>
  runCommand(program, args, { timeoutMs, input })

export class ContainerFirewall {
  readonly #run: RunProgram
  /** The rules that this process has written. */
  #written: string | undefined

  constructor(run: RunProgram = runLocally) {
    this.#run = run
  }

  /**
   * Writes the rules if they differ from the existing ones, all in one step. The rules of other programs stay
   * as they are. Resolves with true if it wrote the rules, and with false if they were up to date. Rejects with
   * JGD_COMMAND_FAILED, for example without iptables.
   */
  async apply(config: ContainerFirewallConfig): Promise<boolean> {
    const rules = rulesFor(config)
    const existing = (await this.#run('iptables', [...waitForLock, '-S'], '')).split('\n')
    const forwardHook = existing.includes('-N DOCKER-USER') ? 'DOCKER-USER' : 'FORWARD'
    const missingJumps = [
      ['INPUT', 'JANGADA-INPUT'],
      [forwardHook, 'JANGADA-FORWARD'],
    ].filter(([hook, chain]) => !existing.includes(`-A ${hook} -j ${chain}`))
    // `iptables -S` normalizes the rules that it prints, so compare only the rule count.
    const isComplete =
      existing.filter((line) => line.startsWith('-A JANGADA-')).length === rules.length
    const text = rules.join('\n')
    if (missingJumps.length === 0 && isComplete && this.#written === text) return false
    const input = [
      '*filter',
      // This creates a chain, or empties it.
      ...chains.map((chain) => `:${chain} - [0:0]`),
      ...rules,
      ...missingJumps.map(([hook, chain]) => `-I ${hook} -j ${chain}`),
      'COMMIT\n',
    ].join('\n')
    await this.#run('iptables-restore', [...waitForLock, '--noflush'], input)
    this.#written = text
    return true
  }
}

/** Accepts only names that are unambiguous in a rule. For example, `+` would be a wildcard. */
const isInterfaceName = (name: string): boolean => /^[\w.:-]{1,15}$/.test(name)

/**
 * Docker drops traffic between its bridges, and from other machines to a container. These rules allow that traffic for
 * the overlay and its service ports. `overlay/rules.ts` decides which packets get this far.
 */
const overlayRules = [
  `-A JANGADA-FORWARD -i ${overlayLinkPrefix}+ -o ${overlayLinkPrefix}+ -j ACCEPT`,
  `-A JANGADA-FORWARD -i ${overlayLinkPrefix}+ -m conntrack --ctstate DNAT -j ACCEPT`,
  `-A JANGADA-FORWARD -o ${overlayLinkPrefix}+ -m conntrack --ctstate DNAT -j ACCEPT`,
]

function rulesFor(config: ContainerFirewallConfig): readonly string[] {
  const { peerPort, machines, bootNodes, servesBoot, hasRelays } = config
  // Block UDP too: discovery broadcasts use the peer port.
  const peer = [`-p tcp --dport ${peerPort}`, `-p udp --dport ${peerPort}`]
  const boot = ['-p udp --dport 67', '-p udp --dport 69', '-p udp --dport 4011']
  // With relays, drop all new traffic to port 67: ISC's dhcrelay picks up any such packet, whatever its destination,
  // and hides the original sender. Replies from a DHCP server in a container are still allowed, because they
  // belong to established connections.
  const toRelays = hasRelays ? ['-p udp --dport 67 -m conntrack --ctstate NEW'] : []
  const unmanagedBridges = config.bridges.filter(
    (name) => isInterfaceName(name) && !name.startsWith(jangadaBridgePrefix),
  )
  const bridgeRules = [...unmanagedBridges, `${jangadaBridgePrefix}+`].flatMap((bridge) => [
    ...[...peer, ...(servesBoot ? boot : toRelays)].map(
      (match) => `-A JANGADA-INPUT -i ${bridge} ${match} -j DROP`,
    ),
    // The long lists of addresses are searched only for packets to these ports.
    ...peer.map((match) => `-A JANGADA-FORWARD -i ${bridge} ${match} -j JANGADA-PEERS`),
    ...boot.map((match) => `-A JANGADA-FORWARD -i ${bridge} ${match} -j JANGADA-BOOT`),
    ...toRelays.map((match) => `-A JANGADA-FORWARD -i ${bridge} ${match} -j DROP`),
  ])
  return [
    ...bridgeRules,
    ...overlayRules,
    ...machines.map((address) => `-A JANGADA-PEERS -d ${address} -j DROP`),
    ...bootNodes.map((address) => `-A JANGADA-BOOT -d ${address} -j DROP`),
  ]
}
