/**
 * Manages a member's snapshots: writes a snapshot when the log has grown enough, restores the store from a snapshot,
 * and receives the leader's snapshots piece by piece.
 *
 * Invariant: at most one snapshot is written at a time, and at most one is being received.
 */
import { crc32 } from 'node:zlib'
import { serialQueue } from '../../../base/concurrency/serial-queue.ts'
import { assert } from '../../../base/assert.ts'
import {
  describeError,
  type ErrorCode,
  isJangadaError,
  JangadaError,
} from '../../../base/errors.ts'
import { type Index, index, type MemberId, type Term } from '../../../base/ids.ts'
import { isSameConfig } from '../../../core/raft/config.ts'
import type { ProgressStatus, SnapshotRef } from '../../../core/raft/types.ts'
import { type SnapshotFault, SnapshotRestore } from '../../../core/store/snapshot-restore.ts'
import type { Store } from '../../../core/store/store.ts'
import type { Log } from '../../../ports/log.ts'
import { newerVersionHint, internalError, leavesLogIntact } from '../../wal/errors.ts'
import { type FailureKind, failureOf } from '../errors.ts'
import type { MemberLog } from '../log/member-log.ts'
import type { SnapshotReceiver } from '../../wal/snapshots.ts'

/**
 * The minimum number of entries between snapshots. It does not apply once the entries take up `bytesBetweenSnapshots`.
 */
export const entriesBetweenSnapshots = 10_000
/**
 * The entries since the last snapshot must also add up to this multiple of the state's size. Snapshots are then only a
 * small part of all disk writes, and a large state is not written again and again.
 */
const logToStateRatioMin = 4
/** A snapshot is always due when the entries since the last snapshot use this much memory. */
const bytesBetweenSnapshots = 64 * 1024 * 1024
/**
 * The fraction of `entriesBetweenSnapshots` that stays in memory after a snapshot is written, so
 * that a slow follower can get these entries instead of the snapshot.
 */
const entriesKeptShare = 0.2
/** The maximum bytes of entries that stay in memory for slow followers. */
const bytesKeptForSlowFollowers = 16 * 1024 * 1024
/**
 * The maximum bytes of entries that are kept for a member that is catching up. Under load, the leader writes its
 * next snapshot before the member has received and restored the previous one. Without the entries since the
 * previous snapshot, the transfer would begin again.
 */
const bytesKeptForCatchUp = 128 * 1024 * 1024
/** The memory that even an empty entry uses. */
const entryBytesMin = 256

export interface SnapshotDependencies {
  readonly log: MemberLog
  readonly logger: Log
  /** Forces a snapshot after this many entries, even if `isSnapshotDue` returns false. Must be at least 1. */
  readonly entriesBetweenSnapshots?: number
}

/**
 * Returns whether a snapshot is due. `entries` and `bytes` measure the log since the last snapshot, and `stateBytes`
 * is the size of the state.
 */
export function isSnapshotDue(entries: number, bytes: number, stateBytes: number): boolean {
  if (bytes + entries * entryBytesMin >= bytesBetweenSnapshots) return true
  return entries >= entriesBetweenSnapshots && bytes >= logToStateRatioMin * stateBytes
}

export interface SnapshotsOptions {
  readonly store: () => Store
  /** The reference that a snapshot taken now would have; undefined while a snapshot is being installed. */
  readonly currentReference: () => SnapshotRef | undefined
  /**
   * Entries after this index must stay in memory for other members, if possible; see `lowestNeededIndex`.
   */
  readonly neededFrom: () => Index | undefined
  /** Entries up to and including `upto` may be evicted from memory. */
  readonly onWritten: (snapshot: SnapshotRef, upto: Index) => void
  readonly onFatal: (reason: string, failureKind: FailureKind) => void
}

/** The length and CRC-32 of the part of a snapshot received so far. */
export interface ReceivedPart {
  readonly bytes: number
  readonly crc: number
}

export const nothingReceived: ReceivedPart = { bytes: 0, crc: 0 }

/** The leader that sends a snapshot, and its machine. */
export interface Sender {
  readonly machineId: string
  readonly id: MemberId
  readonly term: Term
}

