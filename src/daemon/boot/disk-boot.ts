/**
 * Keeps the boot slots on this machine's own disk up to date, so that the machine can boot even when no boot node
 * answers. Only machines that run the system image and keep their state on a disk have boot slots.
 */
import os from 'node:os'
import { fromUtf8 } from '../../base/encoding/bytes.ts'
import { describeError } from '../../base/errors.ts'
import { formatIpv4 } from '../../base/network/ipv4.ts'
import type { NodeNetwork } from '../../core/netboot/subnet-settings.ts'
import { toSlotName } from '../../core/disk-boot/boot-state.ts'
import { machineArguments } from '../../core/disk-boot/machine-arguments.ts'
import { reusedKernelArguments } from '../../core/disk-boot/slot.ts'
import type { NodeBinary } from '../../node/assets/image-copies.ts'
import { BootSlots } from '../../node/disk-boot/boot-slots.ts'
import type { SlotImages } from '../../node/disk-boot/slot-images.ts'
import { SlotUpdates, type SlotUpdatesOptions } from '../../node/disk-boot/slot-updates.ts'
import { readTrial } from '../../node/upgrade/trial.ts'
import { embeddedAsset } from '../../platform/assets.ts'
import { runCommand } from '../../platform/commands.ts'
import { newSha256 } from '../../platform/crypto/digest.ts'
import { directoryDisk, makeDurablePath } from '../../platform/files/disk.ts'
import { fileExists, readTextIfExists } from '../../platform/files/file-tree.ts'
import { readBootCardMac } from '../../platform/host/network-cards.ts'
import { networkInterfaces } from '../../platform/network/interfaces.ts'
import { type Clock, sleep } from '../../ports/clock.ts'
import { FailureWarning, type Log } from '../../ports/log.ts'
import { ownBinary } from './binary.ts'
import { kernelArgument, readRunningImage } from '../machine/machine.ts'

/** Where `jangada-disk.service` mounts the disk with the state of this machine. */
const diskDirectory = '/var/lib/jangada-disk'
const flushUnit = 'jangada-boot-disk.service'
/** Generous because GRUB's files take 64 MiB, and a busy disk may be slow to flush its other writes. */
const flushMsMax = 10 * 60_000
/**
 * A boot counts as successful once the node has run for this long. At the same interval, the node checks whether it has
 * to store a system image in a slot. The image must first be copied from other nodes.
 */
const checkEveryMs = 30_000
/** How often the machine's current address and the time are stored for the next boot. */
const confirmEveryMs = 3600_000

export interface DiskBootOptions {
  readonly stateDirectory: string
  readonly clusterId: string
  readonly images: () => SlotImages
  /** See `SlotUpdatesOptions.onStored`. */
  readonly onStored: () => void
  readonly clock: Clock
  readonly log: Log
  readonly signal: AbortSignal
  /** The address at which other machines reach this one now. */
  readonly address: () => string
  readonly networkOf: (link: string) => NodeNetwork
}

/** Undefined on a machine without boot slots. */
export async function openBootSlots(options: DiskBootOptions): Promise<SlotUpdates | undefined> {
  const runningImage = await readRunningImage()
  if (runningImage === undefined || !(await fileExists(`${diskDirectory}/state`))) return undefined
  const directory = `${diskDirectory}/boot`
  await makeDurablePath(directory, 0o700)
  const runningSlot = toSlotName((await kernelArgument('slot')) ?? '')
  const slots = new BootSlots({
    runningSlot,
    disk: directoryDisk(directory),
    newSha256,
    grubConfig: fromUtf8(embeddedAsset('grub/disk.cfg')),
    flushForGrub: async () => {
      await runCommand('systemctl', ['start', flushUnit], { timeoutMs: flushMsMax })
    },
  })
  const mac = await readBootCardMac('/')
  let binary: NodeBinary | undefined
  return createSlotUpdates({
    ...options,
    slots,
    runningImage,
    bootedBinary: await kernelArgument('binary_sha256'),
    isFromDisk: runningSlot !== undefined,
    kernelArguments: reusedKernelArguments((await readTextIfExists('/proc/cmdline')) ?? ''),
    machineArguments: () => ownArguments(mac, options),
    binary: async () => (binary ??= await ownBinary(options)),
  })
}

/**
 * Creates the updater of the slots. It does not store a binary that is on trial, that is, newly installed by an upgrade
 * and not confirmed yet.
 */
export function createSlotUpdates(
  options: Omit<SlotUpdatesOptions, 'isOnTrial'> & Pick<DiskBootOptions, 'stateDirectory'>,
): SlotUpdates {
  return new SlotUpdates({
    ...options,
    isOnTrial: async (sha256) => {
      const trial = await readTrial(directoryDisk(options.stateDirectory))
      return trial?.state === 'trial' && trial.sha256 === sha256
    },
  })
}

/** Never rejects. Ends when `signal` aborts, or immediately on a machine without boot slots. */
export async function maintainDiskBoot(
  opening: Promise<SlotUpdates | undefined>,
  { clock, log, signal }: Pick<DiskBootOptions, 'clock' | 'log' | 'signal'>,
): Promise<void> {
  const slots = await opening.catch((error: unknown) => {
    log.warn('cannot open the boot slots on the disk', { cause: describeError(error) })
  })
  if (slots === undefined) return
  let confirmedMs = -Infinity
  const warning = new FailureWarning(log)
  while (!signal.aborted) {
    await sleep(clock, checkEveryMs, signal)
    if (signal.aborted) return
    try {
      if (clock.monotonicMs() - confirmedMs >= confirmEveryMs) {
        await slots.markBootSuccessful()
        confirmedMs = clock.monotonicMs()
      }
      await slots.update()
      warning.succeeded()
    } catch (error) {
      warning.failed('cannot update the boot slots on the disk', { cause: describeError(error) })
    }
  }
}

/**
 * The machine-specific kernel arguments. The initramfs assigns the address to the network card that the machine
 * booted from, so the result is undefined while that card has no address, for example because its switch is off.
 */
function ownArguments(
  mac: string | undefined,
  { clusterId, address, networkOf, clock }: DiskBootOptions,
): readonly string[] | undefined {
  const candidates = Object.entries(networkInterfaces())
    .flatMap(([link, addresses = []]) => addresses.map((each) => ({ link, ...each })))
    .filter((each) => each.family === 'IPv4' && (mac === undefined || each.mac === mac))
  const ownAddress =
    candidates.find((each) => each.address === address()) ??
    candidates.find((each) => !each.internal)
  if (ownAddress === undefined || ownAddress.cidr === null) return undefined
  const { router, nameServers } = networkOf(ownAddress.link)
  return machineArguments({
    clusterId,
    address: ownAddress.cidr,
    router: router === undefined ? undefined : formatIpv4(router),
    nameServers: nameServers.map(formatIpv4),
    hostname: os.hostname(),
    nowSeconds: Math.floor(clock.wallMs() / 1000),
  })
}
