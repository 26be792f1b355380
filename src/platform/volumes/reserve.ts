/** Keeps a part of a file system free for the volumes in use. Copies, moves and imports stop before they take it. */
import { JangadaError } from '../../base/errors.ts'
import type { Bytes, StoredData } from '../../ports/engine/volume-store.ts'
import { runScript } from './scripts.ts'

const mebibyte = 2 ** 20
const reserveBytesMax = 4096 * mebibyte
const checkEveryBytes = 4 * mebibyte
/** Small files take more space on the disk than in a stream. */
const diskBytesPerByte = 3

export type Usage = NonNullable<StoredData['pool']>

/** The alert about a pool that fills up begins before only a tenth is left. */
export const reserveOf = ({ usedBytes, freeBytes }: Usage): number =>
  Math.min(reserveBytesMax, (usedBytes + freeBytes) / 10)

export class Reserve {
  readonly #directory: string
  readonly #measure: () => Promise<Usage>
  /** The bytes of all streams, and that count at the last flush. btrfs does not count data before it is flushed. */
  #passedBytes = 0
  #flushedBytes = 0

  constructor(directory: string, measure: () => Promise<Usage>) {
    this.#directory = directory
    this.#measure = measure
  }

  /**
   * Passes a stream on, until it rejects with JGD_VOLUME_NO_SPACE. A short stream may use half of the reserve: it may
   * delete files, and one volume that does not fit must not end the copies of the others.
   */
  async *guard(chunks: Bytes): Bytes {
    let bytes = 0
    let checksAt = 0
    for await (const chunk of chunks) {
      if (bytes >= checksAt) {
        await this.#requireFree(bytes === 0 ? 1 / 2 : 1)
        checksAt = bytes + checkEveryBytes
      }
      bytes += chunk.length
      this.#passedBytes += chunk.length
      yield chunk
    }
  }

  async #requireFree(share: number): Promise<void> {
    const before = await this.#measure()
    const passedBytes = this.#passedBytes
    const uncounted = (passedBytes - this.#flushedBytes) * diskBytesPerByte
    if (before.freeBytes - uncounted >= share * reserveOf(before)) return
    const args = [this.#directory]
    await runScript({ what: 'flush the new data', text: 'exec sync -f "$1"', args })
    this.#flushedBytes = passedBytes
    const after = await this.#measure()
    if (after.freeBytes >= share * reserveOf(after)) return
    const message = `${this.#directory} is nearly full, and keeps the rest for the volumes in use`
    throw new JangadaError('JGD_VOLUME_NO_SPACE', message)
  }
}
