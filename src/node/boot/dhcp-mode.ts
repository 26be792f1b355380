/**
 * Decides, for one link, whether this node assigns addresses (`full` mode) or leaves that to another DHCP server
 * (`proxy` mode). It finds other servers by sending its own DISCOVER packets, called probes.
 */
import { assertPresent } from '../../base/assert.ts'
import type { DhcpMode } from '../../core/netboot/dhcp/link.ts'
import {
  updateAfterProbe,
  updateWithoutProbes,
  initialOtherServer,
  encodeProbe,
  findOfferingServer,
  type OtherServer,
} from '../../core/netboot/dhcp/probe.ts'
import { clientPort, serverPort } from '../../core/netboot/dhcp/reply.ts'
import { type Mac, parseMac } from '../../core/netboot/hardware.ts'
import type { DhcpSetting } from '../../core/netboot/subnet-settings.ts'
import { formatIpv4, parseIpv4 } from '../../base/network/ipv4.ts'
import type { Ipv4, Subnet } from '../../base/network/ipv4.ts'
import { type Clock, sleep } from '../../ports/clock.ts'
import type { Datagrams, Endpoint } from '../../ports/network/datagrams.ts'
import type { BootLink } from './bindings.ts'
import type { KnownServers } from './known-servers.ts'

export interface DhcpModeOptions {
  readonly link: BootLink
  readonly knownServers: KnownServers
  readonly datagrams: Pick<Datagrams, 'open'>
  readonly clock: Clock
  /** The addresses of the boot nodes of this cluster. They do not answer probes. */
  readonly bootNodeAddresses: () => readonly Ipv4[]
  readonly onModeChange: OnModeChange
  readonly onForeignServer: OnForeignServer
  readonly onProbeFailure: OnProbeFailure
}

/** Called when another DHCP server has appeared on a link (`proxy`), or is gone (`full`). */
export type OnModeChange = (change: {
  readonly link: string
  readonly mode: DhcpMode
  readonly server: Ipv4
}) => void

/**
 * Called when a client has chosen another DHCP server although this node assigns addresses. An operator must remove
 * one of the two servers, or change the setting `dhcp` of the subnet.
 */
export type OnForeignServer = (foreign: {
  /** The name of the link, or the subnet behind a relay. */
  readonly link: string
  readonly server: Ipv4
  readonly mac: Mac
}) => void

/**
 * Called when this node fails to probe for other DHCP servers. Not called again until a probe has succeeded. The
 * mode does not change, so in `proxy` mode machines may get no address at all.
 */
export type OnProbeFailure = (failure: {
  readonly link: string
  readonly subnet: Subnet
  readonly mode: DhcpMode
  readonly error: unknown
}) => void

/**
 * A probe sends two packets, because one may be lost, and waits after each. Some servers spend three seconds
 * checking whether the address is in use before they make an offer.
 */
const probeWaitsMs = [1500, 3500]
const probeEveryMs = 60_000
/** How often the setting `dhcp` is read between two probes. */
const settingEveryMs = 1000

export class DhcpModeDetector {
  readonly #options: DhcpModeOptions
  readonly #closed = new AbortController()
  #otherServer: OtherServer
  /** A server that a client has chosen, and that no probe has found yet. */
  #reported: { readonly server: Ipv4; readonly mac: Mac } | undefined
  #endPause: () => void = () => undefined
  #hasProbeFailed = false
  /** This node has been the only server on the link, and no operator has accepted another one since. Survives restarts. */
  #hasServedAlone: boolean

  constructor(options: DhcpModeOptions) {
    this.#options = options
    const { server = '', hasServedAlone = false } = options.knownServers.get(options.link)
    this.#otherServer = initialOtherServer(parseIpv4(server))
    this.#hasServedAlone = hasServedAlone
  }

  get mode(): DhcpMode {
    const { dhcp } = this.#options.link.settings()
    return dhcp === 'auto' ? this.#otherServer.mode : dhcp
  }

  /** The other DHCP server that assigns the addresses, while there is one. */
  get otherServer(): Ipv4 | undefined {
    return this.#otherServer.server
  }

  /**
   * The other server, if it appeared while this node was already assigning addresses on the link. Undefined once an
   * operator has accepted that server.
   */
  get unexpectedServer(): Ipv4 | undefined {
    return this.#hasServedAlone && this.#options.link.settings().dhcp === 'auto'
      ? this.otherServer
      : undefined
  }

