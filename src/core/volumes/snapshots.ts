/**
 * The ids of a set's snapshots: `EPOCH-NUMBER-TIME`. Epoch and number order them. The time is read from the owner's wall
 * clock just before the snapshot, so the snapshot has every write before that time.
 */

export interface SnapshotParts {
  readonly epoch: number
  readonly number: number
  readonly takenMs: number
}

export function parseSnapshotId(id: string): SnapshotParts {
  const [epoch = 0, number = 0, takenMs = 0] = id.split('-').map(Number)
  return { epoch, number, takenMs }
}

export function newestFirst(a: string, b: string): number {
  const first = parseSnapshotId(a)
  const second = parseSnapshotId(b)
  return second.epoch - first.epoch || second.number - first.number
}

/** The id that follows all of `existing`. */
export function nextSnapshotId(existing: readonly string[], epoch: number, wallMs: number): string {
  const number = Math.max(0, ...existing.map((id) => parseSnapshotId(id).number)) + 1
  return `${epoch}-${number}-${Math.floor(wallMs)}`
}

/** No cluster uses this many epochs of one set. */
const epochsPerCluster = 1_000_000

/**
 * A cluster that is restored from a snapshot of the store skips the epochs that the old cluster may have used since. Their
 * copies would count as the newest ones forever.
 */
export const epochAfterRestore = (epoch: number): number => epoch + epochsPerCluster

/** Whether the snapshot was taken before the cluster was restored. `epoch` is the current one of its set. */
export const isFromOldCluster = (id: string, epoch: number): boolean =>
  Math.floor(parseSnapshotId(id).epoch / epochsPerCluster) < Math.floor(epoch / epochsPerCluster)

/** Whether the old cluster took the snapshot after a change of the owner that the restored records lack. */
export const isNewerThanRecords = (id: string, epoch: number): boolean =>
  isFromOldCluster(id, epoch) &&
  parseSnapshotId(id).epoch % epochsPerCluster > epoch % epochsPerCluster

/** After a change of the owner, the machines are likely to share one of these, and so need no full copy. */
const newestKept = 3

/**
 * The snapshots that a machine can delete. `isNeeded` is true for a snapshot on which another machine may build. A
 * machine keeps everything until it has a snapshot of the current epoch, because it cannot tell which of them the new
 * owner has.
 */
export function surplusSnapshots(
  ids: readonly string[],
  epoch: number,
  isNeeded: (id: string) => boolean,
): string[] {
  const sorted = ids.toSorted(newestFirst)
  if (parseSnapshotId(sorted[0] ?? '').epoch !== epoch) return []
  return sorted.slice(newestKept).filter((id) => !isNeeded(id))
}
