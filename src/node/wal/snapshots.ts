/**
 * The snapshots of a log directory. The name of a file ends in `.part` or `.staged` until the
 * snapshot is complete, durable and in use. The last two snapshots are kept. If one of them is
 * damaged, nothing is lost as long as the log still has all entries after the intact snapshot.
 */
import { Counts } from '../../base/collections/counts.ts'
import { assert } from '../../base/assert.ts'
import { isJangadaError } from '../../base/errors.ts'
import type { Index } from '../../base/ids.ts'
import type { SnapshotRef } from '../../core/raft/types.ts'
import { type Disk, withFile } from '../../ports/files/disk.ts'
import { damagedLogError, diskErrorOf, isDiskFailure } from './errors.ts'
import type { WalIdentity } from './identity.ts'
import type { WalPaths } from './paths.ts'
import { readPieces, readSnapshotHeader, SnapshotFileWriter } from './snapshot-file.ts'

export const snapshotsKept = 2

const suffix = '.snapshot'
/** The snapshot is being written. */
const partSuffix = '.part'
/** The snapshot is complete and durable, and waits until Raft accepts it. */
const stagedSuffix = '.staged'
const digits = 16

export interface SnapshotReading {
  readonly snapshot: SnapshotRef
  /**
   * The pieces can be read only once. Reading throws JGD_WAL_DAMAGED or the errors of `diskErrorOf`. The file is
   * closed at the end.
   */
  readonly pieces: AsyncGenerator<Uint8Array, void, undefined>
}

/**
 * A snapshot that is being received from another member. `abort` may be called after `finish`; it does not delete a
 * snapshot that is already in use.
 */
export interface SnapshotReceiver {
  write(bytes: Uint8Array): Promise<void>
  /**
   * The snapshot is complete and durable when the promise resolves. It takes effect when passed to `Wal.append`.
   */
  finish(): Promise<void>
  abort(): Promise<void>
}

export class SnapshotFiles {
  readonly #disk: Disk
  readonly #paths: WalPaths
  readonly #identity: WalIdentity
  /**
   * The snapshots in use, in ascending order of their indexes. All are durable under their final
   * names.
   */
  #kept: SnapshotRef[] = []
  /**
   * The temporary path of each staged snapshot, by its final path. Every temporary path is unique,
   * because a snapshot that this member writes and one that it receives may have the same index and
   * term.
   */
  readonly #staged = new Map<string, string>()
  #stageCount = 0
  /** The number of readers of each file. A file that is being read is not removed. */
  readonly #readers = new Counts<string>()

  constructor(disk: Disk, paths: WalPaths, identity: WalIdentity) {
    this.#disk = disk
    this.#paths = paths
    this.#identity = identity
  }

  get newest(): SnapshotRef | undefined {
    return this.#kept.at(-1)
  }

  /**
   * The index of the second newest snapshot, or 0 if there is none. The log must keep all entries after this index.
   */
  get oldestKeptIndex(): number {
    return this.#kept.length < snapshotsKept ? 0 : this.#kept.at(-snapshotsKept)!.index
  }

  /**
   * Checks every snapshot completely, and removes files that a crash left incomplete. Returns the
   * paths of damaged snapshots, which are not used. `Wal.open` decides whether the log is usable without them.
   * Throws JGD_WAL_FOREIGN or JGD_WAL_VERSION.
   */
  async load(): Promise<readonly string[]> {
    const damagedFiles: string[] = []
    const found: SnapshotRef[] = []
    for (const name of await this.#disk.list(this.#paths.snapshots)) {
      const path = `${this.#paths.snapshots}/${name}`
      if (!name.endsWith(suffix)) {
        await this.#disk.remove(path)
        continue
      }
      const snapshot = await this.#verify(path)
      if (snapshot !== undefined) found.push(snapshot)
      else damagedFiles.push(path)
    }
    this.#kept = found.toSorted((a, b) => a.index - b.index || a.term - b.term)
    return damagedFiles
  }

