/**
 * Serves network boot on this node's boot links (the network interfaces that are configured for it): DHCP, TFTP and the
 * routes for plain HTTP.
 */
import { utf8 } from '../../base/encoding/bytes.ts'
import type { Ipv4 } from '../../base/network/ipv4.ts'
import type { ForeignServer } from '../../core/conditions/foreign-dhcp-server.ts'
import type { NonceRequest } from '../../core/netboot/nonce.ts'
import { renderGrubConfig } from '../../core/netboot/scripts/grub.ts'
import type { Clock } from '../../ports/clock.ts'
import type { Datagrams } from '../../ports/network/datagrams.ts'
import type { Log } from '../../ports/log.ts'
import type { Metrics } from '../../ports/metrics.ts'
import type { NodeBinary } from '../assets/image-copies.ts'
import type { Bindings, BootCluster, BootLink, RelayedSubnet } from './bindings.ts'
import type { BootsInProgress } from './boots-in-progress.ts'
import { Downloads } from './downloads.ts'
import { type DhcpServer, type OnUnknownRelay, openDhcpServer } from './dhcp-server.ts'
import type { OnForeignServer, OnModeChange, OnProbeFailure } from './dhcp-mode.ts'
import { bootRoutes } from './http.ts'
import type { KnownServers } from './known-servers.ts'
import type { BootAssets } from './boot-decision.ts'
import type { BootRoutes, ScriptTemplates } from './http.ts'
import type { OnBootStep } from '../../core/netboot/boots/step.ts'
import { openTftpServer } from './tftp-server.ts'

export interface BootdOptions {
  readonly datagrams: Datagrams
  readonly clock: Clock
  readonly log: Log
  readonly metrics: Metrics
  readonly bindings: Bindings
  readonly knownServers: KnownServers
  readonly boots: BootsInProgress
  readonly cluster: BootCluster
  /** The subnets whose machines reach this node through relays. */
  readonly relayedSubnets: () => readonly RelayedSubnet[]
  /**
   * Resolves when `bindings`, `cluster` and the settings of the subnets have been read. No link opens until then.
   * Otherwise the node could assign addresses to the clients of another DHCP server, or mistake known machines for new
   * ones.
   */
  readonly recordsListed: Promise<unknown>
  /** Asks a voter for a nonce. The machine later uses the nonce to prove that a boot node booted it. */
  readonly createNonce: (machine: NonceRequest) => Promise<string>
  /** Asks a voter whether a machine that presents this nonce is still booting. */
  readonly isUnusedNonce: (nonce: string) => Promise<boolean>
  readonly assets: BootAssets
  /** The program that this node runs. Machines that boot over the network download it from here and run it too. */
  readonly binary: NodeBinary
  /** iPXE, shim and GRUB by file name. TFTP serves these files and the configuration of GRUB, and no others. */
  readonly loaders: ReadonlyMap<string, Uint8Array>
  readonly templates: ScriptTemplates
  /** The port of the web server for plain HTTP, which calls `routes`. */
  readonly httpPort: number
  readonly onBootStep: OnBootStep
  readonly onModeChange: OnModeChange
  readonly onForeignServer: OnForeignServer
  readonly onProbeFailure: OnProbeFailure
  readonly onUnknownRelay: OnUnknownRelay
}

export interface Bootd {
  /** Handles the HTTP requests that arrive on the open links. */
  readonly routes: BootRoutes
  /**
   * Opens the ports for DHCP and TFTP on one link. If one port fails to open, the others are closed again. Rejects like
   * `Datagrams.open`. Once the ports are open, no packet from the network can make bootd fail.
   */
  openLink(link: BootLink): Promise<OpenLink>
  /** A DHCP server that competes with this node on one of the open links. */
  foreignServer(): ForeignServer | undefined
  /** The other DHCP server that probes have found on the open link with this name. */
  otherServerOn(link: string): Ipv4 | undefined
}

export interface OpenLink {
  close(): void
}

export function createBootd(options: BootdOptions): Bootd {
  const links = new Set<BootLink>()
  const dhcpServers = new Map<BootLink, DhcpServer>()
  const grub = utf8(renderGrubConfig(options.templates.grub, options.httpPort))
  const loaders = new Map([...options.loaders, ['grub/grub.cfg', grub]])
  const downloads = new Downloads()
  const onBootStep: OnBootStep = (mac, step, atMs) => {
    downloads.observe(mac, step)
    options.onBootStep(mac, step, atMs)
  }
  return {
    routes: bootRoutes({ ...options, loaders, links, downloads }),
    foreignServer: () =>
      dhcpServers
        .values()
        .map((each) => each.foreignServer)
        .find((each) => each !== undefined),
    otherServerOn: (name) =>
      dhcpServers.entries().find(([{ link }]) => link.name === name)?.[1].otherServer,
    openLink: async (link) => {
      const opened: { close(): void }[] = []
      const close = (): void => {
        links.delete(link)
        dhcpServers.delete(link)
        for (const server of opened.splice(0)) server.close()
      }
      await options.recordsListed
      try {
        const dhcpServer = await openDhcpServer({ ...options, link, onBootStep })
        opened.push(dhcpServer)
        dhcpServers.set(link, dhcpServer)
        opened.push(await openTftpServer({ ...options, link, files: loaders }))
      } catch (error) {
        close()
        throw error
      }
      links.add(link)
      return { close }
    },
  }
}
