/** Reads and checks a complete saved snapshot, for `verify` and `restore`. */
import { isJangadaError, JangadaError } from '../../base/errors.ts'
import type { ClusterId } from '../../base/ids.ts'
import { clusterSettings, events, systemPrefix, units } from '../../core/records/keyspace.ts'
import { prefixEnd } from '../../core/records/record.ts'
import type { ClusterSettingsRecord } from '../../core/records/schemas/cluster.ts'
import type { SnapshotRef } from '../../core/raft/types.ts'
import { SnapshotRestore } from '../../core/store/snapshot-restore.ts'
import type { Store } from '../../core/store/store.ts'
import { readPieces, readSnapshotHeader } from '../../node/wal/snapshot-file.ts'
import { digestOfFile } from '../../platform/crypto/digest.ts'
import { openForReading } from '../../platform/files/disk.ts'
import { DiskError } from '../../ports/files/disk.ts'

/** A summary of the state in a snapshot. */
export interface StateReport {
  readonly clusterId: string
  readonly revision: number
  /** The index of the last log entry that the snapshot includes. */
  readonly index: number
  readonly term: number
  readonly keys: number
  /** Keys outside the system's own prefix. */
  readonly userKeys: number
  readonly units: number
  /**
   * The time of the newest event, in milliseconds since 1970, by the clock of the leader that recorded it; 0
   * without events.
   */
  readonly newestEventMs: number
}

export interface SnapshotReport extends StateReport {
  readonly path: string
  readonly bytes: number
  readonly sha256: string
}

export interface LoadedSnapshot {
  readonly clusterId: ClusterId
  readonly snapshot: SnapshotRef
  readonly store: Store
}

/** Rejects with JGD_WAL_DAMAGED, JGD_WAL_VERSION or, when there is no such file, JGD_NOT_FOUND. */
export async function readSnapshotFile(path: string): Promise<LoadedSnapshot> {
  try {
    const file = await openForReading(path)
    try {
      const { clusterId, snapshot, piecesOffset } = await readSnapshotHeader(file)
      const restore = new SnapshotRestore()
      for await (const piece of readPieces(file, piecesOffset)) {
        const fault = restore.push(piece)
        if (fault !== undefined) throw unreadableSnapshotError(path, fault.reason)
      }
      const finished = restore.finish()
      if (finished.kind === 'fault') throw unreadableSnapshotError(path, finished.reason)
      return { clusterId, snapshot, store: finished.store }
    } finally {
      await file.close()
    }
  } catch (error) {
    if (isJangadaError(error, 'JGD_WAL_DAMAGED'))
      throw unreadableSnapshotError(path, error.message.replace(`${path} is `, ''))
    if (!(error instanceof DiskError)) throw error
    const code = error.reason === 'ENOENT' ? 'JGD_NOT_FOUND' : 'JGD_DISK_FAILED'
    const hint =
      'check that the path names a file from "jangada cluster snapshot save", and that you may read it'
    throw new JangadaError(code, `cannot read ${path}: ${error.reason}`, { hint, cause: error })
  }
}

const unreadableSnapshotError = (path: string, why: string): JangadaError =>
  new JangadaError('JGD_WAL_DAMAGED', `${path} is not a complete snapshot: ${why}`, {
    hint: 'use another copy, or create a new one with "jangada cluster snapshot save"',
  })

export async function verifySnapshot(path: string): Promise<SnapshotReport> {
  const { clusterId, store } = await readSnapshotFile(path)
  const { sha256, size } = await digestOfFile(path)
  return { ...reportOf(clusterId, store), path, bytes: size, sha256 }
}

export function reportOf(clusterId: ClusterId, store: Store): StateReport {
  const { revision, liveKeys } = store.stats()
  const system = countIn(store, systemPrefix)
  return {
    clusterId,
    revision,
    index: store.appliedIndex,
    term: store.appliedTerm,
    keys: liveKeys,
    userKeys: liveKeys - system,
    units: countIn(store, units.prefix),
    newestEventMs: newestEventMs(store),
  }
}

/** Yields every key that begins with `prefix`. Reads the store in pages, to bound the size of each read. */
export function* keysUnder(store: Store, prefix: string): Generator<string> {
  const rangeEnd = prefixEnd(prefix)
  for (let key = prefix; ;) {
    const response = store.range({ key, rangeEnd, limit: 1000, keysOnly: true })
    if (response.kind !== 'range') return
    const { items } = response.result
    for (const item of items) yield item.key
    const last = items.at(-1)
    if (last === undefined) return
    key = `${last.key}\0`
  }
}

function countIn(store: Store, prefix: string): number {
  let count = 0
  for (const _ of keysUnder(store, prefix)) count += 1
  return count
}

/** The time of the newest event. An event's key begins with its time. */
function newestEventMs(store: Store): number {
  let newest = ''
  for (const key of keysUnder(store, events.prefix)) newest = key
  return newest === '' ? 0 : Number(newest.slice(events.prefix.length).split('-')[0])
}

/** The settings of the cluster. Throws JGD_WAL_DAMAGED when the state has none. */
export function settingsOf(store: Store): ClusterSettingsRecord {
  const item = store.get(clusterSettings.key('cluster'))
  const record = item === undefined ? undefined : clusterSettings.read(item)?.value
  if (record !== undefined) return record
  throw new JangadaError('JGD_WAL_DAMAGED', 'the snapshot has no cluster settings', {
    hint: 'use a snapshot of a cluster that has had a leader',
  })
}
