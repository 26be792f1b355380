/**
 * The part of a node that keeps system images, and boots other machines. It decides when and on which links
 * `boot-service.ts` runs.
 */
import { describeError, type ErrorCode, JangadaError } from '../../base/errors.ts'
import { formatIpv4, formatSubnet, isHostIn, parseIpv4 } from '../../base/network/ipv4.ts'
import type { MachineId } from '../../base/ids.ts'
import type { ForeignServer } from '../../core/conditions/foreign-dhcp-server.ts'
import { parseMac } from '../../core/netboot/hardware.ts'
import type { NodeNetwork } from '../../core/netboot/subnet-settings.ts'
import type { DhcpSubnetRecord } from '../../core/records/schemas/machine.ts'
import { atNextTick } from '../../ports/clock.ts'
import type { NewSha256 } from '../../ports/digest.ts'
import type { Unpack } from '../../ports/files/archive.ts'
import type { Link } from '../../ports/network/datagrams.ts'
import { Assets } from '../assets/assets.ts'
import { ImageCopies } from '../assets/image-copies.ts'
import type { Transfers } from '../blobs/transfers.ts'
import { type BootServiceOptions, type BootServicePorts, openBootService } from './boot-service.ts'
import { BootTimeline } from './boot-timeline.ts'
import type { Bootd } from './bootd.ts'
import type { BootRoutes } from './http.ts'
import { bootOthersWhileAllowed } from './own-link.ts'

const roleCheckMs = 1000
/** A link that is not open this long after the node's start counts as unused. */
const linksOpenMsMax = 300_000
/** The first checks of the right to vote may rely on the certificate, which does not show a later admission. */
const refusalsUntilWarning = 3
/** The limit of `nameServers` in the machine's record. glibc uses only the first three. */
const nameServersMax = 8

export interface BootPorts extends BootServicePorts {
  readonly unpack: Unpack
  /** Finds the link over which this machine booted. Undefined unless it was netbooted, and has its state on a disk. */
  readonly findOwnLink: (() => Promise<string | undefined>) | undefined
}

export interface NetworkBootOptions extends BootPorts, Omit<BootServiceOptions, 'timeline'> {
  readonly machineId: MachineId
  readonly transfers: Transfers
  readonly newSha256: NewSha256
  readonly core: {
    readonly mayThisMachineBootOthers: boolean
    readonly isThisMachineRestrictedWorker: boolean
    readonly listeners: Set<() => void>
  }
}

export class NetworkBoot {
  readonly timeline = new BootTimeline()
  readonly assets: Assets
  readonly images: ImageCopies
  readonly #options: NetworkBootOptions
  /** The links on which this machine serves network boot. */
  #linkNames: readonly string[]
  #bootd: Bootd | undefined
  /** On the monotonic clock. -Infinity if no link is expected to open. */
  #linksDueMs: number

  constructor(options: NetworkBootOptions) {
    this.#options = options
    this.#linkNames = options.links
    const mayServe = options.links.length > 0 || options.findOwnLink !== undefined
    this.#linksDueMs = mayServe ? options.clock.monotonicMs() + linksOpenMsMax : -Infinity
    this.assets = new Assets({ ...options, wallMs: () => options.clock.wallMs() })
    this.images = new ImageCopies({ ...options, assets: this.assets })
  }

