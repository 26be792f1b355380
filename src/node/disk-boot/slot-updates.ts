/**
 * Chooses the system image that a machine boots from its disk, and stores it in an A/B boot slot:
 * - After a boot over the network: the running image.
 * - After a boot from the disk: the image that a boot node would give the machine. Otherwise a machine whose firmware
 *   always tries the disk first would never get another image.
 * - Before a reboot for an upgrade: the new image. This choice holds only while a boot node would give the machine the
 *   same image.
 */
import { serialQueue } from '../../base/concurrency/serial-queue.ts'
import { assertPresent } from '../../base/assert.ts'
import { isJangadaError } from '../../base/errors.ts'
import {
  type ImageFile,
  type ImageIdentity,
  matchesImage,
} from '../../base/machines/image-manifest.ts'
import { slotKernelArguments, type SlotVersion } from '../../core/disk-boot/slot.ts'
import type { Clock } from '../../ports/clock.ts'
import type { Log } from '../../ports/log.ts'
import type { NodeBinary } from '../assets/image-copies.ts'
import type { FileStream } from '../blobs/stream-file.ts'
import { Throttle } from '../blobs/limits.ts'
import type { BootSlots } from './boot-slots.ts'
import type { SlotImages } from './slot-images.ts'

export interface SlotUpdatesOptions {
  readonly slots: Pick<BootSlots, 'store' | 'markBootSuccessful'>
  readonly images: () => SlotImages
  readonly runningImage: ImageIdentity
  readonly isFromDisk: boolean
  /** The result of `reusedKernelArguments`. */
  readonly kernelArguments: readonly string[]
  /** See `BootSlots.markBootSuccessful`. */
  readonly machineArguments: () => readonly string[] | undefined
  readonly binary: () => Promise<NodeBinary>
  /** Whether the binary with this digest is on trial: an upgrade may still roll it back to the previous binary. */
  readonly isOnTrial: (sha256: string) => Promise<boolean>
  /** Called after each image is stored. The disk then has both a complete boot slot and GRUB. */
  readonly onStored: () => void
  readonly clock: Clock
  readonly log: Log
  readonly signal: AbortSignal
}

export class SlotUpdates {
  readonly #options: SlotUpdatesOptions
  /** The image that this process has last given to `BootSlots.store`. */
  #stored: ImageIdentity | undefined
  /** The image that `prepare` has stored for an upgrade. */
  #prepared: ImageIdentity | undefined
  /** Serializes the changes of the slots. */
  readonly #change = serialQueue()

  constructor(options: SlotUpdatesOptions) {
    this.#options = options
  }

  /** Records that this boot has succeeded. */
  markBootSuccessful(): Promise<void> {
    return this.#change(() => this.#markBootSuccessful())
  }

  /** Stores the image that the machine should boot, unless it is already stored. Rejects like `BootSlots.store`. */
  update(): Promise<void> {
    return this.#change(() => this.#update())
  }

  /** See `RunningSystem.storeBootSlot`. */
  prepare(image: ImageIdentity): Promise<boolean> {
    return this.#change(async () => {
      try {
        // Fill a slot first, so that GRUB can fall back to it if the new image does not boot.
        if (this.#stored === undefined) await this.#update()
        const isStored = await this.#store(image, { mayRetrySlot: true })
        if (isStored) this.#prepared = image
        return isStored
      } catch (error) {
        if (isJangadaError(error, 'JGD_ASSET_MISSING')) return false
        throw error
      }
    })
  }

  async #update(): Promise<void> {
    const { images, runningImage, isFromDisk } = this.#options
    const next = isFromDisk || this.#prepared !== undefined ? await images().nextImage() : undefined
    // Drop the prepared image if the upgrade was rolled back, or has continued without this machine.
    if (next === undefined || !matchesImage(this.#prepared, next)) this.#prepared = undefined
    const wanted = isFromDisk ? next : (this.#prepared ?? runningImage)
    if (wanted === undefined || matchesImage(this.#stored, wanted)) return
    await this.#store(wanted, { mayRetrySlot: !isFromDisk })
  }

  /** Resolves to false while this machine does not have the image, or while the node's binary is on trial. */
  async #store(
    wanted: ImageIdentity,
    { mayRetrySlot }: { readonly mayRetrySlot: boolean },
  ): Promise<boolean> {
    const { slots, images, kernelArguments, clock, log, signal } = this.#options
    const image = await images().find(wanted)
    if (image === undefined) return false
    const { files, version: imageVersion } = image.manifest
    const findFile = (matches: (file: ImageFile) => boolean): ImageFile =>
      assertPresent(files.find(matches), 'a file of a manifest that was parsed')
    const binary = await this.#options.binary()
    if (await this.#options.isOnTrial(binary.sha256)) return false
    const version: SlotVersion = {
      kernel: findFile(({ name }) => name === 'vmlinuz').sha256,
      initramfs: findFile(({ name }) => name === 'initrd.img').sha256,
      root: wanted.rootImage,
      binary: binary.sha256,
      kernelArguments: slotKernelArguments(image.manifest, kernelArguments),
    }
    const open = async (digest: string): Promise<FileStream> => {
      const stream =
        digest === binary.sha256
          ? streamOf(binary)
          : await image.open(findFile(({ sha256 }) => sha256 === digest))
      // Throttle the copy, because the member's log is on the same disk.
      return { ...stream, chunks: new Throttle(clock).read(stream.chunks, signal) }
    }
    const { runningImage } = this.#options
    const isRunning = matchesImage(wanted, runningImage)
    const outcome = await slots.store(version, open, { mayRetrySlot, isRunning })
    await this.#markBootSuccessful()
    this.#stored = wanted
    this.#options.onStored()
    const fields = { image: imageVersion }
    if (outcome === 'written') log.info('this machine can start from its disk', fields)
    if (outcome === 'abandoned') {
      log.warn(
        'this machine keeps its system, because the new one did not start from its disk',
        fields,
      )
    }
    return true
  }

  #markBootSuccessful(): Promise<void> {
    const { slots, machineArguments } = this.#options
    return slots.markBootSuccessful(machineArguments())
  }
}

const streamOf = ({ size, open }: NodeBinary): FileStream => ({
  size,
  start: 0,
  end: size,
  // The file is opened only when the slot is written.
  chunks: { [Symbol.asyncIterator]: () => open({ start: 0, end: size })[Symbol.asyncIterator]() },
  close: async () => undefined,
})
