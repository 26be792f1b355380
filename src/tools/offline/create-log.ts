/** Creates a Raft log for a single-member cluster from an existing store. */
import { assert } from '../../base/assert.ts'
import { JangadaError } from '../../base/errors.ts'
import { index, term } from '../../base/ids.ts'
import type { Store } from '../../core/store/store.ts'
import {
  type LogPosition,
  maxOperationsPerTransaction,
  type Operation,
} from '../../core/store/types.ts'
import { walDirectory } from '../../node/replica/log/directory.ts'
import { writeSnapshotLog } from '../../node/replica/log/snapshot-log.ts'
import { foreignLogError } from '../../node/wal/errors.ts'
import type { WalIdentity } from '../../node/wal/identity.ts'
import { readLogIdentity } from '../../node/wal/wal.ts'
import type { Disk } from '../../ports/files/disk.ts'
import { keysUnder } from './snapshot-file.ts'

/** Applies `operations` to `store`, as if they were in a log entry after the last applied entry. */
export function applyOperations(store: Store, operations: readonly Operation[]): void {
  const position: LogPosition = {
    index: index(store.appliedIndex + 1),
    term: term(Math.max(1, store.appliedTerm)),
  }
  for (let at = 0; at < operations.length; at += maxOperationsPerTransaction) {
    const then = operations.slice(at, at + maxOperationsPerTransaction)
    const transaction = { compare: [], then, otherwise: [] }
    const { result } = store.apply({ kind: 'transaction', transaction }, position)
    if (result.kind === 'transaction') continue
    throw new JangadaError('JGD_INTERNAL', 'the store refused a change of the restored state')
  }
}

/** Compacts the store: the history before its last change is no longer available to readers. */
export function compactHistory(store: Store): void {
  const position = { index: store.appliedIndex, term: store.appliedTerm }
  const { result } = store.apply({ kind: 'compact', revision: store.revision }, position)
  assert(result.kind === 'compacted', 'the store can be compacted to its current revision')
}

/** Deletes all keys under `prefix` and returns how many were deleted. */
export function deletePrefix(store: Store, prefix: string): number {
  const keys = [...keysUnder(store, prefix)]
  applyOperations(
    store,
    keys.map((key) => ({ kind: 'delete', key })),
  )
  return keys.length
}

/**
 * The staging directory for a new log, so that a node never reads an incomplete log.
 */
const unfinishedDirectory = `${walDirectory}.new`

/**
 * Creates a log with the state `store`, in which `identity`'s member is the only voter. The new log replaces
 * an existing one only when it is complete. The old log is then kept as `asideDirectory`. Without
 * `asideDirectory`, an existing log is an error, and a leftover log directory without a log is removed. Rejects like
 * `Wal.create`. A failure leaves the old state unchanged.
 */
export async function createLog(
  disk: Disk,
  identity: WalIdentity,
  store: Store,
  asideDirectory?: string,
): Promise<void> {
  assert(store.appliedIndex > 0, 'an existing state has an applied index')
  await disk.remove(unfinishedDirectory)
  try {
    await writeSnapshotLog(disk, identity, store, { directory: unfinishedDirectory })
    await replaceLog(disk, asideDirectory)
  } catch (error) {
    await disk.remove(unfinishedDirectory)
    throw error
  }
}

async function replaceLog(disk: Disk, asideDirectory: string | undefined): Promise<void> {
  if (asideDirectory === undefined) {
    if ((await readLogIdentity(disk, walDirectory)) !== undefined) {
      throw foreignLogError(walDirectory, 'a log exists already')
    }
    // The directory may exist without a log, if an earlier attempt to create one was interrupted.
    await disk.remove(walDirectory)
  } else await disk.rename(walDirectory, asideDirectory)
  try {
    await disk.rename(unfinishedDirectory, walDirectory)
  } catch (error) {
    if (asideDirectory !== undefined) await disk.rename(asideDirectory, walDirectory)
    throw error
  }
  await disk.syncDirectory('')
}