interface IncomingSnapshot {
  readonly snapshot: SnapshotRef
  readonly receiver: SnapshotReceiver
  /** The leader that sent the last `snapshot.begin`. A new leader continues where the previous one stopped. */
  sender: Sender
  /** The part that has been written to the file. */
  received: ReceivedPart
}

export class Snapshots {
  readonly #dependencies: SnapshotDependencies
  readonly #options: SnapshotsOptions
  readonly #entriesBetween: number | undefined
  /** The index of the last snapshot, or the applied index when a snapshot could not be written. */
  #lastSnapshotIndex: Index
  /** The bytes of the entries applied since the last snapshot was begun. */
  #bytes = 0
  #writing = false
  /**
   * The number of snapshots that have replaced the Raft log but have not been restored into the store yet. Their files
   * must not be deleted.
   */
  #pendingRestores = 0
  /**
   * Runs one step at a time. After a timeout, a sender may restart the transfer while its last piece is still being
   * written here. The restart can close the file. A close during a write would look like a failed disk, and this
   * member would lose its log.
   */
  readonly #runExclusive = serialQueue()
  #receiving: IncomingSnapshot | undefined

  constructor(dependencies: SnapshotDependencies, options: SnapshotsOptions) {
    this.#dependencies = dependencies
    this.#options = options
    this.#entriesBetween = dependencies.entriesBetweenSnapshots
    this.#lastSnapshotIndex = options.store().appliedIndex
  }

