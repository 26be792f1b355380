/** The DHCP server of one link. It receives packets and carries out the decisions of `core/netboot`. */
import { describeError, isJangadaError } from '../../base/errors.ts'
import type { ForeignServer } from '../../core/conditions/foreign-dhcp-server.ts'
import { classifyClient, isScriptRetry, observedClient } from '../../core/netboot/dhcp/client.ts'
import { decide, decideBootServerRequest } from '../../core/netboot/dhcp/decide.ts'
import type { Decision } from '../../core/netboot/dhcp/decide.ts'
import { firstNodeFor } from '../../core/netboot/dhcp/first-node.ts'
import type {
  Binding,
  DhcpMode,
  LinkContext,
  MachineDhcpState,
} from '../../core/netboot/dhcp/link.ts'
import { decodePacket } from '../../core/netboot/dhcp/packet.ts'
import type { DhcpPacket } from '../../core/netboot/dhcp/packet.ts'
import { bootServerPort, serverPort } from '../../core/netboot/dhcp/reply.ts'
import type { Destination, Reply } from '../../core/netboot/dhcp/reply.ts'
import { findClientSubnet } from '../../core/netboot/dhcp/sender.ts'
import { debianLoaders } from '../../core/netboot/profiles/profile.ts'
import { formatIpv4, formatSubnet, isHostIn, parseIpv4 } from '../../base/network/ipv4.ts'
import { unspecified } from '../../base/network/ipv4.ts'
import type { Ipv4 } from '../../base/network/ipv4.ts'
import { assertNever, assertPresent } from '../../base/assert.ts'
import type { DatagramSocket, Endpoint } from '../../ports/network/datagrams.ts'
import type { Log } from '../../ports/log.ts'
import type { Metrics } from '../../ports/metrics.ts'
import type { BindRequest, Bindings, BootCluster } from './bindings.ts'
import type { RelayedSubnet, ServedSubnet } from './bindings.ts'
import type { Mac } from '../../core/netboot/hardware.ts'
import type { OnBootStep } from '../../core/netboot/boots/step.ts'
import type { BootsInProgress } from './boots-in-progress.ts'
import { DhcpModeDetector, type DhcpModeOptions } from './dhcp-mode.ts'
import type { OnForeignServer } from './dhcp-mode.ts'
import { TokenBucket } from '../../base/concurrency/token-bucket.ts'

export interface DhcpServerOptions extends Omit<DhcpModeOptions, 'bootNodeAddresses'> {
  readonly log: Log
  readonly metrics: Metrics
  readonly bindings: Bindings
  readonly cluster: BootCluster
  /** The subnets whose machines reach this node through relays. */
  readonly relayedSubnets: () => readonly RelayedSubnet[]
  readonly boots: Pick<BootsInProgress, 'begin' | 'continue' | 'setForeignAddress' | 'useBinding'>
  readonly httpPort: number
  readonly onBootStep: OnBootStep
  readonly onUnknownRelay: OnUnknownRelay
}

/** Called once for each relay that no setting names. This node refuses that relay's packets. */
export type OnUnknownRelay = (relay: {
  readonly link: string
  /** The address from which the relay sends. */
  readonly address: Ipv4
  /** The relay's address on the clients' link. */
  readonly clientAddress: Ipv4
  /** The clients' subnet, if it is already configured with a different relay. */
  readonly subnet: RelayedSubnet | undefined
}) => void

export interface DhcpServer {
  /** A server outside the cluster that currently competes with this one. */
  readonly foreignServer: ForeignServer | undefined
  /** The other DHCP server that probes have found on the link, whether or not it is expected. */
  readonly otherServer: Ipv4 | undefined
  close(): void
}

/**
 * Maximum number of DECLINEs accepted per second on a link. Any host on the link can send one to get another address,
 * and each DECLINE causes writes to the Raft log. New bindings need no such limit: the pool limits them.
 */
export const declinesPerSecondMax = 5
/**
 * Maximum number of machines whose first binding is in progress at the same time. This is enough for a whole row of
 * server racks.
 */
export const bindingsInFlightMax = 1024
/** The rate limit for logging errors, because a full address pool causes an error for each packet. */
const errorsPerSecondMax = 1 / 10
const errorsBurstMax = 5
/**
 * The first three alarms about foreign servers are sent immediately, and further ones at most every twenty
 * seconds.
 */
