/** Serves network boot on some links of this machine: connects `bootd.ts` to the store, and keeps the links open. */
import { sameJson } from '../../base/encoding/same-json.ts'
import type { Architecture } from '../../base/machines/architecture.ts'
import { describeError, isJangadaError, JangadaError } from '../../base/errors.ts'
import { isKernelArgument } from '../../base/machines/kernel-argument.ts'
import {
  formatIpv4,
  formatSubnet,
  hasSupportedPrefixLength,
  parseAddresses,
  parseIpv4,
} from '../../base/network/ipv4.ts'
import type { Ipv4, Subnet } from '../../base/network/ipv4.ts'
import type { NonceRequest } from '../../core/netboot/nonce.ts'
import type { NodeNetwork, SubnetSettings } from '../../core/netboot/subnet-settings.ts'
import type { Assets } from '../assets/assets.ts'
import type { ImageCopies } from '../assets/image-copies.ts'
import type { BootLink } from './bindings.ts'
import { type Bootd, type BootdOptions, createBootd, type OpenLink } from './bootd.ts'
import { recordAndCount } from './boot-metrics.ts'
import type { BootTimeline } from './boot-timeline.ts'
import { BootsInProgress } from './boots-in-progress.ts'
import { openKnownServers } from './known-servers.ts'
import type { OnUnknownRelay } from './dhcp-server.ts'
import { StoreBindings } from './store-bindings.ts'
import { watchBootCluster } from './store-cluster.ts'
import { watchSubnets } from './subnets.ts'
import { putEvent } from '../cluster-state/events.ts'
import { type Clock, sleep } from '../../ports/clock.ts'
import type { Link } from '../../ports/network/datagrams.ts'
import type { Disk } from '../../ports/files/disk.ts'
import type { Entropy } from '../../ports/entropy.ts'
import { FailureWarning, type Log } from '../../ports/log.ts'
import type { Metrics } from '../../ports/metrics.ts'
import type { AddressProbe } from '../../ports/network/address-probe.ts'
import type { StoreAccess } from '../replica/store-access.ts'

/** Time between two attempts to open a boot link. */
const retryMs = 1000
/** How often to check that an open boot link still has its address. */
const checkMs = 5000

/** The sockets and files that only a boot node needs. */
export interface BootResources extends Pick<
  BootdOptions,
  'datagrams' | 'binary' | 'loaders' | 'templates'
> {
  readonly probe: AddressProbe
}

export interface BootServicePorts {
  /** The names of the links to serve. */
  readonly links: readonly string[]
  /** Additional kernel arguments for the machines that boot from this one. */
  readonly kernelArguments: readonly string[]
  readonly apiPort: number
  /** Undefined while the link does not exist, or has no address. */
  readonly findLink: (name: string) => Link | undefined
  /** This machine's default gateway on a link, and its name servers. */
  readonly networkOf: (link: string) => NodeNetwork
  readonly loadResources: (signal: AbortSignal) => Promise<BootResources>
}

export interface BootServiceOptions extends BootServicePorts {
  readonly store: StoreAccess
  readonly webPort: number
  readonly architecture: Architecture
  readonly version: string
  readonly machineName: () => string
  readonly disk: Disk
  readonly clock: Clock
  readonly entropy: Entropy
  readonly log: Log
  readonly metrics: Metrics
  readonly timeline: BootTimeline
  /** The address at which other machines reach this one now. */
  readonly address: () => string
  readonly localAddresses: () => readonly string[]
  /** The hash of the current CA's public key. */
  readonly caPin: () => string
  readonly clusterId: string
  readonly machineId: string
  readonly signal: AbortSignal
  /** Gets a boot nonce from a voter: the secret with which a netbooted machine joins the cluster. */
  readonly createNonce: (machine: NonceRequest) => Promise<string>
  /** Asks a voter whether the nonce is still unused. */
  readonly isUnusedNonce: (nonce: string) => Promise<boolean>
  /** Called when a boot link has opened, and when another DHCP server appears or disappears on one. */
  readonly onLinkChange: () => void
}