  /** For this machine's record and conditions. */
  readonly facts = {
    bootAddresses: () => this.#links().map(({ address }) => address),
    dhcpSubnets: () => dhcpSubnetsOf(this.#links(), this.#options.networkOf, this.#bootd),
    foreignDhcpServer: () => this.#foreignServer(),
  }

  /**
   * A restricted worker neither copies images nor boots others. An operator can allow a running worker to vote, and
   * can take that right away again.
   */
  start(): void {
    const { core, links, machineId, log, signal } = this.#options
    let allowed: AbortController | undefined
    let refusals = 0
    const check = (): void => {
      const isRunning = allowed?.signal.aborted === false
      if (core.mayThisMachineBootOthers) {
        if (isRunning) return
        allowed = new AbortController()
        refusals = 0
        void this.images.start()
        return this.#serveUntil(AbortSignal.any([signal, allowed.signal]))
      }
      allowed?.abort()
      if (isRunning) this.#forgetService()
      if (core.isThisMachineRestrictedWorker) this.images.pause()
      refusals += 1
      if (refusals === refusalsUntilWarning && links.length > 0) {
        const error = workerMayNotBootOthers(machineId)
        log.warn('network boot is not ready', {
          cause: describeError(error),
          next: error.hint,
        })
      }
      // After a loss of the right, work that is still under way may resume the copies of images.
      if (refusals < refusalsUntilWarning || allowed !== undefined) checkSoon()
    }
    const checkSoon = atNextTick(this.#options, roleCheckMs, check)
    core.listeners.add(checkSoon)
    check()
  }

  readonly routes: BootRoutes = async (request) => {
    if (this.#bootd !== undefined) return this.#bootd.routes(request)
    throw new JangadaError('JGD_NOT_FOUND', 'this node does not serve network boot')
  }

  readonly importImage: ImageCopies['import'] = async (...args) => {
    const { core, machineId } = this.#options
    if (core.isThisMachineRestrictedWorker) throw workerMayNotBootOthers(machineId)
    return this.images.import(...args)
  }

  /**
   * Adds a refused join request to the boot timeline. Anyone can send a join request, so it is recorded only if this
   * node saw the machine boot.
   */
  recordRefused(macs: readonly string[], code: ErrorCode): void {
    for (const text of macs) {
      const mac = parseMac(text)
      if (mac === undefined || !this.timeline.has(mac)) continue
      this.timeline.recordStep(mac, { kind: 'refused', code }, this.#options.clock.wallMs())
    }
  }

  #foreignServer(): ForeignServer | 'unknown' | undefined {
    const areLinksOpen = this.#bootd?.openLinkCount() === this.#linkNames.length
    const isStarting = !areLinksOpen && this.#options.clock.monotonicMs() < this.#linksDueMs
    return this.#bootd?.foreignServer() ?? (isStarting ? 'unknown' : undefined)
  }

  #links(): readonly Link[] {
    return this.#linkNames.flatMap((name) => this.#options.findLink(name) ?? [])
  }

  /** Serves the configured links, or else the link that this machine booted from. */
  #serveUntil(signal: AbortSignal): void {
    const { links, findOwnLink, store, clock, log } = this.#options
    if (links.length > 0) return void this.#openService(links, signal)
    if (findOwnLink === undefined) return
    const serve = (link: string, whileAllowed: AbortSignal): void => {
      whileAllowed.addEventListener('abort', () => this.#forgetService())
      void this.#openService([link], whileAllowed)
    }
    // Store the images even while this machine serves no network boot, because it needs an image to boot from disk.
    this.images.storeAllImages()
    void bootOthersWhileAllowed({ store, clock, log, signal, findLink: findOwnLink, serve })
  }

  /** Never rejects. */
  async #openService(links: readonly string[], signal: AbortSignal): Promise<void> {
    const { core, machineId, log, onLinkChange } = this.#options
    try {
      if (core.isThisMachineRestrictedWorker) throw workerMayNotBootOthers(machineId)
      const options = { ...this.#options, links, signal, timeline: this.timeline }
      const bootd = await openBootService(options, this.assets, this.images)
      if (signal.aborted) return
      this.#bootd = bootd
      this.#linkNames = links
      onLinkChange()
    } catch (error) {
      if (!signal.aborted) log.error('cannot serve network boot', { cause: describeError(error) })
    }
  }

  #forgetService(): void {
    this.#linksDueMs = -Infinity
    this.#linkNames = []
    this.#bootd = undefined
    this.#options.onLinkChange()
  }
}

const workerMayNotBootOthers = (machineId: string): JangadaError =>
  new JangadaError(
    'JGD_FORBIDDEN',
    'this machine was admitted as a worker, so it may not boot others',
    { hint: `allow it to vote: jangada machine admit ${machineId} --voter` },
  )

/** The subnets of these boot links, in the format of the machine's record. */
export const dhcpSubnetsOf = (
  links: readonly Pick<Link, 'name' | 'address' | 'prefixLength'>[],
  networkOf: (link: string) => NodeNetwork,
  bootd: Pick<Bootd, 'otherServerOn'> | undefined,
): readonly DhcpSubnetRecord[] =>
  links.flatMap((link) => {
    const address = parseIpv4(link.address)
    if (address === undefined) return []
    const subnet = { address, prefixLength: link.prefixLength }
    const { router, nameServers } = networkOf(link.name)
    const otherServer = bootd?.otherServerOn(link.name)
    return {
      subnet: formatSubnet(subnet),
      ...(router !== undefined && isHostIn(subnet, router) && { router: formatIpv4(router) }),
      nameServers: nameServers.slice(0, nameServersMax).map(formatIpv4),
      ...(otherServer !== undefined && { otherServer: formatIpv4(otherServer) }),
    }
  })
