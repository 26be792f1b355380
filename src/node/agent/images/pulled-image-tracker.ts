/** Remembers, in memory and on disk, which images the agent pulled for units. */
import { Counts } from '../../../base/collections/counts.ts'
import type { ImageFacts } from '../../../base/units/engine-facts.ts'
import { describeError } from '../../../base/errors.ts'
import { normalizeImageName } from '../../../core/image-gc/image-names.ts'
import {
  clampLastUsed,
  noPulledImages,
  type PulledImage,
  type PulledImages,
  recordPullStart,
  recordPullEnd,
  forgetRemovedImages,
  recordAbandonedPull,
  recordImageUse,
} from '../../../core/image-gc/pulled-images.ts'
import type { Clock } from '../../../ports/clock.ts'
import type { Containers } from '../../../ports/engine/containers.ts'
import type { Disk } from '../../../ports/files/disk.ts'
import type { Log } from '../../../ports/log.ts'
import { readPulledImages, writePulledImages } from './pulled-images-file.ts'

/** How often the times of last use are written to disk. A killed agent loses at most one interval of updates. */
const lastUsedSaveIntervalMs = 600_000

export interface PulledImageTrackerOptions {
  readonly containers: Pick<Containers, 'imageId' | 'images'>
  readonly disk: Disk
  readonly clock: Clock
  readonly log: Log
  /** A pull has begun, so `save` has something to write. */
  readonly onPullStarted: () => void
}

export class PulledImageTracker {
  readonly #options: PulledImageTrackerOptions
  #loading: Promise<void> | undefined
  #pulledImages: PulledImages = noPulledImages
  #savedImages: PulledImages = noPulledImages
  #savedAtMs = 0
  /**
   * True when the next `save` must write. While only the times of last use have changed, `save` may wait for
   * `lastUsedSaveIntervalMs`.
   */
  #hasUnsavedChanges = false
  /** Images that the containers of units use. */
  #inUse: ReadonlySet<string> = new Set()
  /** The number of this process's unfinished pulls, by image name. */
  readonly #pulling = new Counts<string>()

  constructor(options: PulledImageTrackerOptions) {
    this.#options = options
  }

  get images(): readonly PulledImage[] {
    return this.#pulledImages.images
  }

  setImagesInUse(inUse: ReadonlySet<string>): void {
    const inUseBefore = this.#inUse
    if (inUse.size === inUseBefore.size && [...inUse].every((id) => inUseBefore.has(id))) return
    this.#inUse = inUse
    // Include the images that containers no longer use: they were in use until now.
    this.#set(
      recordImageUse(
        this.#pulledImages,
        new Set([...inUseBefore, ...inUse]),
        this.#options.clock.wallMs(),
      ),
    )
  }

  /** Runs `fetch`, which pulls or copies the image, and records which image it fetched. */
  async fetchAndRemember<T>(reference: string, fetch: () => Promise<T>): Promise<T> {
    const { containers } = this.#options
    await this.#load()
    const name = normalizeImageName(reference)
    const idBefore = await containers.imageId(reference)
    this.#pulling.increment(name)
    if (this.#pulling.get(name) === 1) this.#recordPullStart(name, idBefore)
    this.#options.onPullStarted()
    try {
      return await fetch()
    } finally {
      await this.#recordPullEnd(name)
    }
  }

  /** Lists the images that the engine has, and forgets the pulled images that are no longer among them. */
  async listPresent(): Promise<readonly ImageFacts[]> {
    // Read the known images before listing the engine's images. Otherwise an image that is pulled in between would
    // count as removed.
    const knownImages = this.#pulledImages.images
    const engineImages = await this.#options.containers.images()
    const ids = new Set(engineImages.map(({ id }) => id))
    const removed = knownImages.filter(({ id }) => !ids.has(id))
    if (removed.length > 0)
      this.#set(forgetRemovedImages(this.#pulledImages, new Set(removed.map(({ id }) => id))))
    return engineImages
  }

  /** Records the results of pulls that ended while no agent was running, then writes the changes to disk. */
  async save(): Promise<void> {
    await this.#load()
    const { clock, disk, log, containers } = this.#options
    for (const pull of this.#pulledImages.pulls) {
      if (this.#pulling.has(pull.name)) continue
      const id = await containers.imageId(pull.name)
      if (!this.#pulling.has(pull.name)) {
        this.#set(recordAbandonedPull(this.#pulledImages, pull, id, clock.wallMs()))
      }
    }
    const nowMs = clock.wallMs()
    this.#pulledImages = clampLastUsed(
      recordImageUse(this.#pulledImages, this.#inUse, nowMs),
      nowMs,
    )
    const sinceMs = clock.monotonicMs() - this.#savedAtMs
    const images = this.#pulledImages
    if (
      images === this.#savedImages ||
      (!this.#hasUnsavedChanges && sinceMs < lastUsedSaveIntervalMs)
    )
      return
    this.#hasUnsavedChanges = false
    try {
      await writePulledImages(disk, images)
      this.#savedImages = images
    } catch (error) {
      // Most likely the disk is full. The agent can still free space, because it has the list of pulled images in
      // memory.
      this.#hasUnsavedChanges = true
      log.warn('cannot write the list of pulled images', { cause: describeError(error) })
    }
    this.#savedAtMs = clock.monotonicMs()
  }

  #set(images: PulledImages): void {
    if (images === this.#pulledImages) return
    this.#pulledImages = images
    this.#hasUnsavedChanges = true
  }

  #recordPullStart(name: string, idBefore: string | undefined): void {
    const begunMs = this.#options.clock.wallMs()
    const pull = { name, ...(idBefore !== undefined && { idBefore }), begunMs }
    this.#set(recordPullStart(this.#pulledImages, pull))
  }

  /** Records which image the pull fetched. If the engine does not answer, `save` asks again later. */
  async #recordPullEnd(name: string): Promise<void> {
    this.#pulling.decrement(name)
    try {
      const id = await this.#options.containers.imageId(name)
      this.#set(recordPullEnd(this.#pulledImages, name, id, this.#options.clock.wallMs()))
      // Another pull of this name is still running and may fetch a different image, so record a pull start again.
      if (this.#pulling.has(name)) this.#recordPullStart(name, id)
    } catch (error) {
      const cause = describeError(error)
      this.#options.log.debug('cannot read the digest of a pulled image yet', {
        image: name,
        cause,
      })
    }
  }

  #load(): Promise<void> {
    const { disk, log } = this.#options
    this.#loading ??= readPulledImages(disk, log).then((images) => {
      this.#pulledImages = images
      this.#savedImages = images
    })
    return this.#loading
  }
}
