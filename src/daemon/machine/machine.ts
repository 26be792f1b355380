/** Facts about this machine from its kernel and its network interfaces. */
import { JangadaError } from '../../base/errors.ts'
import { type ImageIdentity, isoDay } from '../../base/machines/image-manifest.ts'
import { mountPointOf } from '../../core/conditions/mount-missing.ts'
import { parseNonce } from '../../core/netboot/nonce.ts'
import type { MachineFacts } from '../../node/enrol/messages.ts'
import { runCommand } from '../../platform/commands.ts'
import { networkLinks, sourceAddressTo } from '../../platform/sockets/datagrams.ts'
import { readTextIfExists } from '../../platform/files/file-tree.ts'
import { localAddresses, systemHost } from '../../platform/host/host.ts'
import { systemState } from '../../platform/host/systemd.ts'
import type { Link } from '../../ports/network/datagrams.ts'
import type { MachineConfig } from '../config.ts'
import { readDisks } from './disk-report.ts'

const rebootRequestMsMax = 60_000

export const findLink = (name: string): Link | undefined =>
  networkLinks().find((link) => link.name === name)

/** The MAC address of the link that has this IPv4 address. */
export const macAt = (address: string): string | undefined =>
  networkLinks().find((link) => link.address === address)?.mac

/**
 * The facts that this machine reports to the cluster. `clusterHost` is the address of a machine in the cluster that
 * is being joined.
 */
export async function machineFacts(
  config: MachineConfig,
  clusterHost?: string,
): Promise<MachineFacts> {
  const host = systemHost()
  const { uuid, macs, serial } = await host.facts()
  const externalAddresses = localAddresses().flatMap(({ address, isReachableFromOutside }) =>
    isReachableFromOutside ? [address] : [],
  )
  const sourceAddress = clusterHost === undefined ? undefined : await sourceAddressTo(clusterHost)
  const address =
    config.address ??
    externalAddresses.find((each) => each === sourceAddress) ??
    externalAddresses[0]
  if (address === undefined) {
    throw new JangadaError('JGD_LINK_UNKNOWN', 'this machine has no IPv4 address yet', {
      hint: 'bring up a network interface, or use --address',
    })
  }
  const name = config.name ?? host.hostname()
  // Boot nodes know a machine by the addresses in its DHCP requests, which need not be any card's permanent address.
  // `BOOTIF` is no source for them: a disk's boot slot keeps it, also in another machine.
  const firmwareMac = parseNonce((await kernelArgument('nonce')) ?? '')?.mac
  const bootMacs = firmwareMac === undefined ? [] : [firmwareMac, macAt(address) ?? firmwareMac]
  const allMacs = [...new Set([...macs, ...bootMacs])]
  const identifiers = { uuid: uuid ?? '', macs: allMacs, ...(serial && { serial }) }
  return { name, ...identifiers, address, ...(await readDisks()) }
}

/**
 * The `jangada.*` arguments of the kernel's command line. They tell a netbooted machine which cluster to join.
 */
export interface BootArguments {
  readonly joinAddresses: readonly string[]
  /** The SHA-256 of the cluster CA's public key, in hex. */
  readonly pin: string
  /** Proves that this machine was booted by the cluster. */
  readonly nonce: string
  /** The URL of the `jangada` binary on the boot node. Empty if the arguments lack it. */
  readonly binaryUrl: string
  /** Other boot nodes, as `ADDRESS:PORT`. */
  readonly servers: readonly string[]
  /** The boot nodes on other links, if `vlan=` or `ip=` may have moved this machine to one of them. */
  readonly links: readonly string[]
}

/** The value of `jangada.NAME` on the kernel's command line. Undefined when it is absent or empty. */
export async function kernelArgument(name: string): Promise<string | undefined> {
  const words = ((await readTextIfExists('/proc/cmdline')) ?? '').split(/\s+/)
  const start = `jangada.${name}=`
  return words.find((word) => word.startsWith(start))?.slice(start.length) || undefined
}

const kernelArgumentList = async (name: string): Promise<string[]> =>
  (await kernelArgument(name))?.split(',').filter(Boolean) ?? []

/** The system image that this machine has booted. Undefined on a machine with an installed system. */
export async function readRunningImage(): Promise<RunningImage | undefined> {
  const rootImage = await kernelArgument('sha256')
  const imageId = await kernelArgument('image')
  if (rootImage === undefined || imageId === undefined) return undefined
  const imageDate = (await kernelArgument('image_date')) ?? ''
  return { rootImage, imageId, ...(isoDay.test(imageDate) && { imageDate }) }
}

export type RunningImage = ImageIdentity & { readonly imageDate?: string }

/** Undefined when no cluster booted this machine. */
export async function bootArguments(): Promise<BootArguments | undefined> {
  const joinAddresses = await kernelArgumentList('join')
  const pin = await kernelArgument('pin')
  const nonce = await kernelArgument('nonce')
  if (joinAddresses.length === 0 || pin === undefined || nonce === undefined) return undefined
  const servers = await kernelArgumentList('servers')
  const links = await kernelArgumentList('links')
  const binaryUrl = (await kernelArgument('binary')) ?? ''
  return { joinAddresses, pin, nonce, binaryUrl, servers, links }
}

/**
 * Whether the state directory survives a restart of the machine. The system image runs from memory, whether it
 * was started over the network or from a disk. So on a machine that runs the image, the state directory survives only
 * if it is mounted from a disk.
 */
export async function isStateDurable(stateDirectory: string): Promise<boolean> {
  const isSystemImage = (await kernelArgument('sha256')) !== undefined
  if (!isSystemImage && (await bootArguments()) === undefined) return true
  return isOnDisk((await readTextIfExists('/proc/self/mountinfo')) ?? '', stateDirectory)
}

/** Whether the file system at `directory` is on a block device. `mountInfo`: `/proc/PID/mountinfo`. */
export function isOnDisk(mountInfo: string, directory: string): boolean {
  const sources = new Map<string, string>()
  for (const line of mountInfo.split('\n')) {
    // `36 35 98:0 /root /mount/point options - type source options`. A later mount on the same point hides the earlier
    // ones.
    const point = line.split(' ')[4]
    const source = / - \S+ (\S+)/.exec(line)?.[1]
    if (point !== undefined && source !== undefined) sources.set(point, source)
  }
  const point = mountPointOf(directory, sources.keys()) ?? '/'
  return sources.get(point)?.startsWith('/dev/') ?? false
}

/** Resolves when systemd has begun to shut the machine down. Rejects with JGD_COMMAND_FAILED. */
export async function rebootMachine(): Promise<void> {
  await runCommand('systemctl', ['reboot'], { timeoutMs: rebootRequestMsMax })
}

/** True while systemd shuts the whole machine down; false without systemd. */
export const isShuttingDown = async (): Promise<boolean> => (await systemState()) === 'stopping'

export function parseHostPort(text: string, defaultPort: number): { host: string; port: number } {
  const [host = '', port] = text.split(':')
  const number = port === undefined ? defaultPort : Number(port)
  if (host === '' || !Number.isInteger(number) || number < 1 || number > 65_535) {
    throw new JangadaError('JGD_USAGE', `"${text}" is not HOST or HOST:PORT`)
  }
  return { host, port: number }
}

/** Only the system image has this unit. */
export const runsSystemImage = async (): Promise<boolean> =>
  (await readTextIfExists('/etc/systemd/system/jangada-disk.service')) !== undefined