const alarmsPerSecondMax = 1 / 20
const alarmsBurstMax = 3
/** A foreign server is detected only when a client chooses it. It is assumed to exist for this long afterwards. */
const foreignServerKeptMs = 30 * 60_000
/** Bounded because any host can forge relay packets. */
const reportedRelaysMax = 32

/** Rejects like `Datagrams.open`. */
export async function openDhcpServer(options: DhcpServerOptions): Promise<DhcpServer> {
  const server = new Server(options)
  await server.open()
  return server
}

interface ClientPacket extends DhcpPacket {
  /** The subnet of the client. */
  readonly subnet: ServedSubnet
}

/** What a boot's timeline records about the sender. */
const clientOf = (packet: DhcpPacket) => ({
  client: observedClient(packet),
  platform: classifyClient(packet).platform,
  isRetry: isScriptRetry(packet),
})

class Server implements DhcpServer {
  readonly #options: DhcpServerOptions
  readonly #declines: TokenBucket
  readonly #errors: TokenBucket
  readonly #alarms: TokenBucket
  /**
   * For each machine that waits for a binding, its latest packet. Keyed by machine and subnet. Invariant:
   * size <= bindingsInFlightMax.
   */
  readonly #waiting = new Map<string, ClientPacket>()
  /** Invariant: size <= reportedRelaysMax. */
  readonly #reportedRelays = new Set<string>()
  /**
   * New machines that this node has left for another boot node to answer, the oldest first. Invariant: size <=
   * bindingsInFlightMax.
   */
  readonly #deferredMacs = new Set<Mac>()
  readonly #mode: DhcpModeDetector
  /** When a client last chose a foreign server, or else when this server opened. Monotonic. */
  #chosenMs: number
  /** The sockets by port: `serverPort` and `bootServerPort`. */
  readonly #sockets = new Map<number, DatagramSocket>()
  #closed = false

