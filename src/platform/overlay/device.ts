/**
 * Implements `ports/OverlayDevice` with iproute2, nftables, iptables, `conntrack` and `wg`. Address learning is off on the VXLAN
 * device: each peer has a route, a neighbour entry and a forwarding entry, as in flannel.
 */
import { existsSync } from 'node:fs'
import { readdir, writeFile } from 'node:fs/promises'
import { CoalescedTask } from '../../base/concurrency/coalesced-task.ts'
import { describeError } from '../../base/errors.ts'
import { isIn, parseIpv4, type Subnet } from '../../base/network/ipv4.ts'
import {
  type Destination,
  type NetworkTables,
  overlayLinkPrefix,
  type OverlayMachine,
  overlayMtu,
  type OverlayTables,
  vxlanDevice,
  vxlanPort,
  wireguardDevice,
} from '../../base/network/overlay.ts'
import type { OverlayDevice } from '../../ports/network/overlay.ts'
import { runCommand } from '../commands.ts'
import { readTextIfExists } from '../files/file-tree.ts'
import { deleteConnections } from '../network/conntrack.ts'
import { ensureChains } from '../network/iptables.ts'
import {
  checkConnections,
  deleteFlowsFrom,
  deleteStrayFlows,
  resetConnections,
} from './connections.ts'
import { engineExemptions } from './engine-exemptions.ts'
import {
  ipv6Rules,
  ipv6Table,
  networkRules,
  networksTable,
  staleVirtualConnections,
} from './network-rules.ts'
import { NftTable } from './nft-table.ts'
import { probe } from './probe.ts'
import { routingRuleChanges } from './routing-rules.ts'
import {
  forwardingTo,
  macOf,
  markOf,
  openedUdpPorts,
  overlayRules,
  overlayTable,
  routesTo,
  routeTable,
  stalePortConnections,
} from './rules.ts'
import { connectWireguardPeers, isWireguardIntact, setUpWireguard } from './wireguard.ts'
import { parseRoutes } from '../network/routes.ts'

const timeoutMs = 30_000
const settingsDirectory = '/proc/sys/net/ipv4/conf'

const run = (program: string, args: string, input = ''): Promise<string> =>
  runCommand(program, args.split(' '), { timeoutMs, input })

const nft = (args: string, input?: string): Promise<string> => run('nft', args, input)

const batch = async (program: string, lines: readonly string[]): Promise<void> => {
  if (lines.length > 0) await run(program, '-batch -', `${lines.join('\n')}\n`)
}

const succeeds = (command: Promise<unknown>): Promise<boolean> =>
  command.then(
    () => true,
    () => false,
  )

const containersOf = ({ networks }: NetworkTables): ReadonlySet<string> =>
  new Set(networks.flatMap(({ sources }) => sources))

