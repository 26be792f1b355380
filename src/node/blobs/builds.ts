/** Builds an image on this machine's engine, from a build context in a blob, and stores the image as a blob. */
import type { Architecture } from '../../base/machines/architecture.ts'
import { describeError, isJangadaError, JangadaError } from '../../base/errors.ts'
import type { BuildOptions, ImageArchives } from '../../ports/files/blobs.ts'
import type { Images, PullLimits } from '../../ports/engine/images.ts'
import type { Log } from '../../ports/log.ts'
import type { Blobs } from './blobs.ts'

/** Kept low because builds compete for CPU with the local member and with units. */
const buildsMax = 2
/** The part of the engine's disk that the build cache keeps. Debian 12's engine never prunes it by itself. */
const cacheShare = 0.1
const pullLimits: PullLimits = {
  totalMs: 3_600_000,
  registryResponseMs: 90_000,
  downloadQueueMs: 600_000,
  stallMs: 60_000,
}

export interface BuildRequest extends BuildOptions {
  /** The digest of the blob that contains the build context. */
  readonly context: string
  /** The images that the Dockerfile names. They are pulled first, with the cluster's registry logins. */
  readonly baseImages: readonly string[]
  /** Pull the base images even if the engine has them. */
  readonly pullsAlways: boolean
  /** The architecture that the image must have. */
  readonly architecture?: Architecture
}

export interface BuiltImage {
  /** The digest of the blob with the image. */
  readonly digest: string
  readonly architecture: Architecture
}

export interface BuildsOptions {
  /** That of this machine. */
  readonly architecture: Architecture
  readonly blobs: Pick<Blobs, 'read' | 'receive'>
  readonly archives: Pick<ImageArchives, 'build' | 'save' | 'pruneBuildCache'>
  readonly images: Pick<Images, 'imageId' | 'pull' | 'removeImage' | 'diskSpace'>
  readonly log: Log
}

export class Builds {
  readonly #options: BuildsOptions
  /** Invariant: at most `buildsMax`. */
  #runningCount = 0

  constructor(options: BuildsOptions) {
    this.#options = options
  }

  /**
   * Builds the image, and stores it as a blob.
   * `print` gets each line of output, and the build waits for each call to resolve.
   * Rejects with JGD_BUILD_FAILED, JGD_ENGINE_DOWN, JGD_OVERLOADED, or like `Blobs.receive`.
   */
  async run(
    request: BuildRequest,
    print: (line: string) => Promise<void>,
    signal: AbortSignal,
  ): Promise<BuiltImage> {
    const { architecture, blobs, archives, images, log } = this.#options
    if ((request.architecture ?? architecture) !== architecture) {
      throw new JangadaError('JGD_BUILD_FAILED', `this node builds only for ${architecture}`, {
        hint: `use a member that is ${request.architecture}: --endpoint. Or push the image to a registry`,
      })
    }
    if (this.#runningCount >= buildsMax) {
      throw new JangadaError('JGD_OVERLOADED', `this node already runs ${buildsMax} builds`, {
        hint: 'try again later, or use another node: --endpoint',
      })
    }
    this.#runningCount += 1
    try {
      for (const image of request.baseImages) await this.#pull(image, request, print, signal)
      const id = await this.#build(request, print, signal)
      try {
        return { digest: await blobs.receive(archives.save(id, signal)), architecture }
      } finally {
        // The removal keeps BuildKit's cache, and does nothing if the image is tagged or in use.
        await images.removeImage(id, []).catch(() => undefined)
      }
    } finally {
      this.#runningCount -= 1
      // The next build tries again.
      this.#pruneCache().catch((error: unknown) =>
        log.warn('cannot prune the build cache', { cause: describeError(error) }),
      )
    }
  }

  async #pruneCache(): Promise<void> {
    const { archives, images } = this.#options
    await archives.pruneBuildCache((await images.diskSpace()).totalBytes * cacheShare)
  }

  /** Pulls a base image. Tolerates a failure, because the image may belong to a stage that is not built. */
  async #pull(
    image: string,
    { pullsAlways }: BuildRequest,
    print: (line: string) => Promise<void>,
    signal: AbortSignal,
  ): Promise<void> {
    const { images } = this.#options
    if (!pullsAlways && (await images.imageId(image)) !== undefined) return
    await print(`pulling ${image}`)
    try {
      await images.pull(image, { limits: pullLimits, signal, onProgress: () => undefined })
    } catch (error) {
      if (!isJangadaError(error, 'JGD_IMAGE_PULL')) throw error
      await print(describeError(error))
    }
  }

  async #build(
    request: BuildRequest,
    print: (line: string) => Promise<void>,
    signal: AbortSignal,
  ): Promise<string> {
    const { blobs, archives } = this.#options
    // Return a build failure instead of throwing it. Otherwise `blobs.read` would repeat the build with each other copy
    // of the blob.
    const buildFrom = async (
      context: AsyncIterable<Uint8Array>,
    ): Promise<string | JangadaError> => {
      const output = archives.build(context, request, signal)
      try {
        for (;;) {
          const next = await output.next()
          if (next.done === true) return next.value
          await print(next.value)
        }
      } catch (error) {
        if (isJangadaError(error, 'JGD_BUILD_FAILED')) return error
        throw error
      }
    }
    const result = await blobs.read(request.context, buildFrom, signal)
    if (typeof result === 'string') return result
    throw result
  }
}
