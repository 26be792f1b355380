/** Gives containers the blobs of their units: unpacks the blobs that they mount, and loads their images. */
import { type BlobMount, blobOfImage } from '../../base/blobs.ts'
import type { ContainerSpec, Mount } from '../../base/container-spec.ts'
import { describeError, isJangadaError, JangadaError } from '../../base/errors.ts'
import type { UnitSpec } from '../../core/units/types.ts'
import type { BlobDirectories, ImageArchives } from '../../ports/blobs.ts'
import { type Clock, sleep } from '../../ports/clock.ts'
import type { ContainerFacts } from '../../ports/containers.ts'
import type { Images } from '../../ports/images.ts'
import type { Log } from '../../ports/log.ts'
import type { Blobs } from '../blobs/blobs.ts'

const firstRetryMs = 1000
const retryMsMax = 15_000

/** The access of an agent to blobs. */
export interface AgentBlobs {
  readonly read: Blobs['read']
  readonly directories: BlobDirectories
  readonly loadImage: ImageArchives['load']
}

export interface UnitBlobsOptions {
  readonly blobs: AgentBlobs
  /** The files of the units on this machine. Undefined while they are not all known. */
  readonly specs: () => readonly UnitSpec[] | undefined
  /** Undefined while the engine does not answer. */
  readonly listedContainers: () => readonly ContainerFacts[] | undefined
  readonly clock: Clock
  readonly log: Log
  readonly signal: AbortSignal
}

export class UnitBlobs {
  readonly #options: UnitBlobsOptions
  /** Directories are changed one after the other, because several units may mount the same blob. Never rejects. */
  #lastChange: Promise<unknown> = Promise.resolve()
  /** Unused blobs that stay, because a container has written to them. */
  readonly #changedBlobs = new Set<string>()

  constructor(options: UnitBlobsOptions) {
    this.#options = options
  }

  /**
   * Adds the mounts to the container of a start. Waits while a blob cannot be unpacked, and reports why. Rejects when
   * `signal` aborts.
   */
  async addTo(
    container: ContainerSpec,
    blobMounts: readonly BlobMount[],
    report: (message: string) => void,
    signal: AbortSignal,
  ): Promise<ContainerSpec> {
    if (blobMounts.length === 0) return container
    const { blobs, clock } = this.#options
    for (let pauseMs = firstRetryMs; ; pauseMs = Math.min(2 * pauseMs, retryMsMax)) {
      const problem = await this.unpack(blobMounts)
      if (problem === undefined) break
      report(`waits for its files: ${problem}`)
      await sleep(clock, pauseMs, signal)
      signal.throwIfAborted()
    }
    const mounts = blobMounts.map(({ digest, target, isReadOnly }): Mount => {
      return {
        Type: 'bind',
        Source: blobs.directories.pathOf(digest),
        Target: target,
        ReadOnly: isReadOnly,
      }
    })
    const { HostConfig } = container
    return {
      ...container,
      HostConfig: { ...HostConfig, Mounts: [...(HostConfig?.Mounts ?? []), ...mounts] },
    }
  }

  /** Resolves with the reason when one of the blobs cannot be unpacked now. */
  async unpack(blobMounts: readonly BlobMount[]): Promise<string | undefined> {
    const { blobs, signal } = this.#options
    try {
      for (const { digest } of blobMounts) {
        this.#changedBlobs.delete(digest)
        await this.#change(async () => {
          if ((await blobs.directories.list()).includes(digest)) return
          await blobs.read(digest, (archive) => blobs.directories.unpack(digest, archive), signal)
        })
      }
      return undefined
    } catch (error) {
      return describeError(error)
    }
  }

  /** Resolves with false when something is left to remove later. Never rejects. */
  removeUnused(): Promise<boolean> {
    return this.#change(() => this.#removeUnused()).catch((error: unknown) => {
      this.#options.log.debug('cannot remove unused blobs', { cause: describeError(error) })
      return false
    })
  }

  async #removeUnused(): Promise<boolean> {
    const { blobs, specs, listedContainers, log } = this.#options
    const unpacked = await blobs.directories.list()
    const [placed, containers] = [specs(), listedContainers()]
    if (placed === undefined || containers === undefined) return unpacked.length === 0
    const needed = new Set(placed.flatMap((spec) => spec.blobs))
    const mounted = new Set(containers.flatMap(({ hostPaths = [] }) => hostPaths))
    let isComplete = true
    for (const digest of unpacked) {
      const path = blobs.directories.pathOf(digest)
      if (needed.has(digest) || this.#changedBlobs.has(digest)) continue
      if (mounted.has(path)) isComplete = false
      else if (!(await blobs.directories.removeUnchanged(digest))) {
        this.#changedBlobs.add(digest)
        log.info(
          'keeping files that no unit mounts any more, because a container has written there',
          { path },
        )
      }
    }
    return isComplete
  }

  #change<T>(change: () => Promise<T>): Promise<T> {
    const done = this.#lastChange.then(change)
    this.#lastChange = done.catch(() => undefined)
    return done
  }
}

/** The same images, but `pull` loads the image of a blob, and lets the engine pull only the others. */
export const withBlobImages = (images: Images, blobs: AgentBlobs): Images => ({
  imageId: (reference) => images.imageId(reference),
  images: () => images.images(),
  removeImage: (id, names) => images.removeImage(id, names),
  diskSpace: () => images.diskSpace(),
  pull: pullingBlobs(images, blobs),
})

const pullingBlobs =
  (containers: Images, blobs: AgentBlobs): Images['pull'] =>
  async (reference, options) => {
    const digest = blobOfImage(reference)
    if (digest === undefined) return containers.pull(reference, options)
    // The name contains the digest, so there is never a newer image.
    if ((await containers.imageId(reference)) !== undefined) return undefined
    const { signal, onProgress } = options
    async function* withProgress(archive: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
      let bytes = 0
      for await (const chunk of archive) {
        bytes += chunk.length
        onProgress(`${Math.round(bytes / 1e6)} MB copied`)
        yield chunk
      }
    }
    try {
      return await blobs.read(
        digest,
        (archive) => blobs.loadImage(withProgress(archive), reference, signal),
        signal,
      )
    } catch (error) {
      if (isJangadaError(error, 'JGD_ENGINE_DOWN')) throw error
      throw new JangadaError('JGD_IMAGE_PULL', `cannot copy ${reference}: ${describeError(error)}`)
    }
  }