export class KernelOverlay implements OverlayDevice {
  readonly probe = probe
  readonly setUpEncryption = setUpWireguard
  readonly #overlayTable = new NftTable(overlayTable, nft)
  readonly #networksTable = new NftTable(networksTable, nft)
  readonly #ipv6Table = new NftTable(ipv6Table, nft)
  /** The machines that the devices and routes are set up for, as text. Undefined when the kernel's state is unknown. */
  #machines: string | undefined
  #networks: NetworkTables | undefined
  /** The tables of the last `apply` that has succeeded. */
  #tables: OverlayTables | undefined
  /**
   * Pending `conntrack` deletions. Each makes the kernel list all its connections, so they run in the background and
   * do not delay the next `apply`.
   */
  readonly #staleConnections = new Set<string>()
  readonly #openedUdpPorts = new Set<number>()
  /** The addresses of this machine's containers that have ended. */
  readonly #endedContainers = new Set<string>()
  readonly #deleteTask = new CoalescedTask(async () => {
    const filters = [...this.#staleConnections]
    this.#staleConnections.clear()
    const ports = new Set(this.#openedUdpPorts)
    this.#openedUdpPorts.clear()
    const ended = new Set(this.#endedContainers)
    this.#endedContainers.clear()
    // Failures are ignored, because the overlay works without conntrack.
    await succeeds(deleteConnections(filters))
    await succeeds(deleteStrayFlows(ports, this.#tables))
    await succeeds(deleteFlowsFrom(ended))
  })
  readonly #codeDirectory: string

  /** See `loadKoffi` for `codeDirectory`. */
  constructor(codeDirectory: string) {
    this.#codeDirectory = codeDirectory
  }

  async apply(tables: OverlayTables): Promise<void> {
    const { own, publicKey, peers } = tables
    const machines = JSON.stringify([own, publicKey, peers])
    const haveMachinesChanged = machines !== this.#machines
    this.#machines = undefined
    // The jump to the operator's rules must exist before a service port opens, even if the engine has not started.
    if (haveMachinesChanged) await ensureChains(engineExemptions(own.subnet))
    // Apply the nftables rules before the device is created, so that its traffic is never unfiltered.
    await this.#networksTable.apply()
    if (existsSync('/proc/sys/net/ipv6')) await this.#ipv6Table.apply(ipv6Rules)
    await this.#overlayTable.apply(overlayRules(tables, await findUplinks(own)))
    if (haveMachinesChanged) {
      await setUpDevice(tables)
      await connectPeers(tables)
      if (publicKey !== undefined) {
        await loosenReversePathFilter(wireguardDevice)
        await connectWireguardPeers(tables)
      }
    }
    for (const port of openedUdpPorts(haveMachinesChanged ? undefined : this.#tables, tables))
      this.#openedUdpPorts.add(port)
    this.#deleteLater(stalePortConnections(this.#tables ?? tables, tables))
    this.#machines = machines
    this.#tables = tables
  }

  async applyNetworks(tables: NetworkTables): Promise<void> {
    await this.#networksTable.apply(networkRules(tables))
    for (const address of containersOf(this.#networks ?? tables).difference(containersOf(tables)))
      this.#endedContainers.add(address)
    this.#deleteLater(staleVirtualConnections(this.#networks ?? tables, tables))
    this.#networks = tables
  }

  #deleteLater(filters: readonly string[]): void {
    for (const filter of filters) this.#staleConnections.add(filter)
    this.#deleteTask.request()
  }

  async isIntact(): Promise<boolean> {
    const tables = this.#tables
    if (tables === undefined) return true
    const results = await Promise.all([
      matchesKernel(tables).catch(() => false),
      this.#overlayTable.isIntact(),
      this.#networksTable.isIntact(),
      this.#ipv6Table.isIntact(),
    ])
    if (results.includes(false)) this.#machines = undefined
    return !results.includes(false)
  }

  async listeningPorts(): Promise<ReadonlySet<string>> {
    const lines = await run('ss', '--no-header --listening --numeric --tcp --udp')
    // Ignore listeners on loopback addresses other than 127.0.0.1, such as systemd-resolved. Service ports do not
    // answer there.
    const found = lines.matchAll(/^(tcp|udp)(?:\s+\S+){3}\s+(?!127\.(?!0\.0\.1[:%]))\S+:(\d+)\s/gm)
    return new Set(found.map(([, protocol, port]) => `${port}/${protocol}`))
  }

  async restoreExemptions(): Promise<void> {
    if (this.#tables !== undefined) await ensureChains(engineExemptions(this.#tables.own.subnet))
  }

  async prepareBridge(name: string): Promise<void> {
    await setInterfaceOption(name, 'route_localnet', '1')
    // With br_netfilter, a bridge sends a translated packet back to its sender only in hairpin mode.
    const directory = `/sys/class/net/${name}/brif`
    for (const port of await readdir(directory)) {
      if ((await readTextIfExists(`${directory}/${port}/hairpin_mode`))?.trim() === '0')
        await succeeds(run('bridge', `link set dev ${port} hairpin on`))
    }
  }

  resetConnections(destinations: readonly Destination[], willRetry = false): Promise<void> {
    return resetConnections(destinations, this.#codeDirectory, willRetry)
  }

  checkConnections(destinations: readonly Destination[]): Promise<void> {
    return checkConnections(destinations, this.#codeDirectory)
  }

  otherRoutes(): Promise<readonly Subnet[]> {
    return readOtherRoutes()
  }

  async routedAddresses(): Promise<ReadonlySet<string>> {
    const shown = await run('ip', `-4 route show table all dev ${vxlanDevice}`).catch(
      (error: unknown) => {
        if (describeError(error).includes('Cannot find device')) return ''
        throw error
      },
    )
    return new Set(shown.match(/\d+(\.\d+){3}/g))
  }
}

const readOtherRoutes = async (): Promise<ReturnType<typeof parseRoutes>> =>
  parseRoutes((await readTextIfExists('/proc/net/route')) ?? '').filter(
    // Prefixes shorter than /8 count as default routes, because a VPN replaces the default route with two /1 routes.
    ({ device, prefixLength }) => !device.startsWith(overlayLinkPrefix) && prefixLength >= 8,
  )

/** The interfaces with the most specific routes to the machine's own network. */
async function findUplinks({ address }: OverlayMachine): Promise<readonly string[]> {
  const own = parseIpv4(address)
  const routes = (await readOtherRoutes()).filter((each) => own !== undefined && isIn(each, own))
  const longest = Math.max(...routes.map(({ prefixLength }) => prefixLength))
  const names = routes.flatMap((each) => (each.prefixLength === longest ? each.device : []))
  return [...new Set(names)].filter((name) => /^[\w.-]+$/.test(name))
}

/** Rejects if the device is missing. */
async function matchesKernel(tables: OverlayTables): Promise<boolean> {
  const { peers, publicKey } = tables
  // Check the routes and rules, because a restart of systemd-networkd removes other programs' routes and rules.
  const [routes, rules] = await Promise.all([listRoutes(), listRoutingRules()])
  return (
    routes.length === peers.length &&
    routingRuleChanges(tables, rules).length === 0 &&
    !(await hasStrictReversePathFilter(vxlanDevice)) &&
    (publicKey === undefined || !(await hasStrictReversePathFilter(wireguardDevice))) &&
    (await isWireguardIntact(tables))
  )
}

const readInterfaceOption = async (name: string, option: string): Promise<string | undefined> =>
  (await readTextIfExists(`${settingsDirectory}/${name}/${option}`))?.trim()

async function setInterfaceOption(name: string, option: string, value: string): Promise<void> {
  if ((await readInterfaceOption(name, option)) !== value)
    await writeFile(`${settingsDirectory}/${name}/${option}`, value)
}

async function setUpDevice({ own, publicKey }: OverlayTables): Promise<void> {
  const shown = await run('ip', `-details address show dev ${vxlanDevice}`).catch(() => undefined)
  // With a source address, the packets follow the machine's routing rules for it. In a tunnel, they need another one.
  const source = publicKey === undefined ? ` local ${own.address}` : ''
  const isCurrent =
    shown?.includes(macOf(own)) === true && (/ local [\d.]+/.exec(shown)?.[0] ?? '') === source
  await batch('ip', [
    ...(shown === undefined || isCurrent ? [] : [`link delete ${vxlanDevice}`]),
    ...(isCurrent
      ? []
      : [
          `link add ${vxlanDevice} address ${macOf(own)} mtu ${overlayMtu} type vxlan id 1${source} dstport ${vxlanPort} nolearning`,
          // The overlay has only IPv4.
          `link set ${vxlanDevice} addrgenmode none`,
        ]),
    `address replace ${own.overlayAddress}/32 dev ${vxlanDevice}`,
    `link set ${vxlanDevice} up`,
  ])
  // A client on this machine may reach a service port from 127.0.0.1.
  await setInterfaceOption(vxlanDevice, 'route_localnet', '1')
  await loosenReversePathFilter(vxlanDevice)
}

/**
 * A strict reverse path filter would drop the packets of outside clients on the VXLAN device, and all packets on the
 * WireGuard device: the routes to their senders use other devices. The kernel applies the higher of the device's
 * `rp_filter` and the value for `all`, and 2 means loose mode.
 */
async function loosenReversePathFilter(device: string): Promise<void> {
  const isFiltered = (await readInterfaceOption('all', 'rp_filter')) !== '0'
  await setInterfaceOption(device, 'rp_filter', isFiltered ? '2' : '0')
}

/** Needed because `sysctl --system` may reset `rp_filter` on all devices at any time. */
async function hasStrictReversePathFilter(device: string): Promise<boolean> {
  const modes = await Promise.all(
    ['all', device].map((each) => readInterfaceOption(each, 'rp_filter')),
  )
  return modes.includes('1') && !modes.includes('2')
}

/** The subnets to which the device has routes. The table does not exist before its first route. */
async function listRoutes(): Promise<readonly string[]> {
  const shown = await run('ip', `-4 route show table ${routeTable}`).catch(() => '')
  return shown.match(/^\S+\/\d+/gm) ?? []
}

const listRoutingRules = (): Promise<string> => run('ip', '-4 rule show')

async function connectPeers(tables: OverlayTables): Promise<void> {
  const { own, peers } = tables
  const [routes, rules] = await Promise.all([listRoutes(), listRoutingRules()])
  const stale = [...new Set(routes).difference(new Set(peers.map(({ subnet }) => subnet)))]
  await batch('bridge', peers.map(forwardingTo))
  await batch('ip', [
    ...stale.map((each) => `route delete ${each} table ${routeTable}`),
    ...peers.flatMap((peer) => routesTo(peer, own)),
    ...routingRuleChanges(tables, rules),
  ])
  // Failures are ignored, because leftover entries for a removed machine do no harm.
  for (const [overlayAddress = ''] of stale.map((subnet) => subnet.split('/'))) {
    await succeeds(run('ip', `route flush table ${markOf({ overlayAddress })}`))
    await succeeds(run('ip', `neighbour delete ${overlayAddress} dev ${vxlanDevice}`))
    await succeeds(run('bridge', `fdb delete ${macOf({ overlayAddress })} dev ${vxlanDevice}`))
  }
}
