/**
 * The blobs (archives identified by their SHA-256) on this node's disk, in `blobs/DIGEST`. A file gets this name only
 * after its bytes are durable. So every blob that can be found is complete.
 */
import { JangadaError } from '../../base/errors.ts'
import { isSha256 } from '../../base/machines/image-manifest.ts'
import type { NewSha256 } from '../../ports/digest.ts'
import { type Disk, type DiskFile, makeDurableDirectory } from '../../ports/files/disk.ts'
import { streamFile } from '../assets/stream-file.ts'

const directory = 'blobs'
/** Unfinished files. Each process empties the directory before it receives its first file. */
const incomingDirectory = `${directory}/incoming`

/** The size limit of a blob: enough for a large image. */
export const blobBytesMax = 16 * 2 ** 30
/**
 * A file is synced each time this many bytes have been written. Otherwise the disk would write the whole file at the
 * end, and a sync of the member's log would wait for it.
 */
const syncEveryBytes = 8 * 2 ** 20
/** This much disk space is kept free, because the member's log needs it. */
const reservedBytes = 256 * 2 ** 20

export class BlobFiles {
  readonly #disk: Disk
  readonly #newSha256: NewSha256
  #preparation: Promise<void> | undefined
  #receivedCount = 0
  /** The bytes that all transfers have written since the last check of the free space. */
  #uncheckedBytes = 0

  constructor(disk: Disk, newSha256: NewSha256) {
    this.#disk = disk
    this.#newSha256 = newSha256
  }

  async list(): Promise<readonly string[]> {
    return (await this.#disk.list(directory)).filter(isSha256)
  }

  has(digest: string): Promise<boolean> {
    return this.#disk.exists(`${directory}/${digest}`)
  }

  /** Throws JGD_NOT_FOUND. */
  async *read(digest: string): AsyncGenerator<Uint8Array> {
    if (!(await this.has(digest))) {
      throw new JangadaError('JGD_NOT_FOUND', `this node does not have the blob ${digest}`)
    }
    yield* (await streamFile(this.#disk, `${directory}/${digest}`, {})).chunks
  }

  remove(digest: string): Promise<void> {
    return this.#disk.remove(`${directory}/${digest}`)
  }

  /**
   * Stores the chunks, and resolves with their digest. Rejects with JGD_TOO_LARGE, JGD_DISK_FULL, `DiskError`, or an
   * error of `chunks`. A failure leaves no file behind.
   */
  async receive(chunks: AsyncIterable<Uint8Array>): Promise<string> {
    await this.#prepare()
    this.#receivedCount += 1
    const temporary = `${incomingDirectory}/${this.#receivedCount}`
    const file = await this.#disk.open(temporary, { create: true })
    try {
      const digest = await this.#writeAndClose(file, chunks)
      await this.#disk.rename(temporary, `${directory}/${digest}`)
      await this.#disk.syncDirectory(directory)
      return digest
    } finally {
      await this.#disk.remove(temporary)
    }
  }

  async #prepare(): Promise<void> {
    this.#preparation ??= (async () => {
      await this.#disk.remove(incomingDirectory)
      await makeDurableDirectory(this.#disk, incomingDirectory)
    })()
    try {
      await this.#preparation
    } catch (error) {
      this.#preparation = undefined
      throw error
    }
  }

  async #writeAndClose(file: DiskFile, chunks: AsyncIterable<Uint8Array>): Promise<string> {
    try {
      return await this.#write(file, chunks)
    } finally {
      await file.close()
    }
  }

  async #write(file: DiskFile, chunks: AsyncIterable<Uint8Array>): Promise<string> {
    const digest = this.#newSha256()
    let [end, syncedEnd] = [0, 0]
    await this.#requireSpace()
    for await (const chunk of chunks) {
      digest.update(chunk)
      await file.write(end, chunk)
      end += chunk.length
      if (end > blobBytesMax) {
        throw new JangadaError(
          'JGD_TOO_LARGE',
          `a blob can have at most ${blobBytesMax / 2 ** 30} GiB`,
        )
      }
      this.#uncheckedBytes += chunk.length
      if (this.#uncheckedBytes >= syncEveryBytes) await this.#requireSpace()
      if (end - syncedEnd < syncEveryBytes) continue
      await file.sync()
      syncedEnd = end
    }
    await file.sync()
    return digest.digestHex()
  }

  async #requireSpace(): Promise<void> {
    if ((await this.#disk.freeBytes()) >= reservedBytes) {
      this.#uncheckedBytes = 0
      return
    }
    throw new JangadaError(
      'JGD_DISK_FULL',
      `the disk of the state directory must keep ${reservedBytes / 2 ** 20} MiB free`,
      { hint: 'free space on that disk, or remove projects: jangada compose ls' },
    )
  }
}
