/**
 * Shares chunks of a file between concurrent downloads.
 * Machines that are switched on together download the same files at the same time. Reading a chunk from the disk costs
 * several times as much CPU time as sending it, so concurrent readers share the chunks that they read.
 */
import { setNewest } from '../../base/collections/set-newest.ts'
import type { DiskFile } from '../../ports/files/disk.ts'

type Reader = Pick<DiskFile, 'read' | 'close'>

/**
 * 128 chunks of 256 KiB are 32 MiB. A reader that lags more than this behind the others misses the cache and reads from
 * the disk.
 */
export const sharedChunksMax = 128

export class SharedChunks {
  /** Keyed by path, offset and length, the least recently used first. Invariant: empty while no file is open. */
  readonly #chunks = new Map<string, Promise<Uint8Array>>()
  #openFiles = 0

  /** The file must never change. The caller must call `close` exactly once. */
  open(path: string, file: Reader): Reader {
    this.#openFiles += 1
    return {
      // Bypass the cache for a single reader, because caching would only waste memory.
      read: (offset, length) =>
        this.#openFiles === 1
          ? file.read(offset, length)
          : this.#read(`${path} ${offset} ${length}`, () => file.read(offset, length)),
      close: () => {
        this.#openFiles -= 1
        if (this.#openFiles === 0) this.#chunks.clear()
        return file.close()
      },
    }
  }

  async #read(key: string, read: () => Promise<Uint8Array>): Promise<Uint8Array> {
    const chunk = this.#chunks.get(key) ?? read()
    setNewest(this.#chunks, key, chunk, sharedChunksMax)
    try {
      return await chunk
    } catch (error) {
      this.#chunks.delete(key)
      throw error
    }
  }
}
