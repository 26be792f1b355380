/** The images of a container engine, and the disk that they are on. Part of `ports/Containers`. */
import type { FileSystemSpace } from '../../base/machines/usage.ts'
import type { ImageFacts } from '../../base/units/engine-facts.ts'
import type { Architecture } from '../../base/machines/architecture.ts'

export interface Images {
  /** The image's id. Undefined when the image is absent. */
  imageId(reference: string): Promise<string | undefined>
  /**
   * Rejects with `JGD_IMAGE_PULL` when a time limit is exceeded, when `signal` aborts, or as soon as the registry
   * refuses. The engine then ends the download and frees its download slots, unless another client pulls the
   * same image.
   */
  pull(reference: string, options: PullOptions): Promise<void>
  /** Gives the image this `NAME:TAG`, and takes it from any other. Rejects with `JGD_NOT_FOUND` when the image is absent. */
  tagImage(id: string, name: string): Promise<void>
  /** All images, except those that are only layers of other images. */
  images(): Promise<readonly ImageFacts[]>
  /**
   * Removes the image with all its names. Does nothing when the image is absent. `names` are the names that the caller
   * expects the image to have. Rejects with `JGD_CONFLICT` when the image has a name that is not in `names`, or while a
   * container is using it, running or not.
   */
  removeImage(id: string, names: readonly string[]): Promise<void>
  /**
   * The space on the file system that holds the images. If there are several, this reports the file system with the
   * smallest fraction of free bytes or inodes.
   */
  diskSpace(): Promise<DiskSpace>
}

/**
 * Copies a missing image from another machine. Resolves with true if this machine has the image afterwards. Never
 * rejects. With `digest`, it copies only the image with that digest, and tags it with its `copyTag`.
 */
export type CopyImage = (
  reference: string,
  options: Omit<PullOptions, 'limits'> & { readonly digest?: string },
) => Promise<boolean>

export interface PullOptions {
  readonly limits: PullLimits
  readonly signal: AbortSignal
  /** Receives the progress of the pull as text. */
  readonly onProgress: (text: string) => void
}

/** Each limit may be Infinity. */
export interface PullLimits {
  /** The time limit for the whole pull. */
  readonly totalMs: number
  /** The time limit for the first response of the registry. */
  readonly registryResponseMs: number
  /**
   * How long to wait for one of the engine's download slots. An engine downloads only a few layers at a time, across
   * all of its pulls.
   */
  readonly downloadQueueMs: number
  /** The longest gap without data while the engine is downloading a layer. */
  readonly stallMs: number
}

export interface RegistryImage {
  readonly digest: string
  /** Those of Jangada's architectures for which the registry lists an image for Linux. May be empty. */
  readonly architectures: readonly Architecture[]
}

export interface DiskSpace extends FileSystemSpace {
  /** The path on the machine. */
  readonly path: string
  /** Free for root only, and so for the engine. Not a part of `freeBytes` or `totalBytes`. */
  readonly reservedBytes?: number
}