/** Serves each link as soon as its interface has an address, until `signal` aborts. */
export async function openBootService(
  options: BootServiceOptions,
  assets: Assets,
  images: Pick<ImageCopies, 'bootMachines'>,
): Promise<Bootd> {
  const { store, clock, log, metrics, timeline, signal } = options
  options.kernelArguments.forEach(checkKernelArgument)
  const { probe, ...resources } = await loadPatiently(options)
  const { binary } = resources
  // The name servers are the same for all links.
  const nameServers = (): readonly Ipv4[] => options.networkOf('').nameServers
  const shared = { store, clock, log, signal }
  const subnets = watchSubnets({ ...shared, nameServers })
  const cluster = watchBootCluster({
    ...shared,
    ownAddress: options.address,
    enrolPort: options.apiPort,
    caPin: options.caPin,
    clusterId: options.clusterId,
    architecture: options.architecture,
    version: options.version,
    kernelArguments: options.kernelArguments,
  })
  const bindings = new StoreBindings({
    ...shared,
    probe,
    onPoolFull: (message) => writeEvent(options, { ...poolFullEvent, message }),
    reserved: () => [...parseAddresses(options.localAddresses()), ...cluster.machineAddresses()],
  })
  const bindingsListed = bindings.start().listed
  const boots = new BootsInProgress(shared)
  boots.start()
  // Start compressing now: it takes seconds, and the first machine should not have to download the uncompressed binary.
  binary.compressed?.(binary.sha256)
  const bootd = createBootd({
    ...resources,
    clock,
    log,
    metrics,
    bindings,
    knownServers: await openKnownServers(options.disk, log),
    boots,
    cluster,
    relayedSubnets: subnets.relayed,
    recordsListed: Promise.all([subnets.listed, cluster.listed, bindingsListed]),
    createNonce: options.createNonce,
    isUnusedNonce: options.isUnusedNonce,
    assets,
    httpPort: options.webPort,
    onBootStep: recordAndCount(timeline, metrics),
    ...dhcpEvents(options),
  })
  for (const name of options.links) {
    const linkSettings = (subnet: Subnet) => subnets.settingsOf(subnet, options.networkOf(name))
    void keepLinkOpen(name, linkSettings, bootd, options)
  }
  images.bootMachines(binary)
  return bootd
}

/**
 * Writes an event when another DHCP server appears or disappears on a boot link, when probing for other servers
 * fails, and when an unknown relay sends requests.
 */
const dhcpEvents = (
  options: BootServiceOptions,
): Pick<
  BootdOptions,
  'onModeChange' | 'onForeignServer' | 'onProbeFailure' | 'onUnknownRelay'
> => ({
  onModeChange: ({ link, server, mode }) => {
    const other = `another DHCP server, ${formatIpv4(server)},`
    const message =
      mode === 'proxy'
        ? `${other} answers on ${link}, so this machine leaves the addresses to it`
        : `${other} no longer answers on ${link}, so this machine assigns addresses itself`
    writeEvent(options, { kind: 'boot.dhcp-mode', severity: 'info', message })
    options.onLinkChange()
  },
  onForeignServer: ({ link, server }) => {
    const message = `another DHCP server, ${formatIpv4(server)}, answers on ${link}`
    const event = { kind: 'boot.foreign-dhcp', severity: 'alarm', message } as const
    writeEvent(options, { ...event, code: 'JGD_FOREIGN_DHCP' })
  },
  onProbeFailure: ({ link, subnet, mode, error }) => {
    const effect =
      mode === 'proxy'
        ? `assigns no addresses there. If there is no other DHCP server: jangada boot subnet set ${formatSubnet(subnet)} dhcp=full`
        : 'continues to assign addresses there'
    const cause = describeError(error)
    const message = `this machine cannot look for other DHCP servers on ${link} (${cause}), and ${effect}`
    const code = isJangadaError(error) ? error.code : 'JGD_INTERNAL'
    writeEvent(options, { kind: 'boot.dhcp-mode', severity: 'alarm', message, code })
  },
  onUnknownRelay: (relay) => writeEvent(options, unknownRelayEvent(relay)),
})

/**
 * Anybody can send DHCP relay packets, so a relay is never trusted automatically. The event gives the operator the
 * command that adds the relay.
 */