  /**
   * Writes a snapshot if one is due. Call this whenever the store has applied entries. `bytes` is their total size.
   */
  writeIfDue(bytes: number): void {
    this.#bytes += bytes
    const store = this.#options.store()
    this.#discardOutdated(store)
    if (this.#writing) return
    const entries = store.appliedIndex - this.#lastSnapshotIndex
    const isDue =
      isSnapshotDue(entries, this.#bytes, store.size.liveBytes) ||
      entries >= (this.#entriesBetween ?? Infinity)
    if (!isDue) return
    const snapshot = this.#options.currentReference()
    if (snapshot === undefined) return
    assert(snapshot.index === store.appliedIndex, 'the snapshot has the index of the store')
    this.#writing = true
    const bytesEach = this.#bytes / Math.max(1, entries)
    this.#bytes = 0
    void this.#write(snapshot, bytesEach)
  }

  /** Call this when Raft replaces the log by a snapshot. The returned function restores the store from it. */
  prepareRestore(snapshot: SnapshotRef): () => Promise<Store> {
    this.#pendingRestores += 1
    return async () => {
      const store = await this.#restore(snapshot)
      this.#pendingRestores -= 1
      if (this.#pendingRestores === 0) await this.#dependencies.log.onRestored(snapshot)
      return store
    }
  }

  async #restore(snapshot: SnapshotRef): Promise<Store> {
    const restore = new SnapshotRestore()
    for await (const piece of this.#dependencies.log.readSnapshot(snapshot)) {
      const fault = restore.push(piece)
      if (fault !== undefined) throw unreadableSnapshotError(snapshot, fault)
    }
    const finished = restore.finish()
    if (finished.kind === 'fault') throw unreadableSnapshotError(snapshot, finished)
    this.#lastSnapshotIndex = snapshot.index
    return finished.store
  }

  /**
   * Begins to receive a snapshot. An interrupted transfer of the same snapshot continues if
   * the sender can resume. Any other partial snapshot is deleted. Resolves to the part that this member
   * already has.
   */
  receiveBegin(snapshot: SnapshotRef, mayResume: boolean, sender: Sender): Promise<ReceivedPart> {
    return this.#runTransferStep(() => this.#begin(snapshot, mayResume, sender))
  }

  /**
   * `at` is the piece's byte offset. Rejects with JGD_CONFLICT if another snapshot
   * is being received, if the current transfer is not from `machineId`, or if `at` is not the next position. The last
   * case occurs when a piece from an abandoned connection arrives late.
   */
  receivePiece(
    snapshotIndex: Index,
    piece: Uint8Array,
    machineId: string,
    at: number,
  ): Promise<void> {
    return this.#runTransferStep(async () => {
      const receiving = this.#requireReceiving(snapshotIndex, machineId)
      const { bytes, crc } = receiving.received
      if (at !== bytes) throw conflictError(`this member has ${bytes} bytes, not ${at}`)
      await receiving.receiver.write(piece)
      receiving.received = { bytes: bytes + piece.length, crc: crc32(piece, crc) }
    })
  }

  /**
   * Rejects like `receivePiece`, and also when `snapshot.end` does not match `snapshot.begin`, or when the length or
   * CRC of the received bytes differs from `whole`. Resolves to a function that deletes the
   * snapshot, for use when Raft does not accept it.
   */
  async receiveEnd(
    snapshot: SnapshotRef,
    sender: Sender,
    whole: ReceivedPart,
  ): Promise<() => Promise<void>> {
    const receiver = await this.#runTransferStep(() => this.#end(snapshot, sender, whole))
    return () => this.#runTransferStep(() => receiver.abort())
  }

  /**
   * Runs one step of a transfer and handles its errors. If the disk is full, the partial snapshot is deleted,
   * because a later snapshot may fit. A failed disk ends the member immediately. Otherwise the failure would go
   * unnoticed: the leader sends no entries until the snapshot arrives, so no append would reveal it. A bug in Jangada
   * itself also ends the member, and the partial file is not used.
   */
  #runTransferStep<T>(work: () => Promise<T>): Promise<T> {
    return this.#runExclusive(async () => {
      try {
        return await work()
      } catch (error) {
        if (leavesLogIntact(error)) await this.#discardPartial()
        else if (!isJangadaError(error) || fatalCodes.has(error.code)) {
          this.#options.onFatal(...failureOf('cannot create a snapshot', error))
        }
        throw error
      }
    })
  }

  /** Deletes a partial snapshot once the store has caught up to it through the log. The sender will not finish it. */
  #discardOutdated({ appliedIndex }: Store): void {
    const receiving = this.#receiving
    if (receiving === undefined || receiving.snapshot.index > appliedIndex) return
    const giveUp = this.#runTransferStep(async () => {
      if (this.#receiving === receiving) await this.#discardPartial()
    })
    giveUp.catch(() => undefined)
  }

  /** Deletes a partial snapshot when the member ends. A later transfer starts over. Never rejects. */
  async stop(): Promise<void> {
    await this.#runExclusive(() => this.#discardPartial()).catch(() => undefined)
  }

  /** Deletes the partial snapshot, so that its bytes do not take up space. */
  async #discardPartial(): Promise<void> {
    const receiving = this.#receiving
    this.#receiving = undefined
    await receiving?.receiver.abort()
  }

  async #begin(snapshot: SnapshotRef, mayResume: boolean, sender: Sender): Promise<ReceivedPart> {
    const incoming = this.#receiving
    if (mayResume && incoming !== undefined && isSame(incoming.snapshot, snapshot)) {
      incoming.sender = sender
      return incoming.received
    }
    await this.#discardPartial()
    const receiver = await this.#dependencies.log.receiveSnapshot(snapshot)
    this.#receiving = { snapshot, receiver, sender, received: nothingReceived }
    return nothingReceived
  }

  async #end(
    snapshot: SnapshotRef,
    sender: Sender,
    whole: ReceivedPart,
  ): Promise<SnapshotReceiver> {
    const receiving = this.#requireReceiving(snapshot.index, sender.machineId)
    const { receiver, received } = receiving
    const { id, term } = receiving.sender
    // Only the values in `snapshot.begin` were checked. Different values here would enter Raft unchecked.
    if (!isSame(receiving.snapshot, snapshot) || id !== sender.id || term !== sender.term) {
      throw conflictError('the end of the snapshot does not match its beginning')
    }
    this.#receiving = undefined
    if (whole.bytes !== received.bytes || whole.crc !== received.crc) {
      await receiver.abort()
      throw conflictError('the received snapshot differs from the one that was sent')
    }
    try {
      await receiver.finish()
      return receiver
    } catch (error) {
      if (leavesLogIntact(error)) await receiver.abort()
      throw error
    }
  }

  #requireReceiving(snapshotIndex: Index, machineId: string): IncomingSnapshot {
    const receiving = this.#receiving
    if (receiving?.snapshot.index === snapshotIndex && receiving.sender.machineId === machineId) {
      return receiving
    }
    throw conflictError('another snapshot is being received')
  }

  async #write(snapshot: SnapshotRef, bytesEach: number): Promise<void> {
    const pieces = this.#options.store().snapshotChunks()
    try {
      await this.#dependencies.log.writeSnapshot(snapshot, pieces)
      this.#lastSnapshotIndex = snapshot.index
      this.#dependencies.logger.info('snapshot written', { index: snapshot.index })
      this.#options.onWritten(snapshot, this.#lastReleasable(snapshot.index, bytesEach))
    } catch (error) {
      if (leavesLogIntact(error)) this.#postpone(error)
      else this.#options.onFatal(...failureOf('cannot write a snapshot', error))
    } finally {
      pieces.return()
      this.#writing = false
    }
  }

  /** The last entry that may be evicted from memory now that there is a snapshot at `at`. */
  #lastReleasable(at: Index, bytesEach: number): Index {
    const byBytes = Math.floor(bytesKeptForSlowFollowers / Math.max(1, bytesEach))
    const between = this.#entriesBetween ?? entriesBetweenSnapshots
    const usualEntries = Math.min(Math.floor(between * entriesKeptShare), byBytes)
    const maxEntries = Math.floor(bytesKeptForCatchUp / Math.max(entryBytesMin, bytesEach))
    const neededEntries = at - (this.#options.neededFrom() ?? at)
    return index(Math.max(0, at - Math.max(usualEntries, Math.min(neededEntries, maxEntries))))
  }

  /**
   * Handles a snapshot that could not be written. The log is not compacted this time, and keeps growing.
   * The next attempt comes after the usual interval, as if this snapshot had been written.
   */
  #postpone(error: unknown): void {
    this.#lastSnapshotIndex = this.#options.store().appliedIndex
    this.#dependencies.logger.error('cannot write a snapshot', {
      cause: describeError(error),
      code: isJangadaError(error) ? error.code : undefined,
      next: isJangadaError(error) ? error.hint : undefined,
    })
  }
}

