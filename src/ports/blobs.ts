/** What a machine does with the contents of blobs (`base/blobs.ts`). Archives are plain tar. */
import type { BlobSource } from '../base/blobs.ts'

/** The unpacked blobs that the containers of this machine mount. They survive a reboot. */
export interface BlobDirectories {
  /** The digests of all unpacked blobs. */
  list(): Promise<readonly string[]>
  /** The path of the blob's file or directory, as the container engine sees it. */
  pathOf(digest: string): string
  /**
   * Unpacks the archive. The blob is listed only when it is complete and durable. Rejects with JGD_BAD_REQUEST for an
   * archive with paths that leave it, or with devices, and with the errors of `archive`.
   */
  unpack(digest: string, archive: AsyncIterable<Uint8Array>): Promise<void>
  /** Removes the blob, unless a container has written a file there. Resolves with true when it was removed. */
  removeUnchanged(digest: string): Promise<boolean>
}

/** Builds images on a container engine, and moves them into and out of archives. */
export interface ImageArchives {
  /**
   * Builds an image without a name, with BuildKit. Yields lines of output, and returns the image's id. The base images
   * must be present. Throws JGD_BUILD_FAILED.
   */
  build(
    context: AsyncIterable<Uint8Array>,
    options: BuildOptions,
    signal: AbortSignal,
  ): AsyncGenerator<string, string>
  /** The archive of `docker save`. */
  save(id: string, signal: AbortSignal): AsyncIterable<Uint8Array>
  /** Loads an archive of `save`, and gives the image this name. */
  load(archive: AsyncIterable<Uint8Array>, name: string, signal: AbortSignal): Promise<void>
}

export interface BuildOptions {
  readonly args: Readonly<Record<string, string>>
  readonly labels: Readonly<Record<string, string>>
  /** The stage to build. Empty: the last one. */
  readonly target: string
  readonly usesCache: boolean
}

/** The computer on which a user deploys a project. Paths are absolute. */
export interface ProjectFiles {
  readonly variables: Readonly<Record<string, string | undefined>>
  readonly workingDirectory: string
  readonly homeDirectory: string
  /** Undefined when there is no such file. Throws JGD_USAGE when it cannot be read. */
  read(path: string): Uint8Array | undefined
  /** Follows links. Undefined when nothing has this path. `other` is a socket, a device or a pipe. */
  kindOf(path: string): 'file' | 'directory' | 'other' | undefined
  /** The names in a directory. Throws JGD_USAGE when it cannot be read. */
  list(path: string): readonly string[]
  /** Finds all files of a blob, without reading them. Rejects with JGD_USAGE and JGD_TOO_LARGE. */
  pack(source: BlobSource): Promise<PackedBlob>
}

export interface PackedBlob {
  /** The sizes of the files together. */
  readonly bytes: number
  /** The same files give the same archive, whatever their times. Throws JGD_USAGE when a file cannot be read. */
  archive(): AsyncIterable<Uint8Array>
  /** The SHA-256 of `archive`. */
  digest(): Promise<string>
}