function unknownRelayEvent({
  address,
  clientAddress,
  subnet,
}: Parameters<OnUnknownRelay>[0]): Parameters<typeof putEvent>[1] {
  const relays = [...new Set([...(subnet?.relays ?? []), clientAddress, address])]
  const name = subnet === undefined ? `${formatIpv4(clientAddress)}/24` : formatSubnet(subnet)
  const command = `jangada boot subnet set ${name} relay=${relays.map(formatIpv4).join(',')}`
  const note = subnet === undefined ? ' (with the prefix length of the subnet)' : ''
  const message =
    `requests of the DHCP relay ${formatIpv4(address)} are refused, because no subnet names it. ` +
    `If this is your router: ${command}${note}`
  return { kind: 'boot.unknown-relay', severity: 'warning', message }
}

const poolFullEvent = {
  kind: 'boot.pool-full',
  severity: 'alarm',
  code: 'JGD_POOL_FULL',
} as const

function writeEvent(options: BootServiceOptions, event: Parameters<typeof putEvent>[1]): void {
  const { store, log, machineId } = options
  const author = { kind: 'node', name: options.machineName() } as const
  const then = [putEvent(options, { ...event, machine: machineId, author })]
  store.transact({ compare: [], then, otherwise: [] }).catch((error: unknown) => {
    log.warn('cannot write an event', { event: event.message, cause: describeError(error) })
  })
}

/**
 * Serves network boot on one link until `signal` aborts. Tries again while the link is not ready: a cable may be
 * plugged in later. Reopens the link when its address changes, and when its interface disappears and comes back,
 * because a new interface needs new sockets. Never rejects.
 */
async function keepLinkOpen(
  name: string,
  settingsOf: (subnet: Subnet) => SubnetSettings,
  bootd: Pick<Bootd, 'openLink'>,
  { clock, log, signal, findLink, onLinkChange }: BootServiceOptions,
): Promise<void> {
  let open: (OpenLink & { readonly link: Link }) | undefined
  let hasDisappeared = false
  const warning = new FailureWarning(log)
  while (!signal.aborted) {
    const link = findLink(name)
    if (open !== undefined && link === undefined) hasDisappeared = true
    else if (open === undefined || hasDisappeared || !sameJson(link, open.link)) {
      open?.close()
      open = undefined
      hasDisappeared = false
      try {
        const bootLink = toBootLink(name, link, settingsOf)
        open = { ...(await bootd.openLink(bootLink)), link: bootLink.link }
        warning.succeeded()
        log.info('network boot is ready', { link: name })
        onLinkChange()
      } catch (error) {
        warning.failed('network boot is not ready', { link: name, cause: describeError(error) })
      }
    }
    await sleep(clock, open === undefined || hasDisappeared ? retryMs : checkMs, signal)
  }
  open?.close()
}

/** Tries again until it succeeds. Rejects only when the signal aborts. */
async function loadPatiently(options: BootServiceOptions): Promise<BootResources> {
  const { clock, log, signal } = options
  const warning = new FailureWarning(log)
  for (;;) {
    try {
      return await options.loadResources(signal)
    } catch (error) {
      warning.failed('network boot is not ready', { cause: describeError(error) })
    }
    await sleep(clock, checkMs, signal)
    signal.throwIfAborted()
  }
}

function checkKernelArgument(text: string): void {
  if (isKernelArgument(text)) return
  throw new JangadaError('JGD_USAGE', `"${text}" is not a valid kernel argument`, {
    hint: 'use one word without quotes and spaces that does not begin with "jangada."',
  })
}

function toBootLink(
  name: string,
  link: Link | undefined,
  settingsOf: (subnet: Subnet) => SubnetSettings,
): BootLink {
  const address = parseIpv4(link?.address ?? '')
  if (link === undefined || address === undefined) {
    throw new JangadaError(
      'JGD_LINK_UNKNOWN',
      `link "${name}" does not exist or has no IPv4 address`,
      {
        hint: '"ip addr" lists the links; the boot link needs a fixed address',
      },
    )
  }
  const subnet = { address, prefixLength: link.prefixLength }
  if (!hasSupportedPrefixLength(subnet)) {
    throw new JangadaError(
      'JGD_LINK_UNKNOWN',
      `the subnet ${link.address}/${link.prefixLength} of link "${name}" has no addresses for machines`,
      { hint: 'give the link an address with a prefix length from 8 to 29, such as 10.77.0.10/24' },
    )
  }
  return { ...subnet, link, settings: () => settingsOf(subnet) }
}