  async #verify(path: string): Promise<SnapshotRef | undefined> {
    try {
      return await withFile(this.#disk, path, { create: false }, async (file) => {
        const { snapshot, piecesOffset } = await readSnapshotHeader(file, this.#identity.clusterId)
        if (this.#path(snapshot, suffix) !== path)
          throw damagedLogError(path, 0, 'its name does not match its header')
        for await (const _ of readPieces(file, piecesOffset));
        return snapshot
      })
    } catch (error) {
      if (!isJangadaError(error, 'JGD_WAL_DAMAGED')) throw error
      return undefined
    }
  }

  /**
   * Starts writing the file for `snapshot`. This method and the methods of the returned stage throw only `DiskError`.
   */
  async stage(snapshot: SnapshotRef): Promise<SnapshotReceiver> {
    const path = this.#path(snapshot, suffix)
    this.#stageCount += 1
    const part = this.#path(snapshot, `.${this.#stageCount}${partSuffix}`)
    const staged = this.#path(snapshot, `.${this.#stageCount}${stagedSuffix}`)
    const file = await this.#disk.open(part, { create: true })
    const writer = new SnapshotFileWriter(file)
    let isOpen = true
    const close = async (): Promise<void> => {
      if (isOpen) await file.close()
      isOpen = false
    }
    const abort = async (): Promise<void> => {
      await close()
      await this.#disk.remove(part)
      if (this.#staged.get(path) !== staged) return
      this.#staged.delete(path)
      await this.#disk.remove(staged)
    }
    try {
      await writer.begin(this.#identity, snapshot)
    } catch (error) {
      await abort().catch(() => undefined)
      throw error
    }
    return {
      write: (bytes) => writer.write(bytes),
      finish: async () => {
        await writer.end()
        await close()
        await this.#disk.rename(part, staged)
        const replaced = this.#staged.get(path)
        this.#staged.set(path, staged)
        if (replaced !== undefined) await this.#disk.remove(replaced)
      },
      abort,
    }
  }

  /**
   * Gives a staged snapshot its final name, durably. If a snapshot with that name already exists, the existing file
   * is kept.
   */
  async activate(snapshot: SnapshotRef): Promise<void> {
    const path = this.#path(snapshot, suffix)
    const staged = this.#staged.get(path)
    this.#staged.delete(path)
    if (this.#kept.some((each) => this.#path(each, suffix) === path)) {
      if (staged !== undefined) await this.#disk.remove(staged)
      return
    }
    assert(staged !== undefined, 'only a staged file becomes a snapshot')
    await this.#disk.rename(staged, path)
    await this.#disk.syncDirectory(this.#paths.snapshots)
    this.#kept = [...this.#kept, snapshot].toSorted((a, b) => a.index - b.index || a.term - b.term)
  }

  /** Returns undefined when there is no snapshot at `index`. */
  async read(index: Index): Promise<SnapshotReading | undefined> {
    const snapshot = this.#kept.findLast((each) => each.index === index)
    if (snapshot === undefined) return undefined
    const path = this.#path(snapshot, suffix)
    this.#readers.increment(path)
    return { snapshot, pieces: this.#pieces(path) }
  }

  async *#pieces(path: string): AsyncGenerator<Uint8Array, void, undefined> {
    try {
      const file = await this.#disk.open(path, { create: false })
      try {
        const { piecesOffset } = await readSnapshotHeader(file, this.#identity.clusterId)
        yield* readPieces(file, piecesOffset)
      } finally {
        await file.close()
      }
    } catch (error) {
      throw isDiskFailure(error) ? diskErrorOf('reading a snapshot', error) : error
    } finally {
      this.#readers.decrement(path)
    }
  }

  /** Removes all snapshots except the last two and those that are being read. */
  async removeOld(): Promise<void> {
    for (const old of this.#kept.slice(0, -snapshotsKept)) {
      const path = this.#path(old, suffix)
      if (this.#readers.has(path)) continue
      this.#kept = this.#kept.filter((snapshot) => snapshot !== old)
      await this.#disk.remove(path)
    }
  }

  #path(snapshot: SnapshotRef, end: string): string {
    assert(snapshot.index > 0, 'a snapshot covers at least one entry')
    const padded = (value: number): string => String(value).padStart(digits, '0')
    return `${this.#paths.snapshots}/${padded(snapshot.index)}-${padded(snapshot.term)}${end}`
  }
}