/**
 * Returns the lowest index after which an active member still needs entries from the leader; undefined if
 * there is no such member. A member that is receiving a snapshot needs the entries after that snapshot.
 */
export function lowestNeededIndex(progress: readonly ProgressStatus[]): Index | undefined {
  const from = progress
    .filter(({ recentlyActive }) => recentlyActive)
    .map(({ state, pendingSnapshot, next, match }) => {
      if (state === 'snapshot') return pendingSnapshot
      return state === 'probe' ? index(next - 1) : match
    })
    .filter((at) => at > 0)
  return from.length === 0 ? undefined : index(Math.min(...from))
}

/** Compares only the references, not the contents. The length and the CRC-32 are checked at the end of the transfer. */
const isSame = (snapshot: SnapshotRef, other: SnapshotRef): boolean =>
  snapshot.index === other.index &&
  snapshot.term === other.term &&
  isSameConfig(snapshot.config, other.config)

const conflictError = (message: string): JangadaError => new JangadaError('JGD_CONFLICT', message)

/**
 * After these errors the log accepts no more writes, because its disk failed or because of a bug in Jangada.
 */
const fatalCodes: ReadonlySet<ErrorCode> = new Set(['JGD_DISK_FAILED', 'JGD_INTERNAL'])

/**
 * Returns the error for a snapshot that cannot be restored. Every byte was read back as it was
 * written, so the disk did not fail. The file is kept, because another release may be able to read it.
 */
export function unreadableSnapshotError(
  { index: at }: SnapshotRef,
  fault: SnapshotFault,
): JangadaError {
  const message = `cannot restore snapshot ${at}: ${fault.reason}`
  if (fault.cause === 'damaged') return internalError(message)
  return new JangadaError('JGD_WAL_VERSION', message, { hint: newerVersionHint })
}
