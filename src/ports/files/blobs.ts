/** Interfaces that pack and unpack blobs (`base/units/blobs.ts`). Archives are plain tar. */
import type { BlobSource } from '../../base/units/blobs.ts'
import type { LocalComputer } from '../../base/units/projects.ts'

/**
 * The unpacked blobs that the containers of this machine mount. They survive a reboot. Containers can write to them, so
 * privileged and unprivileged units get separate copies of a blob.
 */
export interface BlobDirectories {
  /** The names of all unpacked copies of blobs. `copyName` builds such a name from a blob's digest. */
  list(): Promise<readonly string[]>
  /** The path of the copy's file or directory, as the container engine sees it. */
  pathOf(copyName: string): string
  /**
   * Unpacks the archive. The copy is listed only when it is complete and durable. Rejects with JGD_BAD_REQUEST if the
   * archive contains devices, or paths outside its directory. Also rejects with the errors of `archive`.
   */
  unpack(copyName: string, archive: AsyncIterable<Uint8Array>): Promise<void>
  /** Removes the copy, unless a container has written a file there. Resolves with true when it was removed. */
  removeUnchanged(copyName: string): Promise<boolean>
}

/** Builds images on a container engine, and moves them into and out of archives. */
export interface ImageArchives {
  /**
   * Builds an image without a name, with BuildKit. Yields lines of output, and returns the image's id. The base images
   * must be present. `context` is a tar archive: see `dockerfileEntry`. It is iterated several times, and must start
   * anew each time. Throws JGD_BUILD_FAILED, and the errors of `context`.
   */
  build(
    context: AsyncIterable<Uint8Array>,
    options: BuildOptions,
    signal: AbortSignal,
  ): AsyncGenerator<string, string>
  /** Deletes the least recently used parts of the engine's build cache, until about `keptBytes` are left. */
  pruneBuildCache(keptBytes: number): Promise<void>
  /** The archive of `docker save`. With containerd's image store, it may lack parts of the image (moby/moby#49784). */
  save(id: string, signal: AbortSignal): AsyncIterable<Uint8Array>
  /**
   * Loads an archive that `save` has produced, and tags the image as `name` and as `alias`. Rejects with
   * JGD_IMAGE_MISSING if the archive lacks a part of the image, and with JGD_IMAGE_PULL if it is invalid.
   */
  load(
    archive: AsyncIterable<Uint8Array>,
    name: string,
    signal: AbortSignal,
    alias?: string,
  ): Promise<void>
}

export interface BuildOptions {
  readonly args: Readonly<Record<string, string>>
  readonly labels: Readonly<Record<string, string>>
  /** The stage to build. Empty means the last stage. */
  readonly target: string
  readonly usesCache: boolean
}

/** Access to the user's computer during a deployment: reads a project's files, and packs them into blobs. */
export interface ProjectFiles extends LocalComputer {
  /** The path with all symbolic links resolved. A path that cannot be resolved is returned as it is. */
  realPath(path: string): string
  /** Finds all files of a blob, without reading them. Rejects with JGD_USAGE and JGD_TOO_LARGE. */
  pack(source: BlobSource): Promise<PackedBlob>
}

export interface PackedBlob {
  /** The total size of the files. */
  readonly bytes: number
  /**
   * The same files give the same archive, regardless of their timestamps. Throws JGD_USAGE when a file cannot be
   * read.
   */
  archive(): AsyncIterable<Uint8Array>
  /** The SHA-256 of `archive`. */
  digest(): Promise<string>
}
