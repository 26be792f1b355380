/**
 * A directory of files that are named by their SHA-256. A node has one for blobs, and one for boot files. A file gets
 * its name only after its bytes were checked and are durable. So every file that can be found is complete.
 */
import { isJangadaError, JangadaError } from '../../base/errors.ts'
import { isSha256 } from '../../base/machines/image-manifest.ts'
import type { NewSha256 } from '../../ports/digest.ts'
import {
  type Disk,
  DiskError,
  type DiskFile,
  makeDurableDirectory,
  withFile,
} from '../../ports/files/disk.ts'
import type { SharedChunks } from './shared-chunks.ts'
import { type ByteRange, type FileStream, readChunks, streamFile } from './stream-file.ts'
import { type ExpectedFile, hashed, verified } from './verify.ts'

/** The size limit of a blob: enough for a large image. */
export const blobBytesMax = 16 * 2 ** 30
/**
 * A file is synced each time this many bytes have been written. Otherwise the disk would write the whole file at the
 * end, and a sync of the member's log would wait for it.
 */
const syncEveryBytes = 8 * 2 ** 20
/** This much disk space is kept free, because the member's log needs it. */
const reservedBytes = 256 * 2 ** 20

/** Stores the chunks, and resolves with their digest. */
export type AddFile = (
  chunks: AsyncIterable<Uint8Array>,
  expected?: ExpectedFile,
) => Promise<string>

export class BlobFiles {
  readonly #disk: Disk
  readonly #newSha256: NewSha256
  readonly #directory: string
  /** Unfinished files. Those that `resume` can continue are named by their digest, and the others by a number. */
  readonly #incoming: string
  #preparation: Promise<void> | undefined
  #receivedCount = 0
  /** The bytes that all transfers have written since the last check of the free space. */
  #uncheckedBytes = 0

  constructor(disk: Disk, directory: string, newSha256: NewSha256) {
    this.#disk = disk
    this.#newSha256 = newSha256
    this.#directory = directory
    this.#incoming = `${directory}/incoming`
  }

  /** Creates the directories, and removes the unfinished files of an earlier process that cannot be continued. */
  async prepare(): Promise<void> {
    this.#preparation ??= this.#removeIncoming((name) => !isSha256(name)).then(() =>
      makeDurableDirectory(this.#disk, this.#incoming),
    )
    try {
      await this.#preparation
    } catch (error) {
      this.#preparation = undefined
      throw error
    }
  }