  constructor(options: DhcpServerOptions) {
    this.#options = options
    const nowMs = options.clock.monotonicMs()
    this.#chosenMs = nowMs
    this.#declines = new TokenBucket(declinesPerSecondMax, declinesPerSecondMax, nowMs)
    this.#errors = new TokenBucket(errorsPerSecondMax, errorsBurstMax, nowMs)
    this.#alarms = new TokenBucket(alarmsPerSecondMax, alarmsBurstMax, nowMs)
    this.#mode = new DhcpModeDetector({
      ...options,
      bootNodeAddresses: () => this.#servers(),
      onForeignServer: (foreign) => this.#reportForeignServer(foreign, options.link),
    })
  }

  async open(): Promise<void> {
    const { datagrams, link } = this.#options
    try {
      for (const port of [serverPort, bootServerPort]) {
        const onMessage = (bytes: Uint8Array, from: Endpoint): void =>
          this.#onMessage(bytes, from, port)
        const options = { link: link.link, port, broadcast: port === serverPort, onMessage }
        this.#sockets.set(port, await datagrams.open(options))
      }
    } catch (error) {
      this.close()
      throw error
    }
    void this.#mode.run()
  }

  get otherServer(): Ipv4 | undefined {
    return this.#mode.otherServer
  }

  get foreignServer(): ForeignServer | undefined {
    const { link, knownServers } = this.#options
    this.#expireChosenServer()
    const { unexpectedServer } = this.#mode
    if (unexpectedServer === undefined) return knownServers.get(link).chosen
    return { server: formatIpv4(unexpectedServer), subnet: formatSubnet(link) }
  }

  /** Forgets the chosen foreign server once an operator has accepted it, or after `foreignServerKeptMs`. */
  #expireChosenServer(): void {
    const { clock, link, knownServers, relayedSubnets } = this.#options
    const { chosen } = knownServers.get(link)
    if (chosen === undefined) return
    const subnet = [link, ...relayedSubnets()].find((each) => formatSubnet(each) === chosen.subnet)
    const isAccepted = subnet?.settings().dhcp === 'proxy'
    if (isAccepted || clock.monotonicMs() - this.#chosenMs > foreignServerKeptMs)
      knownServers.update(link, { chosen: undefined })
  }

  close(): void {
    this.#closed = true
    this.#mode.close()
    for (const socket of this.#sockets.values()) socket.close()
  }

  #onMessage(bytes: Uint8Array, from: Endpoint, port: number): void {
    if (this.#closed) return
    this.#options.metrics.count('jangada_dhcp_packets_received_total')
    const decoded = decodePacket(bytes)
    switch (decoded.kind) {
      case 'malformed':
        return this.#countDropped(decoded.reason)
      case 'packet':
        return this.#locateClient(decoded.packet, from, port)
      default:
        assertNever(decoded)
    }
  }

  #locateClient(packet: DhcpPacket, from: Endpoint, port: number): void {
    const address = assertPresent(parseIpv4(from.address), 'the sender of an IPv4 datagram')
    const sender = { address, port: from.port }
    const { link, relayedSubnets } = this.#options
    const client = findClientSubnet<ServedSubnet>(packet, sender, link, relayedSubnets())
    if (client.kind === 'found') {
      return this.#onPacket({ ...packet, subnet: client.subnet }, sender, port)
    }
    if (client.fault === 'unknown-relay') this.#reportRelay(packet, address)
    this.#countDropped(client.fault)
  }

  #onPacket(packet: ClientPacket, sender: Destination, port: number): void {
    const link = this.#linkContext(packet)
    const view = this.#machineView(packet, undefined)
    const decision =
      port === bootServerPort
        ? decideBootServerRequest(packet, sender, link, view)
        : decide(packet, link, view)
    switch (decision.kind) {
      case 'reply':
        return this.#reply(packet, decision.reply, this.#options.clock.wallMs(), port)
      case 'no-reply':
        if (decision.reason === 'proxy-mode') this.#recordRequestToOtherServer(packet)
        if (decision.reason === 'no-loader') this.#recordNoLoader(packet)
        if (decision.reason === 'other-server-chosen') this.#onOtherNodeChosen(packet)
        return this.#countDropped(decision.reason)
      case 'needs-binding':
        return this.#bindThenReply(packet, decision)
      case 'quarantine':
        return this.#quarantine(decision)
      case 'foreign-server':
        return this.#onForeignServer(packet, decision)
      default:
        assertNever(decision)
    }
  }

  /**
   * Answers when the binding is committed. Until then the firmware waits, and repeats its request by itself.
   */
  #bindThenReply(
    packet: ClientPacket,
    { mac, address }: Extract<Decision, { kind: 'needs-binding' }>,
  ): void {
    const { subnet } = packet
    const key = `${mac} ${formatSubnet(subnet)}`
    if (this.#waiting.has(key)) {
      // The binding is already in progress. When it is done, answer this packet and not the earlier one,
      // because the client now expects this packet's xid.
      this.#waiting.set(key, packet)
      return
    }
    const isNetbootClient = classifyClient(packet).kind !== 'os'
    const { cluster, link } = this.#options
    const otherNodes = cluster.otherBootNodes(link, [])
    if (this.#defersToOtherNode(packet, otherNodes)) {
      // The machine may need this node later, if the other node fails.
      if (isNetbootClient) this.#options.boots.begin(mac, 'full')
      return this.#countDropped('left-to-other-node')
    }
    if (this.#waiting.size >= bindingsInFlightMax) return this.#countDropped('too-many-waiting')
    this.#waiting.set(key, packet)
    const request = { mac, subnet, isNetbootClient, address, otherNodes }
    void this.#bind(request, key, this.#options.clock.wallMs())
  }

  /**
   * All boot nodes of the link receive the first DISCOVER of a new machine. Only one of them answers, so that the others
   * cause no conflicting writes. That node may be down, so all nodes answer when the machine asks again. Relayed
   * packets are always answered, because a relay may send them only to this node.
   */
  #defersToOtherNode(
    { mac, messageType, subnet }: ClientPacket,
    otherNodes: readonly Ipv4[],
  ): boolean {
    const { link } = this.#options
    if (subnet !== link || messageType !== 'discover' || this.#deferredMacs.delete(mac))
      return false
    if (firstNodeFor(mac, [link.address, ...otherNodes]) === link.address) return false
    this.#deferredMacs.add(mac)
    const [oldest] = this.#deferredMacs
    if (this.#deferredMacs.size > bindingsInFlightMax && oldest !== undefined) {
      this.#deferredMacs.delete(oldest)
    }
    return true
  }

  /** `key` is the request's key in `#waiting`. */
  async #bind(request: BindRequest, key: string, receivedAtMs: number): Promise<void> {
    const { bindings, clock, log, onBootStep } = this.#options
    const { mac } = request
    let binding: Binding
    try {
      binding = await bindings.bind(request)
    } catch (error) {
      const waitingPacket = this.#waiting.get(key)
      this.#waiting.delete(key)
      this.#countDropped('not-bound')
      if (waitingPacket !== undefined) {
        const code = isJangadaError(error) ? error.code : 'JGD_INTERNAL'
        onBootStep(mac, { kind: 'no-offer', ...clientOf(waitingPacket), code }, receivedAtMs)
      }
      if (this.#errors.take(clock.monotonicMs())) {
        log.warn('cannot bind an address to a machine', { mac, error: describeError(error) })
      }
      return
    }
    const packet = this.#waiting.get(key)
    this.#waiting.delete(key)
    if (this.#closed || packet === undefined) return
    const decision = decide(packet, this.#linkContext(packet), this.#machineView(packet, binding))
    if (decision.kind === 'reply') this.#reply(packet, decision.reply, receivedAtMs)
    else this.#countDropped(decision.kind === 'no-reply' ? decision.reason : decision.kind)
  }

  #quarantine({ mac, address }: Extract<Decision, { kind: 'quarantine' }>): void {
    const { bindings, clock, log } = this.#options
    if (!this.#declines.take(clock.monotonicMs())) return this.#countDropped('too-many-declines')
    const fields = { mac, address: formatIpv4(address) }
    log.warn('a machine found its address in use by another host', fields)
    bindings.quarantine(mac, address).catch((error: unknown) => {
      log.warn('cannot mark an address as in use by another host', {
        ...fields,
        error: describeError(error),
      })
    })
  }

  /**
   * In proxy mode, the operating system of a booting machine gets its address from the other DHCP server. This node
   * does not reply, but records the boot step, because the other server records no steps.
   */
  #recordRequestToOtherServer(packet: DhcpPacket): void {
    const { mac, messageType } = packet
    const { boots, clock, onBootStep } = this.#options
    if (messageType !== 'discover') return
    if (classifyClient(packet).kind !== 'os') boots.continue(mac)
    onBootStep(mac, { kind: 'discover', ...clientOf(packet) }, clock.wallMs())
  }

  #recordNoLoader(packet: DhcpPacket): void {
    const { clock, onBootStep } = this.#options
    const platform = assertPresent(clientOf(packet).platform, 'the platform that has no loader')
    // A client with an address might be a container.
    if (packet.messageType === 'discover')
      onBootStep(packet.mac, { kind: 'no-loader', platform }, clock.wallMs())
  }

  /**
   * Records that a machine has chosen a boot node of this cluster. Ignores packets from a client that already has an
   * address, because a container could send them with the address of its machine.
   */
  #onClusterChosen({ mac, ciaddr }: DhcpPacket): void {
    if (ciaddr === unspecified) this.#options.boots.useBinding(mac)
  }

  /** Ends the boot's stage on this node too. Otherwise a later request would end it. */
  #onOtherNodeChosen(packet: DhcpPacket): void {
    const { clock, onBootStep } = this.#options
    this.#onClusterChosen(packet)
    if (packet.messageType === 'request')
      onBootStep(packet.mac, { kind: 'ack', ...clientOf(packet) }, clock.wallMs())
  }

  #onForeignServer(
    packet: ClientPacket,
    { server, mac, address }: Extract<Decision, { kind: 'foreign-server' }>,
  ): void {
    const { boots, clock, link, onBootStep } = this.#options
    this.#countDropped('foreign-server')
    const mode = this.#modeOf(packet)
    const kind = mode === 'proxy' ? 'ack' : 'other-server'
    onBootStep(mac, { kind, ...clientOf(packet) }, clock.wallMs())
    if (address !== undefined) boots.setForeignAddress(mac, address)
    if (packet.subnet === link) this.#mode.reportServer(server, mac)
    else if (mode === 'full') {
      this.#reportForeignServer({ link: formatSubnet(packet.subnet), server, mac }, packet.subnet)
    }
  }

  #reportForeignServer(foreign: Parameters<OnForeignServer>[0], subnet: ServedSubnet): void {
    const { clock, link, knownServers, onForeignServer } = this.#options
    this.#chosenMs = clock.monotonicMs()
    // The limit also bounds the writes to the disk, because any host can forge these packets.
    if (!this.#alarms.take(this.#chosenMs)) return
    const chosen = { server: formatIpv4(foreign.server), subnet: formatSubnet(subnet) }
    knownServers.update(link, { chosen })
    onForeignServer(foreign)
  }

  #reportRelay({ giaddr }: DhcpPacket, address: Ipv4): void {
    const { cluster, link, relayedSubnets, onUnknownRelay } = this.#options
    // Do not report a relay on a subnet that has boot nodes, because they answer the client directly.
    const served = [link, ...cluster.dhcpSubnets()]
    if (served.some((subnet) => isHostIn(subnet, giaddr))) return
    const relay = `${address} ${giaddr}`
    if (this.#reportedRelays.has(relay) || this.#reportedRelays.size >= reportedRelaysMax) return
    this.#reportedRelays.add(relay)
    const subnet = relayedSubnets().find((each) => isHostIn(each, giaddr))
    onUnknownRelay({ link: link.link.name, address, clientAddress: giaddr, subnet })
  }

  #reply(packet: ClientPacket, reply: Reply, receivedAtMs: number, port = serverPort): void {
    const { bindings, boots, clock, metrics, onBootStep } = this.#options
    const socket = assertPresent(this.#sockets.get(port), 'the socket of an open server')
    for (const to of [reply.to, reply.alsoTo]) {
      if (to === undefined) continue
      socket.send(reply.bytes, { address: formatIpv4(to.address), port: to.port })
    }
    metrics.count('jangada_dhcp_replies_total', { message: reply.message })
    if (packet.messageType === 'discover') {
      if (classifyClient(packet).kind !== 'os') {
        boots.begin(packet.mac, this.#modeOf(packet))
      }
      onBootStep(packet.mac, { kind: 'discover', ...clientOf(packet) }, receivedAtMs)
    } else if (packet.messageType === 'request' && reply.message === 'ack') {
      if (port === serverPort) {
        bindings.noteUse(packet.mac, packet.subnet)
        this.#onClusterChosen(packet)
      }
      onBootStep(packet.mac, { kind: 'ack', ...clientOf(packet) }, clock.wallMs())
    }
  }

  #countDropped(reason: string): void {
    this.#options.metrics.count('jangada_dhcp_packets_dropped_total', { reason })
  }

  #modeOf({ subnet }: ClientPacket): DhcpMode {
    if (subnet === this.#options.link) return this.#mode.mode
    return subnet.settings().dhcp === 'proxy' ? 'proxy' : 'full'
  }

  #linkContext(packet: ClientPacket): LinkContext {
    const { cluster, link, httpPort } = this.#options
    const { subnet } = packet
    return {
      ...subnet.settings(),
      mode: this.#modeOf(packet),
      ownAddress: link.address,
      subnet,
      httpPort,
      clusterSubnets: subnet === link ? cluster.dhcpSubnets() : [],
      servers: this.#servers(),
    }
  }

  #servers(): readonly Ipv4[] {
    const others = this.#options.cluster.bootNodeAddresses()
    // Leave out the other DHCP server even if it has a boot node's address: another program on that machine may be
    // serving DHCP.
    const { otherServer } = this.#mode
    return [this.#options.link.address, ...others.filter((address) => address !== otherServer)]
  }

  #machineView(packet: ClientPacket, newBinding: Binding | undefined): MachineDhcpState {
    const { bindings, cluster } = this.#options
    const { mac, ciaddr, subnet } = packet
    return {
      binding: newBinding ?? bindings.lookup(mac, subnet),
      declined: newBinding === undefined && bindings.hasDeclined(mac, ciaddr) ? ciaddr : undefined,
      hostname: cluster.hostnameFor(mac),
      loaders: debianLoaders,
    }
  }
}