  /**
   * Called when a client has chosen a server that is not a known boot node of this cluster. That server may be a new
   * boot node whose record has not arrived yet. So with the setting `auto`, the mode changes only after a probe has
   * found the server.
   */
  reportServer(server: Ipv4, mac: Mac): void {
    const { link, onForeignServer } = this.#options
    const { dhcp } = link.settings()
    if (dhcp === 'full') onForeignServer({ link: link.link.name, server, mac })
    else if (dhcp === 'auto' && this.#otherServer.mode === 'proxy') {
      this.#otherServer = { ...this.#otherServer, missedProbes: 0 }
    } else if (dhcp === 'auto') {
      this.#reported = { server, mac }
      this.#endPause()
    }
  }

  /** Probes the link periodically until `close`. Never rejects. */
  async run(): Promise<void> {
    while (!this.#closed.signal.aborted) {
      const { dhcp } = this.#options.link.settings()
      if (dhcp === 'auto') {
        await this.#probe().then(
          (server) => this.#onProbeEnd(server),
          (error: unknown) => this.#onProbeFailure(error),
        )
      } else this.#onModeSet(dhcp)
      await this.#pause(dhcp)
    }
  }

  close(): void {
    this.#closed.abort()
  }

  /** Waits until the next probe is due, or until the setting differs from the argument `dhcp`. */
  async #pause(dhcp: DhcpSetting): Promise<void> {
    const { clock, link } = this.#options
    const pause = new AbortController()
    this.#endPause = () => pause.abort()
    const end = AbortSignal.any([pause.signal, this.#closed.signal])
    for (let waitedMs = 0; waitedMs < probeEveryMs; waitedMs += settingEveryMs) {
      if (end.aborted || link.settings().dhcp !== dhcp) return
      await sleep(clock, settingEveryMs, end)
    }
  }

  #onModeSet(mode: DhcpMode): void {
    const { link, knownServers } = this.#options
    this.#otherServer = updateWithoutProbes(this.#otherServer, mode)
    this.#hasProbeFailed = false
    if (mode === 'proxy' && this.#hasServedAlone) {
      // The operator has accepted the other server. It stays accepted if the setting returns to `auto`.
      this.#hasServedAlone = false
      knownServers.update(link, { hasServedAlone: false })
    }
  }

  #onProbeEnd(response: Ipv4 | undefined): void {
    if (this.#closed.signal.aborted) return
    this.#hasProbeFailed = false
    const { link, knownServers, bootNodeAddresses, onModeChange, onForeignServer } = this.#options
    const before = this.#otherServer
    const after = updateAfterProbe(before, response)
    this.#otherServer = after
    this.#hasServedAlone ||= after.mode === 'full'
    knownServers.update(link, {
      server: after.server === undefined ? undefined : formatIpv4(after.server),
      hasServedAlone: this.#hasServedAlone,
    })
    const reported = this.#reported
    this.#reported = undefined
    const { name } = link.link
    const server = after.server ?? before.server
    if (server !== undefined && (before.server === undefined) !== (after.server === undefined)) {
      onModeChange({ link: name, mode: after.mode, server })
    } else if (reported !== undefined && after.mode === 'full') {
      // The reported server ignores this node's probes, but answers other clients.
      if (!bootNodeAddresses().includes(reported.server))
        onForeignServer({ link: name, ...reported })
    }
  }

  #onProbeFailure(error: unknown): void {
    const { link, onProbeFailure } = this.#options
    if (!this.#hasProbeFailed && !this.#closed.signal.aborted) {
      onProbeFailure({ link: link.link.name, subnet: link, mode: this.#otherServer.mode, error })
    }
    this.#hasProbeFailed = true
  }

  /**
   * Resolves with the first server that makes an offer; undefined if none does. Rejects like `Datagrams.open`, for
   * example when a DHCP client of this machine does not share its port.
   */
  async #probe(): Promise<Ipv4 | undefined> {
    const { link, datagrams, clock } = this.#options
    const mac = assertPresent(parseMac(link.link.mac), 'the MAC address of a boot link')
    const probe = { mac, xid: Math.floor(clock.wallMs()) >>> 0 }
    const found = new AbortController()
    let server: Ipv4 | undefined
    const onMessage = (bytes: Uint8Array, from: Endpoint): void => {
      const sender = assertPresent(parseIpv4(from.address), 'the sender of an IPv4 datagram')
      const offering = findOfferingServer(bytes, sender, probe)
      if (offering === undefined) return
      server = offering
      found.abort()
    }
    // The DHCP client of this machine may use the port too.
    const options = { port: clientPort, broadcast: true, shared: true }
    const socket = await datagrams.open({ ...options, link: link.link, onMessage })
    const end = AbortSignal.any([found.signal, this.#closed.signal])
    for (const waitMs of probeWaitsMs) {
      if (end.aborted) break
      socket.send(encodeProbe(mac, probe.xid), { address: '255.255.255.255', port: serverPort })
      await sleep(clock, waitMs, end)
    }
    socket.close()
    return server
  }
}
