/**
 * The log and the snapshots of a member on disk.
 *
 *     <directory>/identity               the member that the log belongs to
 *     <directory>/segments/<n>.log       the log
 *     <directory>/snapshots/<i>-<t>…     the state up to index i of term t
 *
 * `append` resolves only when its request is durable. Any disk error while the log is written is
 * final: `onFailure` is called once and the process must end. The error code tells what happens to
 * the directory:
 *
 * - JGD_DISK_FULL, JGD_DISK_READ_ONLY and JGD_DISK_REFUSED leave an intact log, which can be opened
 *   again.
 * - JGD_INTERNAL, a bug in Jangada, also leaves an intact log.
 * - After JGD_DISK_FAILED the machine must return as a new member.
 *
 * Below, "a disk error" is any of these codes except JGD_INTERNAL.
 */
import type { JangadaError } from '../../base/errors.ts'
import { type Index, index as toIndex, noMember, term as toTerm } from '../../base/ids.ts'
import type { Entry, HardState, RestoredState, SnapshotRef } from '../../core/raft/types.ts'
import { closeOnFailure, type Disk, makeDurableDirectory } from '../../ports/files/disk.ts'
import type { AppendRequest } from './append-request.ts'
import {
  damagedLogError,
  diskErrorOf,
  foreignLogError,
  isDiskFailure,
  leavesLogIntact,
  missingLogError,
} from './errors.ts'
import { isZero } from './frame.ts'
import { readIdentity, sameIdentity, type WalIdentity, writeIdentity } from './identity.ts'
import { type LogRead, readLog } from './log-reader.ts'
import { LogWriter, type WriteMeter } from './log-writer.ts'
import { walPaths, type WalPaths } from './paths.ts'
import type { Replay } from './replay.ts'
import { createSegment, firstFrameOffset } from './segment.ts'
import { type SnapshotReading, SnapshotFiles, type SnapshotReceiver } from './snapshots.ts'
import { emptyConfig } from '../../core/raft/config.ts'

export interface WalOptions {
  /** The path of the log directory below the disk's root. */
  readonly directory?: string
  readonly segmentBytes?: number
  readonly maxBatchBytes?: number
  /**
   * `open` also returns this many entries from before the snapshot. A leader sends them to slow
   * followers.
   */
  readonly entriesBeforeSnapshot?: number
  readonly onFailure: (error: JangadaError) => void
  readonly meter?: WriteMeter | undefined
}

export const defaultSegmentBytes = 16 * 1024 * 1024
const defaultMaxBatchBytes = 2 * 1024 * 1024
const defaultEntriesBeforeSnapshot = 1000
const defaultDirectory = 'wal'
const writingSnapshot = 'writing a snapshot'

export interface OpenedWal {
  readonly wal: Wal
  readonly restored: RestoredState
  /** Messages about incomplete or damaged files that were removed, for the caller to print. */
  readonly repairs: readonly string[]
}

const noSnapshot: SnapshotRef = { index: toIndex(0), term: toTerm(0), config: emptyConfig }

/**
 * Returns the identity of the log in `directory`, or undefined when the directory has no log. A member that
 * starts on a directory without a log is a new member. Rejects with JGD_WAL_DAMAGED (there is a log, but no
 * identity), JGD_WAL_VERSION or a disk error.
 */
export async function readLogIdentity(
  disk: Disk,
  directory = defaultDirectory,
): Promise<WalIdentity | undefined> {
  const paths = walPaths(directory)
  return withDiskErrorCodes(async () => {
    const identity = await readIdentity(disk, paths)
    if (identity === undefined) await assertNeverUsed(disk, paths)
    return identity
  })
}

export class Wal {
  readonly identity: WalIdentity
  readonly #writer: LogWriter
  readonly #snapshots: SnapshotFiles

  private constructor(identity: WalIdentity, writer: LogWriter, snapshots: SnapshotFiles) {
    this.identity = identity
    this.#writer = writer
    this.#snapshots = snapshots
  }

  /**
   * Creates the log of a new member. Rejects with JGD_WAL_FOREIGN when the directory has a log
   * already, or with an error of `readLogIdentity`. A crash during the creation leaves a directory that
   * counts as empty.
   */
  static async create(disk: Disk, identity: WalIdentity, options: WalOptions): Promise<OpenedWal> {
    const directory = options.directory ?? defaultDirectory
    const paths = walPaths(directory)
    if ((await readLogIdentity(disk, directory)) !== undefined) {
      throw foreignLogError(paths.identity, 'a new member needs an empty directory')
    }
    await withDiskErrorCodes(async () => {
      await disk.remove(directory)
      for (const path of [paths.segments, paths.snapshots]) await makeDurableDirectory(disk, path)
      const { segmentBytes = defaultSegmentBytes } = options
      const segment = await createSegment(disk, paths, identity, 1, segmentBytes)
      await segment.file.close()
      await writeIdentity(disk, paths, identity)
    })
    return Wal.open(disk, identity, options)
  }

