/**
 * A simulated file: the content that processes see, the content on the disk, and the writes that are not
 * synced yet.
 */
import type { SeededRandom } from '../../../support/random.ts'
import type { DiskFaultCounts } from './disk.ts'

/**
 * A disk writes whole sectors. After a power loss, any of the sectors of an unsynced write may be missing.
 */
const sectorBytes = 512

type Change =
  | { readonly kind: 'write'; readonly offset: number; readonly bytes: Uint8Array }
  | { readonly kind: 'truncate'; readonly length: number }

/** Invariant: applying `#unsynced` in order to `#durable` gives `#view`, unless a sync has failed. */
export class FileNode {
  #view = new Content()
  #durable = new Content()
  #unsynced: Change[] = []
  /**
   * The number of changes that were removed from `#unsynced`. `mark()` includes this count, so that a mark stays valid
   * when changes are removed.
   */
  #resolvedCount = 0

  get length(): number {
    return this.#view.length
  }

  /** Copies the content that processes see. The whole copy is durable. */
  copy(): FileNode {
    const copy = new FileNode()
    copy.overwrite(0, this.read(0, this.length))
    return copy
  }

  read(offset: number, length: number): Uint8Array {
    return this.#view.read(offset, length)
  }

  write(offset: number, bytes: Uint8Array): void {
    if (bytes.length === 0) return
    this.#addChange({ kind: 'write', offset, bytes })
  }

  truncate(length: number): void {
    this.#addChange({ kind: 'truncate', length })
  }

  /** Returns the current position in the list of changes, to pass to `sync` later. */
  mark(): number {
    return this.#resolvedCount + this.#unsynced.length
  }

  /** Makes every change before `mark` durable. Later changes may have been added while the sync ran. */
  sync(mark: number): void {
    const count = Math.max(0, mark - this.#resolvedCount)
    for (const change of this.#unsynced.splice(0, count)) this.#durable.apply(change)
    this.#resolvedCount += count
  }

  /**
   * Decides for each unsynced change whether the disk gets all of it, a part of it or nothing. Then resets `#view`
   * to the content of the disk. With `keepView`, processes still see what they wrote, as after a failed sync.
   */
  resolveUnsynced(
    random: SeededRandom,
    counts: DiskFaultCounts,
    options: { keepView: boolean } = { keepView: false },
  ): void {
    for (const change of this.#unsynced) this.#resolveChange(change, random, counts)
    this.#resolvedCount += this.#unsynced.length
    this.#unsynced = []
    if (!options.keepView) this.#view = this.#durable.clone()
  }

  flipBit(offset: number, bit: number): void {
    this.#view.flipBit(offset, bit)
    this.#durable.flipBit(offset, bit)
  }

  /** Changes both the visible and the durable content, without a sync. */
  overwrite(offset: number, bytes: Uint8Array): void {
    const change = { kind: 'write', offset, bytes } as const
    this.#view.apply(change)
    this.#durable.apply(change)
  }

  #addChange(change: Change): void {
    this.#unsynced.push(change)
    this.#view.apply(change)
  }

  #resolveChange(change: Change, random: SeededRandom, counts: DiskFaultCounts): void {
    const outcome = random.pick(['kept', 'lost', 'torn'] as const)
    if (outcome === 'kept') {
      counts.keptWrites += 1
      this.#durable.apply(change)
    } else if (outcome === 'lost' || change.kind === 'truncate') counts.lostWrites += 1
    else {
      counts.tornWrites += 1
      for (const piece of sectorsOf(change)) if (random.chance(0.5)) this.#durable.apply(piece)
    }
  }
}

function sectorsOf(change: Change & { kind: 'write' }): Change[] {
  const pieces: Change[] = []
  const end = change.offset + change.bytes.length
  for (let from = change.offset; from < end;) {
    const to = Math.min(end, (Math.floor(from / sectorBytes) + 1) * sectorBytes)
    const bytes = change.bytes.subarray(from - change.offset, to - change.offset)
    pieces.push({ kind: 'write', offset: from, bytes })
    from = to
  }
  return pieces
}

/** The buffer behind all arrays that `zeros` returns. No other array shares it. */
let zeroBuffer = new ArrayBuffer(0)

/**
 * Returns an array of zeros. `FileNode.write` does not copy this array when it appends it to a file. This saves memory,
 * because most of a preallocated log segment is never written.
 */
export function zeros(length: number): Uint8Array {
  if (length > zeroBuffer.byteLength) zeroBuffer = new ArrayBuffer(length)
  return new Uint8Array(zeroBuffer, 0, length)
}

/**
 * A file's bytes, in a buffer that doubles when it is full. The buffer may be shorter than `length`: the rest of
 * the content is then zero. Invariant: bytes after `length` are zero.
 */
class Content {
  #bytes = new Uint8Array(0)
  length = 0

  read(offset: number, length: number): Uint8Array {
    const bytes = new Uint8Array(Math.max(0, Math.min(length, this.length - offset)))
    bytes.set(this.#bytes.subarray(offset, offset + bytes.length))
    return bytes
  }

  apply(change: Change): void {
    if (change.kind === 'truncate') {
      this.#bytes.fill(0, change.length, Math.max(change.length, this.length))
      this.length = change.length
      return
    }
    const end = change.offset + change.bytes.length
    if (change.bytes.buffer !== zeroBuffer || change.offset < this.length) {
      this.#reserve(end)
      this.#bytes.set(change.bytes, change.offset)
    }
    this.length = Math.max(this.length, end)
  }

  flipBit(offset: number, bit: number): void {
    if (offset >= this.length) return
    this.#reserve(offset + 1)
    this.#bytes[offset] = (this.#bytes[offset] as number) ^ (1 << bit)
  }

  clone(): Content {
    const copy = new Content()
    copy.#bytes = this.#bytes.slice(0, this.length)
    copy.length = this.length
    return copy
  }

  #reserve(length: number): void {
    if (length <= this.#bytes.length) return
    const grown = new Uint8Array(Math.max(length, 2 * this.#bytes.length))
    grown.set(this.#bytes)
    this.#bytes = grown
  }
}
