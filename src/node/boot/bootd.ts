/** Serves network boot on this node's boot links: DHCP, TFTP and the routes for plain HTTP. */
import { utf8 } from '../../base/encoding/bytes.ts'
import type { Ipv4 } from '../../base/network/ipv4.ts'
import type { ForeignServer } from '../../core/conditions/foreign-dhcp-server.ts'
import { renderGrubConfig } from '../../core/netboot/scripts/grub.ts'
import type { BootLink } from './bindings.ts'
import type { BootsInProgress } from './boots-in-progress.ts'
import { Downloads } from './downloads.ts'
import { type DhcpServer, openDhcpServer, type DhcpServerOptions } from './dhcp-server.ts'
import { bootRoutes, type BootHttpOptions, type BootRoutes } from './http.ts'
import type { OnBootStep } from '../../core/netboot/boots/step.ts'
import { openTftpServer, type TftpServerOptions } from './tftp-server.ts'

export interface BootdOptions extends Omit<
  DhcpServerOptions & TftpServerOptions & BootHttpOptions,
  'link' | 'links' | 'files' | 'downloads'
> {
  readonly boots: BootsInProgress
  /**
   * Resolves when `bindings`, `cluster` and the settings of the subnets have been read. No link opens until then.
   * Otherwise the node could assign addresses to the clients of another DHCP server, or mistake known machines for new
   * ones.
   */
  readonly recordsListed: Promise<unknown>
}

export interface Bootd {
  /** Handles the HTTP requests that arrive on the open links. */
  readonly routes: BootRoutes
  /**
   * Opens the ports for DHCP and TFTP on one link. If one port fails to open, the others are closed again. Rejects like
   * `Datagrams.open`. Once the ports are open, no packet from the network can make bootd fail.
   */
  openLink(link: BootLink): Promise<OpenLink>
  openLinkCount(): number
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
    openLinkCount: () => links.size,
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