  /**
   * Opens the log of `identity`. Rejects with JGD_WAL_FOREIGN (the directory is empty or belongs to another
   * member), JGD_WAL_DAMAGED, JGD_WAL_VERSION or a disk error. JGD_DISK_FULL means that there is no space to
   * continue the log.
   */
  static async open(disk: Disk, identity: WalIdentity, options: WalOptions): Promise<OpenedWal> {
    const paths = walPaths(options.directory ?? defaultDirectory)
    const snapshots = new SnapshotFiles(disk, paths, identity)
    return withDiskErrorCodes(async () => {
      const found = await readIdentity(disk, paths)
      if (found === undefined) throw missingLogError(paths.directory, identity.memberId)
      if (!sameIdentity(found, identity)) {
        const expected = `member ${identity.memberId} (incarnation ${identity.incarnation})`
        const actual = `member ${found.memberId} (incarnation ${found.incarnation})`
        throw foreignLogError(paths.identity, `it names ${actual}, not ${expected}`)
      }
      // After a process crash without a reboot, directory entries may be visible but not yet durable.
      for (const name of ['', paths.directory, paths.segments, paths.snapshots]) {
        await disk.syncDirectory(name)
      }
      const damagedFiles = await snapshots.load()
      const repairs = damagedFiles.map((file) => `${file} is damaged and was removed`)
      const log = await readLog(disk, paths, identity)
      if (log.tornBytes > 0)
        repairs.push(`${log.current.path}: removed ${log.tornBytes} bytes of an incomplete write`)
      const { current, currentMaxIndex, fullSegments, replay } = log
      const { last, hardState: written } = replay
      const state = { current, currentMaxIndex, fullSegments, last, hardState: written }
      const writer = new LogWriter(disk, paths, identity, state, {
        segmentBytes: options.segmentBytes ?? defaultSegmentBytes,
        maxBatchBytes: options.maxBatchBytes ?? defaultMaxBatchBytes,
        activateSnapshot: (request) => snapshots.activate(request.snapshot as SnapshotRef),
        onFailure: options.onFailure,
        meter: options.meter,
      })
      const wal = new Wal(identity, writer, snapshots)
      return closeOnFailure(wal, async () => {
        const newest = snapshots.newest ?? noSnapshot
        const { snapshot, hardState, isReset } = combineLogAndSnapshot(log, newest, paths)
        for (const path of [...damagedFiles, ...log.segmentsBeforeGap]) await disk.remove(path)
        await snapshots.removeOld()
        await writer.start()
        if (isReset) await writer.append({ entries: [], snapshot, hardState })
        const entries = isReset ? [] : recentEntries(replay, snapshot, options)
        return { wal, restored: { hardState, snapshot, entries }, repairs }
      })
    })
  }

  /** The error that made this log reject all further calls, if there was one. */
  get failure(): JangadaError | undefined {
    return this.#writer.failure
  }

  /**
   * Resolves once this request and all earlier ones are durable. Rejects with a disk error or
   * JGD_INTERNAL; it is then unknown which requests are durable. Rejects with JGD_SHUTTING_DOWN
   * after `close`. The entries must not change after the call. A request's `snapshot` must already have been written
   * with `stageSnapshot`.
   */
  append(request: AppendRequest): Promise<void> {
    return this.#writer.append(request)
  }

  /**
   * Begins to receive a snapshot from another member. This method and those of the result reject
   * with a disk error. After JGD_DISK_FAILED the whole log has failed; after the other codes it
   * continues.
   */
  async stageSnapshot(snapshot: SnapshotRef): Promise<SnapshotReceiver> {
    const stage = await this.#changeFiles(writingSnapshot, () => this.#snapshots.stage(snapshot))
    return {
      write: (bytes) => this.#changeFiles(writingSnapshot, () => stage.write(bytes)),
      finish: () => this.#changeFiles(writingSnapshot, () => stage.finish()),
      abort: () => this.#changeFiles(writingSnapshot, () => stage.abort()),
    }
  }

  /**
   * Writes a snapshot of this member's own state. It is durable when the promise resolves. A slow `chunks` does no
   * harm, because appends continue in the meantime. Rejects like `stageSnapshot`, or with an error of `chunks`. The
   * snapshot then does not exist.
   */
  async writeSnapshot(
    snapshot: SnapshotRef,
    chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
  ): Promise<void> {
    const stage = await this.stageSnapshot(snapshot)
    try {
      for await (const chunk of chunks) await stage.write(chunk)
      await stage.finish()
    } catch (error) {
      if (this.failure === undefined) await stage.abort()
      throw error
    }
    await this.#changeFiles(writingSnapshot, () => this.#snapshots.activate(snapshot))
  }

  get newestSnapshot(): SnapshotRef | undefined {
    return this.#snapshots.newest
  }

