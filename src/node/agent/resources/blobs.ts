/**
 * Gives containers the blobs of their units: unpacks the blobs that are mounted, and loads the blobs that are container
 * images. A copy is a directory on this machine that holds an unpacked blob.
 */
import type { ContainerFacts } from '../../../base/units/engine-facts.ts'
import {
  type BlobMount,
  blobOfImage,
  copyName,
  digestOfCopy,
  readableImageName,
} from '../../../base/units/blobs.ts'
import type { ContainerSpec, Mount } from '../../../base/units/container-spec.ts'
import { describeError, isJangadaError, JangadaError } from '../../../base/errors.ts'
import { KeyedQueues } from '../../../base/concurrency/keyed-queues.ts'
import type { UpdateObstacle } from '../../../core/reconcile/types.ts'
import { isPrivilegedUnit } from '../../../core/units/privileged-settings.ts'
import type { ContainerUnitSpec } from '../../../core/units/types.ts'
import type { BlobDirectories, ImageArchives } from '../../../ports/files/blobs.ts'
import { type Clock, sleep } from '../../../ports/clock.ts'
import { faultOf } from '../../../ports/engine/containers.ts'
import type { Images } from '../../../ports/engine/images.ts'
import type { Log } from '../../../ports/log.ts'
import type { Blobs } from '../../blobs/blobs.ts'

const firstRetryMs = 1000
const retryMsMax = 15_000

/** The blob operations that an agent needs. */
export interface AgentBlobs {
  readonly read: Blobs['read']
  readonly directories: BlobDirectories
  readonly loadImage: ImageArchives['load']
}

export interface UnitBlobsOptions {
  readonly blobs: AgentBlobs
  /** The files of the units on this machine. Undefined while they are not all known. */
  readonly specs: () => readonly ContainerUnitSpec[] | undefined
  /** Undefined while the engine does not answer. */
  readonly lastContainerList: () => readonly ContainerFacts[] | undefined
  readonly clock: Clock
  readonly log: Log
  readonly signal: AbortSignal
}

interface UnitMounts {
  readonly spec: ContainerUnitSpec
  readonly blobMounts: readonly BlobMount[]
}

export class UnitBlobs {
  readonly #options: UnitBlobsOptions
  /** Serializes the changes to each copy of a blob, because several units may mount the same copy. */
  readonly #copyQueues = new KeyedQueues()
  /**
   * The downloads of a project run one after the other. A member sends two files to a machine at a time, so the large
   * files of one project leave a transfer for the others. Units outside projects share one queue.
   */
  readonly #downloadQueues = new KeyedQueues()
  /** Unused copies that are kept, because a container has written to them. */
  readonly #changedCopies = new Set<string>()

  constructor(options: UnitBlobsOptions) {
    this.#options = options
  }

  /**
   * Adds the blob mounts to the spec of a container that is about to start. Waits while a blob cannot be unpacked, and
   * reports why. Rejects when `signal` aborts, and with JGD_IMAGE_PULL if this machine's disk is the cause. As with an
   * image, the unit then tries again whatever `Restart=` says, and moves if that fails too.
   */
  async addToContainer(
    container: ContainerSpec,
    { spec, blobMounts }: UnitMounts,
    report: (message: string) => void,
    signal: AbortSignal,
  ): Promise<ContainerSpec> {
    if (blobMounts.length === 0) return container
    const { blobs, clock } = this.#options
    for (let pauseMs = firstRetryMs; ; pauseMs = Math.min(2 * pauseMs, retryMsMax)) {
      const problem = await this.unpack({ spec, blobMounts })
      if (problem === undefined) break
      if (problem.fault === 'machine') {
        throw new JangadaError('JGD_IMAGE_PULL', `cannot store its files: ${problem.message}`, {
          details: { fault: problem.fault },
        })
      }
      report(`waits for its files: ${problem.message}`)
      await sleep(clock, pauseMs, signal)
      signal.throwIfAborted()
    }
    const isPrivileged = isPrivilegedUnit(spec)
    const mounts = blobMounts.map(({ digest, target, isReadOnly }): Mount => {
      return {
        Type: 'bind',
        Source: blobs.directories.pathOf(copyName(digest, isPrivileged)),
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

  /** Unpacks the blobs. Resolves with undefined on success, or with the reason why a blob cannot be unpacked now. */
  async unpack({ spec, blobMounts }: UnitMounts): Promise<Omit<UpdateObstacle, 'run'> | undefined> {
    if (blobMounts.length === 0) return undefined
    const { blobs, signal } = this.#options
    const isPrivileged = isPrivilegedUnit(spec)
    try {
      for (const { digest } of blobMounts) {
        const copy = copyName(digest, isPrivileged)
        this.#changedCopies.delete(copy)
        await this.#copyQueues.run(copy, async () => {
          if ((await blobs.directories.list()).includes(copy)) return
          await this.#downloadQueues.run(spec.project ?? '', () =>
            blobs.read(digest, (archive) => blobs.directories.unpack(copy, archive), signal),
          )
        })
      }
      return undefined
    } catch (error) {
      return { message: describeError(error), fault: faultOf(error) }
    }
  }

  /** Resolves with false when something is left to remove later. Never rejects. */
  removeUnused(): Promise<boolean> {
    return this.#removeUnused().catch((error: unknown) => {
      this.#options.log.debug('cannot remove unused blobs', { cause: describeError(error) })
      return false
    })
  }

  async #removeUnused(): Promise<boolean> {
    let isComplete = true
    for (const copy of await this.#options.blobs.directories.list()) {
      if (!(await this.#copyQueues.run(copy, () => this.#removeIfUnused(copy)))) isComplete = false
    }
    return isComplete
  }

  /** Resolves with false when the copy has to be checked again later. */
  async #removeIfUnused(copy: string): Promise<boolean> {
    const { blobs, specs, lastContainerList, log } = this.#options
    const placed = specs()
    const containers = lastContainerList()
    if (placed === undefined || containers === undefined) return false
    const digest = digestOfCopy(copy)
    if (this.#changedCopies.has(copy) || placed.some((spec) => spec.blobs.includes(digest)))
      return true
    const path = blobs.directories.pathOf(copy)
    if (containers.some(({ hostPaths = [] }) => hostPaths.includes(path))) return false
    if (await blobs.directories.removeUnchanged(copy)) return true
    this.#changedCopies.add(copy)
    log.info('keeping files that no unit mounts any more, because a container has written there', {
      path,
    })
    return true
  }
}

/** Wraps `images`: `pull` loads a blob image from the cluster, and lets the engine pull all other images. */
export const withBlobImages = (images: Images, blobs: AgentBlobs): Images => ({
  imageId: (reference) => images.imageId(reference),
  tagImage: (id, name) => images.tagImage(id, name),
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
    // The image name contains the digest, so a local image with this name is never outdated.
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
      throw new JangadaError(
        'JGD_IMAGE_PULL',
        `cannot copy ${readableImageName(reference)}: ${describeError(error)}`,
        { details: { fault: faultOf(error) } },
      )
    }
  }
