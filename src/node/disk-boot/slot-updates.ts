/**
 * A machine has one wanted version: the image that a boot node would give it, with the binary that it runs. One boot
 * slot gets that version, and the other keeps the last version that has booted.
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
  /** The digest of the binary with which the machine has booted. An upgrade may have replaced it since. */
  readonly bootedBinary: string | undefined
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
        await this.#storeFallback()
        return await this.#store(image, { isUpgrade: true })
      } catch (error) {
        if (isJangadaError(error, 'JGD_ASSET_MISSING')) return false
        throw error
      }
    })
  }

  async #update(): Promise<void> {
    await this.#storeFallback()
    const wanted = await this.#options.images().nextImage()
    if (wanted !== undefined && !matchesImage(this.#stored, wanted)) await this.#store(wanted)
  }

  /** After a boot over the network, the running image comes first, if the cluster still offers it. */
  async #storeFallback(): Promise<void> {
    const { runningImage, isFromDisk } = this.#options
    if (!isFromDisk && this.#stored === undefined) await this.#store(runningImage)
  }

  /** Resolves to false while this machine does not have the image, or while the node's binary is on trial. */
  async #store(wanted: ImageIdentity, { isUpgrade = false } = {}): Promise<boolean> {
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
    const { runningImage, bootedBinary, isFromDisk } = this.#options
    const hasNewBinary = binary.sha256 !== bootedBinary
    const hasBooted = !isFromDisk && !hasNewBinary && matchesImage(wanted, runningImage)
    // A fallback ends each of these reasons, so the machine cannot alternate between its slots.
    const mayRetrySlot = isUpgrade || hasNewBinary || hasBooted
    const outcome = await slots.store(version, open, { mayRetrySlot, hasBooted })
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