  /**
   * Returns undefined when there is no snapshot at `index`. The caller must read the pieces to the
   * end or call `return` on them: until then the file is kept.
   */
  readSnapshot(index: Index): Promise<SnapshotReading | undefined> {
    return this.#snapshots.read(index)
  }

  /**
   * Removes files that are no longer needed: all snapshots except the last two, and segments whose
   * entries are all at or below both `upto` and the older of these snapshots. Rejects like
   * `stageSnapshot`.
   */
  async release(upto: Index): Promise<void> {
    await this.#changeFiles('removing old segments and snapshots', async () => {
      await this.#snapshots.removeOld()
      await this.#writer.release(Math.min(upto, this.#snapshots.oldestKeptIndex))
    })
  }

  /** Resolves when all accepted requests are durable, or the log has failed. */
  close(): Promise<void> {
    return this.#writer.close()
  }

  /**
   * Writes or removes files other than the current segment. `what` describes this in error
   * messages. After JGD_DISK_FAILED the state of the disk is unknown, so the whole log fails, even
   * if only a snapshot was written. The log continues after every other error, because an
   * incomplete snapshot or an old file does no harm.
   */
  async #changeFiles<T>(what: string, work: () => Promise<T>): Promise<T> {
    if (this.failure !== undefined) throw this.failure
    try {
      return await work()
    } catch (error) {
      if (!isDiskFailure(error)) throw error
      const failed = diskErrorOf(what, error)
      throw leavesLogIntact(failed) ? failed : this.#writer.fail(what, error)
    }
  }
}

/** Runs `work`. Gives a disk error its error code, and passes on any other error. */
async function withDiskErrorCodes<T>(work: () => Promise<T>): Promise<T> {
  try {
    return await work()
  } catch (error) {
    throw isDiskFailure(error) ? diskErrorOf('opening the log', error) : error
  }
}

/**
 * Throws when there is a log without an identity. An interrupted creation leaves only segments
 * without frames, and no snapshot.
 */
async function assertNeverUsed(disk: Disk, paths: WalPaths): Promise<void> {
  let isUsed = (await disk.list(paths.snapshots)).length > 0
  for (const name of await disk.list(paths.segments)) {
    const bytes = await disk.readFile(`${paths.segments}/${name}`)
    isUsed ||= !isZero(bytes, Math.min(firstFrameOffset, bytes.length), bytes.length)
  }
  if (isUsed) throw damagedLogError(paths.identity, 0, 'it is missing, and there is a log')
}

interface CombinedLog {
  readonly snapshot: SnapshotRef
  readonly hardState: HardState
  /**
   * True if the log lacks the snapshot's last entry. The log must then begin again at
   * the snapshot.
   */
  readonly isReset: boolean
}

/**
 * Combines the log and the snapshot. Throws JGD_WAL_DAMAGED when entries between them are missing.
 */
function combineLogAndSnapshot(
  { replay, current }: LogRead,
  snapshot: SnapshotRef,
  paths: WalPaths,
): CombinedLog {
  const { base } = replay
  if (base.index > snapshot.index) {
    const what = `the log begins after entry ${base.index}, the snapshot ends at ${snapshot.index}`
    throw damagedLogError(paths.segments, 0, `a segment or snapshot is missing: ${what}`)
  }
  // Term 0 means that the term of `base` is unknown. It is then impossible to verify that the log continues the
  // snapshot.
  if (base.index === snapshot.index && base.index > 0 && base.term === 0) {
    const what = `the term of entry ${base.index} is unknown`
    throw damagedLogError(paths.segments, 0, `a segment or snapshot is missing: ${what}`)
  }
  if (replay.hardState.commit > Math.max(replay.last.index, snapshot.index)) {
    throw damagedLogError(current.path, current.offset, 'committed entries are missing at its end')
  }
  // A snapshot contains only committed entries. If the log ends before the snapshot, or has another
  // entry at its index, the member was interrupted while it installed a snapshot from another
  // member.
  const entryAtSnapshot = snapshot.index === base.index ? base : replay.entryAt(snapshot.index)
  const isReset = snapshot.index > 0 && entryAtSnapshot?.term !== snapshot.term
  if (isReset && replay.hardState.commit > snapshot.index) {
    throw damagedLogError(current.path, 0, 'its committed entry differs from that of the snapshot')
  }
  const { term, vote, commit } = replay.hardState
  const isBehind = term < snapshot.term
  const hardState = {
    term: isBehind ? snapshot.term : term,
    vote: isBehind ? noMember : vote,
    commit: toIndex(Math.max(commit, snapshot.index)),
  }
  return { snapshot, hardState, isReset }
}

function recentEntries(
  replay: Replay,
  snapshot: SnapshotRef,
  options: WalOptions,
): readonly Entry[] {
  const { entriesBeforeSnapshot = defaultEntriesBeforeSnapshot } = options
  const from = Math.max(0, snapshot.index - entriesBeforeSnapshot - replay.base.index)
  return replay.entries.slice(from)
}
