/**
 * Image garbage collection: removes images that the agent pulled for units and that no unit needs any more. It begins
 * when the usage of the engine's disk exceeds the ceiling, and ends when the usage has dropped to the floor. Both
 * thresholds are cluster settings. `core/image-gc` chooses the images, least recently used first.
 */
import type { ContainerFacts, ImageFacts } from '../../../base/units/engine-facts.ts'
import { describeError, isJangadaError } from '../../../base/errors.ts'
import { CoalescedTask } from '../../../base/concurrency/coalesced-task.ts'
import {
  chooseImagesToRemove,
  type ImageGcDecision,
  unusedMsMin,
  scarcerResource,
  usedPercent,
  needsCleanup,
} from '../../../core/image-gc/choose-images.ts'
import { clusterSettings } from '../../../core/records/keyspace.ts'
import { imageGcCeilingPercentMin, imageGcBounds } from '../../../core/records/settings.ts'
import { sleep, type Clock } from '../../../ports/clock.ts'
import type { Containers } from '../../../ports/engine/containers.ts'
import type { Disk } from '../../../ports/files/disk.ts'
import type { CopyImage, DiskSpace, Images } from '../../../ports/engine/images.ts'
import type { Log } from '../../../ports/log.ts'
import type { Metrics } from '../../../ports/metrics.ts'
import type { NewEvent } from '../../cluster-state/events.ts'
import { readLocalRecord } from '../../cluster-state/record-access.ts'
import type { StoreAccess } from '../../replica/store-access.ts'
import { neededImages, type PlacedUnitsView, placementsKey } from './needed-images.ts'
import { keepDigest, type PinnedImages } from './pinned-images.ts'
import { PulledImageTracker } from './pulled-image-tracker.ts'
import type { ContainerContext } from '../unit-container.ts'
import { blobOfImage } from '../../../base/units/blobs.ts'
import { copyTag } from '../../../base/units/image-digests.ts'

/**
 * Time between two checks of the disk. A check makes one request to the kernel. Only a pull can fill a disk
 * within this interval, so an extra check follows each pull.
 */
const checkEveryMs = 60_000
/**
 * The first check is delayed, because an agent that has just started has more urgent work. But a restarted agent must
 * report a full disk again within a minute. Otherwise the alert about the disk would resolve although the disk is still
 * full.
 */
const firstCheckAfterMs = 30_000
/** The delay before the agent retries an image removal that the engine refused. */
const retryRefusedAfterMs = 600_000
/**
 * The pause before the disk is measured again. Some engines free the space of an image a moment after they have
 * reported its removal.
 */
const settleMs = 2000
/** Maximum rounds of removals per check. The next check continues the cleanup. */
const roundsMax = 16

type Bounds = NonNullable<ReturnType<typeof imageGcBounds>>

export interface ImageGcOptions {
  readonly machineId: ContainerContext['machineId']
  /** The machine's name, for messages. */
  readonly name: string
  readonly host: ContainerContext['host']
  readonly address: ContainerContext['address']
  readonly containers: Images
  readonly disk: Disk
  readonly store: Pick<StoreAccess, 'range'>
  readonly clock: Clock
  readonly log: Log
  readonly metrics: Metrics
  readonly placedUnits: PlacedUnitsView
  readonly pinOf: PinnedImages['pinOf']
  /** No new check or removal begins after this signal aborts. */
  readonly signal: AbortSignal
  /**
   * Called at the end of each check, with the space on the engine's disk after the removal of unused images.
   */
  readonly onDiskMeasured: (disk: DiskSpace) => void
  readonly onEvent: (event: NewEvent) => void
}

/**
 * A cleanup run. It begins when the disk usage exceeds the ceiling. It ends when the usage has dropped to the floor, or
 * when no removable image is left.
 */
interface Cleanup {
  readonly percentBefore: number
  images: number
  freedBytes: number
}

export class ImageGc {
  readonly #options: ImageGcOptions
  readonly #pulledImages: PulledImageTracker
  readonly #checkTask = new CoalescedTask(() => this.#checkSafely())
  /** Images that the engine refused to remove, each with the earliest time for a retry, on the monotonic clock. */
  readonly #refusedUntilMs = new Map<string, number>()
  /** On the monotonic clock. */
  #nextCheckMs: number
  /** The ceiling and the floor, as last read. A machine that has never read them removes nothing. */
  #bounds: Bounds | undefined
  #cleanup: Cleanup | undefined
  /** The space on the engine's disk, as last measured. */
  #disk: DiskSpace | undefined
  /** Since this time (on the monotonic clock), every check has found too little space and no image to remove. */
  #noSpaceSinceMs: number | undefined
  /** Set by the warning about too little space. Reset when the disk usage has dropped to the floor. */
  #hasWarnedOfNoSpace = false

