/**
 * `jangada cluster snapshot restore` creates a new cluster that begins with a saved state. The new cluster has its
 * own id, CA and keys, so no machine mistakes it for the old cluster. The old cluster's machine
 * records, tokens and secrets are left out. Everything else is restored,
 * such as units and settings. The labels of a machine apply again when a machine with the same id joins. Projects are
 * restored, but a snapshot does not contain their blobs (uploaded files and built images). Their units wait until
 * `jangada compose up` uploads the blobs again.
 */
import { type ClusterId, memberId } from '../../base/ids.ts'
import * as keyspace from '../../core/records/keyspace.ts'
import type { ClusterSettingsRecord } from '../../core/records/schemas/cluster.ts'
import type { Store } from '../../core/store/store.ts'
import type { Operation } from '../../core/store/types.ts'
import { epochAfterRestore } from '../../core/volumes/snapshots.ts'
import type { Disk } from '../../ports/files/disk.ts'
import { applyOperations, createLog, deletePrefix } from './create-log.ts'
import {
  keysUnder,
  readSnapshotFile,
  reportOf,
  settingsOf,
  type StateReport,
} from './snapshot-file.ts'
import type { RecordKind } from '../../core/records/record.ts'
import { restoredKinds } from '../../core/records/restored-kinds.ts'

/** The first parts of the keys that a snapshot does not restore, such as `tokens` and `trust`. */
const notRestoredNames = new Set(
  [...restoredKinds.backup, ...restoredKinds.neither].map(({ prefix }) => prefix.split('/')[2]),
)

export interface RestorePlan {
  readonly report: StateReport
  readonly settings: ClusterSettingsRecord
  /** The number of records that are left out, by kind. */
  readonly notRestored: Readonly<Record<string, number>>
  /**
   * Creates the first log of the new cluster: this state, with `operations` applied to it. For `incarnation`,
   * see `WalIdentity`.
   */
  readonly makeLog: (
    disk: Disk,
    cluster: ClusterId,
    incarnation: string,
    operations: readonly Operation[],
  ) => Promise<void>
}

/**
 * The labels that users have set on machines. Units may require these labels, so they apply again when the
 * machines join the new cluster.
 */
function savedLabels(store: Store): Operation[] {
  return [...keysUnder(store, keyspace.machines.prefix)].flatMap((key) => {
    const item = store.get(key)
    const machine = item && keyspace.machines.read(item)?.value
    if (machine?.overrides === undefined) return []
    // The record does not say when the labels were set. The time of the last status change is the best estimate.
    const { id, overrides, statusSinceMs: setMs } = machine
    return [keyspace.labels.put({ v: 1, machineId: id, overrides, setMs }, id)]
  })
}

/** The machines' data may be newer than the snapshot. So no operation on volumes goes on, and each set begins a new epoch. */
function resetVolumes(store: Store): void {
  const all = <T>(kind: Pick<RecordKind<T, []>, 'prefix' | 'read'>): T[] =>
    [...keysUnder(store, kind.prefix)].flatMap((key) => kind.read(store.get(key)!)?.value ?? [])
  for (const { operation, isLocked: _isLocked, ...free } of all(keyspace.volumes))
    if (operation) applyOperations(store, [keyspace.volumes.put(free, free.machine, free.name)])
  for (const set of all(keyspace.volumeSets))
    applyOperations(store, [
      keyspace.volumeSets.put({ ...set, epoch: epochAfterRestore(set.epoch) }, set.id),
    ])
}

function countBlobs(store: Store): number {
  const digests = [...keysUnder(store, keyspace.projects.prefix)].flatMap((key) => {
    const item = store.get(key)
    const project = item && keyspace.projects.read(item)?.value
    return project?.history.flatMap(({ blobs }) => blobs) ?? []
  })
  return new Set(digests).size
}

/**
 * Reads the snapshot and prepares the restore. Nothing is written before `makeLog`. Rejects like
 * `readSnapshotFile`.
 */
export async function planRestore(path: string): Promise<RestorePlan> {
  const { clusterId, store } = await readSnapshotFile(path)
  const report = reportOf(clusterId, store)
  const settings = settingsOf(store)
  // Apply each record separately: together they may exceed the size limit of a transaction.
  for (const label of savedLabels(store)) applyOperations(store, [label])
  resetVolumes(store)
  const counts = [...notRestoredNames].map((name) => [
    name,
    deletePrefix(store, `${keyspace.systemPrefix}${name}/`),
  ])
  const blobCount = countBlobs(store)
  if (blobCount > 0) counts.push(['files and images of projects', blobCount])
  return {
    report,
    settings,
    notRestored: Object.fromEntries(counts) as Record<string, number>,
    makeLog: async (disk, cluster, incarnation, operations) => {
      applyOperations(store, operations)
      await createLog(disk, { clusterId: cluster, memberId: memberId(1), incarnation }, store)
    },
  }
}