  /** The digests of all complete files, sorted. */
  async list(): Promise<readonly string[]> {
    return (await this.#disk.list(this.#directory)).filter(isSha256)
  }

  async has(digest: string): Promise<boolean> {
    return isSha256(digest) && this.#disk.exists(this.#pathOf(digest))
  }

  /** Resolves with undefined if the file is missing. Otherwise like `streamFile`. */
  async open(
    digest: string,
    range: ByteRange,
    shared?: SharedChunks,
  ): Promise<FileStream | undefined> {
    if (!(await this.has(digest))) return undefined
    return streamFile(this.#disk, this.#pathOf(digest), range, shared)
  }

  async remove(digest: string): Promise<void> {
    await this.#disk.remove(this.#pathOf(digest))
  }

  /** Removes what `resume` has left of the files that are not in `wanted`. */
  removePartialCopies(wanted: ReadonlySet<string>): Promise<void> {
    return this.#removeIncoming((name) => isSha256(name) && !wanted.has(name))
  }

  /**
   * Stores the chunks, and resolves with their digest. Rejects with JGD_DIGEST_MISMATCH, JGD_TOO_LARGE, JGD_DISK_FULL,
   * `DiskError`, or an error of `chunks`. A failure leaves no file behind.
   */
  readonly receive: AddFile = (...file) => this.receiveAll((add) => add(...file))

  /** Like `receive`, for the files that `fill` adds. They get their names only if `fill` resolves. */
  async receiveAll<T>(fill: (add: AddFile) => Promise<T>): Promise<T> {
    await this.prepare()
    const temporaries: string[] = []
    const complete = new Map<string, string>()
    const add: AddFile = async (chunks, expected) => {
      this.#receivedCount += 1
      const path = `${this.#incoming}/${this.#receivedCount}`
      temporaries.push(path)
      const hash = this.#newSha256()
      const checked = expected ? verified(chunks, expected, hash) : hashed(chunks, hash)
      await withFile(this.#disk, path, { create: true }, (file) => this.#append(file, 0, checked))
      const digest = expected?.sha256 ?? hash.digestHex()
      complete.set(digest, path)
      return digest
    }
    try {
      const result = await fill(add)
      for (const [digest, path] of complete) await this.#disk.rename(path, this.#pathOf(digest))
      await this.#disk.syncDirectory(this.#directory)
      return result
    } finally {
      for (const path of temporaries) await this.#disk.remove(path)
    }
  }

  /**
   * Like `receive`, but continues after the bytes that an interrupted call has stored, even in an earlier process.
   * `read` must return the file's bytes from the given offset on. `onProgress` gets the number of bytes stored so far.
   * Only one call may run for a file at a time.
   */
  async resume(
    expected: ExpectedFile & { readonly size: number },
    read: (offset: number) => AsyncIterable<Uint8Array>,
    onProgress: (bytes: number) => Promise<void>,
  ): Promise<void> {
    const { sha256, size } = expected
    const path = `${this.#incoming}/${sha256}`
    const copy = async (file: DiskFile): Promise<void> => {
      const hash = this.#newSha256()
      const offset = Math.min(await file.size(), size)
      await this.requireSpace(size - offset)
      for await (const chunk of readChunks(file, 0, offset)) hash.update(chunk)
      // The previous attempt may have been interrupted after it wrote the last byte.
      const rest = offset === size ? [] : read(offset)
      await this.#append(file, offset, verified(rest, expected, hash, offset), onProgress)
    }
    await this.prepare()
    try {
      await withFile(this.#disk, path, { create: !(await this.#disk.exists(path)) }, copy)
    } catch (error) {
      // A partial copy with wrong bytes must not be continued, and a full disk needs the space.
      const isUseless = isJangadaError(error, 'JGD_DIGEST_MISMATCH') || error instanceof DiskError
      if (isUseless) await this.#disk.remove(path)
      throw error
    }
    await this.#disk.rename(path, this.#pathOf(sha256))
    await this.#disk.syncDirectory(this.#directory)
  }

  /** Rejects with JGD_DISK_FULL if `bytes` more would not leave `reservedBytes` free. */
  async requireSpace(bytes: number): Promise<void> {
    const freeBytes = await this.#disk.freeBytes()
    if (freeBytes >= bytes + reservedBytes) {
      this.#uncheckedBytes = 0
      return
    }
    const mebibytes = (value: number): string => `${Math.ceil(value / 2 ** 20)} MiB`
    const needed = bytes === 0 ? '' : `, and the new files need ${mebibytes(bytes)}`
    throw new JangadaError(
      'JGD_DISK_FULL',
      `the disk of the state directory must keep ${mebibytes(reservedBytes)} free; it has ${mebibytes(freeBytes)}${needed}`,
      {
        hint: 'free space on that disk, or remove projects or system images: jangada compose ls; jangada boot image ls',
      },
    )
  }

  #pathOf(digest: string): string {
    return `${this.#directory}/${digest}`
  }

  async #removeIncoming(isObsolete: (name: string) => boolean): Promise<void> {
    for (const name of (await this.#disk.list(this.#incoming)).filter(isObsolete)) {
      await this.#disk.remove(`${this.#incoming}/${name}`)
    }
  }

  /** Writes the chunks from `start` on, and syncs them. */
  async #append(
    file: DiskFile,
    start: number,
    chunks: AsyncIterable<Uint8Array>,
    onProgress?: (end: number) => Promise<void>,
  ): Promise<void> {
    let end = start
    let syncedEnd = start
    await this.requireSpace(0)
    for await (const chunk of chunks) {
      await file.write(end, chunk)
      end += chunk.length
      if (end > blobBytesMax) {
        throw new JangadaError(
          'JGD_TOO_LARGE',
          `a blob can have at most ${blobBytesMax / 2 ** 30} GiB`,
        )
      }
      this.#uncheckedBytes += chunk.length
      if (this.#uncheckedBytes >= syncEveryBytes) await this.requireSpace(0)
      if (end - syncedEnd >= syncEveryBytes) {
        await file.sync()
        syncedEnd = end
      }
      await onProgress?.(end)
    }
    await file.sync()
  }
}