  constructor(options: ImageGcOptions) {
    this.#options = options
    this.#nextCheckMs = options.clock.monotonicMs() + firstCheckAfterMs
    this.#pulledImages = new PulledImageTracker({
      ...options,
      onPullStarted: () => this.#checkTask.request(),
    })
  }

  /**
   * Updates which images are in use, from the current containers of the units. Called when the containers
   * change, and every few seconds.
   */
  updateContainers(containers: readonly ContainerFacts[]): void {
    this.#pulledImages.setImagesInUse(new Set(containers.map(({ imageDigest }) => imageDigest)))
    if (this.#options.clock.monotonicMs() >= this.#nextCheckMs) this.#checkTask.request()
  }

  /** Measures the disk and removes unused images now, and not only at the next regular check. */
  checkSoon(): void {
    this.#checkTask.request()
  }

  /** Returns a `copyImage` that also remembers the copied image. */
  remembering(copyImage: CopyImage): CopyImage {
    return (name, options) => {
      const { digest } = options
      const copy = () => this.#fetchAndRemember(name, () => copyImage(name, options))
      return digest === undefined ? copy() : this.#fetchAndRemember(copyTag({ name, digest }), copy)
    }
  }

  /** Like `Containers.pull`. Also remembers the pulled image, and keeps its digest. */
  readonly pull: Containers['pull'] = (reference, options) =>
    this.#fetchAndRemember(reference, async () => {
      const { containers } = this.#options
      await containers.pull(reference, options)
      if (blobOfImage(reference) === undefined) await keepDigest(containers, reference)
    })

  /** Runs `fetch`, and records the fetched image as if it had been pulled. */
  async #fetchAndRemember<T>(reference: string, fetch: () => Promise<T>): Promise<T> {
    try {
      return await this.#pulledImages.fetchAndRemember(reference, fetch)
    } finally {
      this.#checkTask.request()
    }
  }

  async #checkSafely(): Promise<void> {
    if (this.#options.signal.aborted) return
    this.#nextCheckMs = this.#options.clock.monotonicMs() + checkEveryMs
    try {
      await this.#pulledImages.save()
      await this.#checkDisk()
      if (this.#disk !== undefined) this.#options.onDiskMeasured(this.#disk)
    } catch (error) {
      // Log this for debugging only: other parts of the agent report an engine or a store that does not
      // answer.
      this.#options.log.debug('cannot check the images', { cause: describeError(error) })
    }
  }

  async #checkDisk(): Promise<void> {
    const disk = await this.#diskSpace()
    // No ceiling can be lower than `imageGcCeilingPercentMin`, so skip reading the settings up to that usage.
    if (usedPercent(disk) <= imageGcCeilingPercentMin && this.#cleanup === undefined) return
    const bounds = await this.#readBounds()
    if (bounds === undefined) this.#cleanup = undefined
    else await this.#removeUnusedImages(disk, bounds)
    await this.#pulledImages.save()
  }

  async #diskSpace(): Promise<DiskSpace> {
    const { containers, metrics } = this.#options
    const disk = await containers.diskSpace()
    metrics.gauge('jangada_engine_disk_size_bytes', disk.totalBytes)
    metrics.gauge('jangada_engine_disk_free_bytes', disk.freeBytes)
    metrics.gauge('jangada_engine_disk_inodes', disk.totalInodes)
    metrics.gauge('jangada_engine_disk_free_inodes', disk.freeInodes)
    this.#disk = disk
    return disk
  }

  /**
   * Undefined when the removal of images is switched off. If the store does not answer, the last known bounds
   * apply.
   */
  async #readBounds(): Promise<Bounds | undefined> {
    const { store, log } = this.#options
    try {
      const settings = await readLocalRecord(store, clusterSettings, 'cluster')
      if (settings !== undefined) this.#bounds = imageGcBounds(settings.value)
    } catch (error) {
      log.debug('cannot read the settings', { cause: describeError(error) })
    }
    return this.#bounds
  }

  async #removeUnusedImages(initialDisk: DiskSpace, bounds: Bounds): Promise<void> {
    let disk = initialDisk
    for (let round = 0; round < roundsMax && !this.#options.signal.aborted; round += 1) {
      if (!needsCleanup({ disk, bounds, isRunning: this.#cleanup !== undefined })) {
        if (usedPercent(disk) <= bounds.floorPercent) this.#hasWarnedOfNoSpace = false
        this.#noSpaceSinceMs = undefined
        return this.#finish(disk)
      }
      const key = placementsKey(this.#options.placedUnits)
      const references = await neededImages(this.#options, this.#options.placedUnits)
      if (references === undefined) return
      const decision = await this.#decide(disk, bounds, references)
      if (decision.kind === 'nothing-to-remove') {
        this.#finish(disk)
        return this.#warnOfNoSpace(disk, bounds)
      }
      this.#noSpaceSinceMs = undefined
      if (decision.kind !== 'remove') return
      this.#cleanup ??= { percentBefore: usedPercent(disk), images: 0, freedBytes: 0 }
      for (const image of decision.images) {
        if ((await this.#mayNeedOtherImages(key, references)) || this.#options.signal.aborted) break
        disk = await this.#remove(image, disk, this.#cleanup)
        if (!needsCleanup({ disk, bounds, isRunning: true })) break
      }
      await sleep(this.#options.clock, settleMs, this.#options.signal)
      disk = await this.#diskSpace()
    }
  }

  /**
   * Returns true if the placements have changed since `key` (a `placementsKey`) was computed, and the units may now
   * need an image that is not in `references`. A change of placements alone must not stop a cleanup, because the
   * placements change all the time while a job runs.
   */
  async #mayNeedOtherImages(key: string, references: ReadonlySet<string>): Promise<boolean> {
    const { placedUnits } = this.#options
    if (key === placementsKey(placedUnits)) return false
    return (await neededImages(this.#options, placedUnits))?.isSubsetOf(references) !== true
  }

  async #decide(
    disk: DiskSpace,
    bounds: Bounds,
    references: ReadonlySet<string>,
  ): Promise<ImageGcDecision> {
    const { containers, clock } = this.#options
    const neededIds = new Set<string>()
    for (const reference of references) {
      const id = await containers.imageId(reference)
      if (id !== undefined) neededIds.add(id)
    }
    const engineImages = await this.#pulledImages.listPresent()
    const nowMs = clock.monotonicMs()
    for (const [id, untilMs] of this.#refusedUntilMs)
      if (nowMs >= untilMs) this.#refusedUntilMs.delete(id)
    return chooseImagesToRemove({
      nowMs: clock.wallMs(),
      disk,
      bounds,
      engineImages,
      neededIds,
      isRunning: this.#cleanup !== undefined,
      pulledImages: this.#pulledImages.images,
      refusedIds: new Set(this.#refusedUntilMs.keys()),
    })
  }

  /** Removes an image and resolves with the space on the disk after that. Rejects with JGD_ENGINE_DOWN. */
  async #remove(image: ImageFacts, diskBefore: DiskSpace, cleanup: Cleanup): Promise<DiskSpace> {
    const { containers, clock, log, metrics } = this.#options
    try {
      await containers.removeImage(image.id, image.names)
    } catch (error) {
      if (isJangadaError(error, 'JGD_ENGINE_DOWN')) throw error
      this.#refusedUntilMs.set(image.id, clock.monotonicMs() + retryRefusedAfterMs)
      log.info('cannot remove an image', { image: image.id, cause: describeError(error) })
      return diskBefore
    }
    const diskAfter = await this.#diskSpace()
    const freedBytes = Math.max(0, diskAfter.freeBytes - diskBefore.freeBytes)
    cleanup.images += 1
    cleanup.freedBytes += freedBytes
    metrics.count('jangada_images_removed_total')
    metrics.count('jangada_images_removed_bytes_total', {}, freedBytes)
    log.info('removed an image that no unit needs', {
      image: image.names[0] ?? image.id,
      freedBytes,
    })
    return diskAfter
  }

  /** Ends the cleanup and writes an event about the images that it removed. */
  #finish(disk: DiskSpace): void {
    const { machineId, name, onEvent } = this.#options
    const cleanup = this.#cleanup
    this.#cleanup = undefined
    if (cleanup === undefined || cleanup.images === 0) return
    const { images, freedBytes, percentBefore } = cleanup
    const mebibytes = Math.round(freedBytes / 2 ** 20)
    const removed = images === 1 ? '1 image' : `${images} images`
    onEvent({
      kind: 'images.removed',
      severity: 'info',
      message: `${name} removed ${removed} that no unit needed, and freed ${mebibytes} MiB: disk usage (${scarcerResource(disk)}) fell from ${percent(percentBefore)} to ${percent(usedPercent(disk))}`,
      machine: machineId,
    })
  }

  /**
   * Warns that the floor cannot be reached. The warning is immediate if the engine has refused to remove an image.
   * Otherwise it is delayed by `unusedMsMin`, because a unit that is being replaced briefly needs both its old and its
   * new image.
   */
  #warnOfNoSpace(disk: DiskSpace, { floorPercent }: Bounds): void {
    const nowMs = this.#options.clock.monotonicMs()
    this.#noSpaceSinceMs ??= nowMs
    const isLasting = this.#refusedUntilMs.size > 0 || nowMs - this.#noSpaceSinceMs >= unusedMsMin
    if (this.#hasWarnedOfNoSpace || !isLasting) return
    this.#hasWarnedOfNoSpace = true
    const { machineId, name, onEvent, log } = this.#options
    const message =
      `${name} cannot free enough disk space: ${percent(usedPercent(disk))} of the ${scarcerResource(disk)} at ${disk.path} are in use, the floor is ` +
      `${percent(floorPercent)}, and no unused image is left. Next: ${nextStep[scarcerResource(disk)]}`
    const event = { kind: 'images.no-space', severity: 'warning', code: 'JGD_ENGINE_DISK' } as const
    log.warn(message, { code: event.code })
    onEvent({ ...event, message, machine: machineId })
  }
}

const nextStep = {
  bytes: 'free space ("docker system df" shows what uses it), or use a larger disk',
  inodes:
    'remove files ("du --inodes -xs" shows where they are), or create a file system with more inodes',
} as const

const percent = (value: number): string => `${Math.round(value)} %`
