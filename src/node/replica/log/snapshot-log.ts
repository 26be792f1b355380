/** The log of a cluster that begins with a given state: after `init`, a restore or a recovery. */
import type { JangadaError } from '../../../base/errors.ts'
import type { ConfState } from '../../../core/raft/types.ts'
import type { Store } from '../../../core/store/store.ts'
import { closeOnFailure, type Disk } from '../../../ports/files/disk.ts'
import type { WalIdentity } from '../../wal/identity.ts'
import { Wal, type WalOptions } from '../../wal/wal.ts'

/**
 * Creates and closes a log that holds only a snapshot of `store`, with the member of `identity` as the only voter.
 * Rejects like `Wal.create`, and if a write fails.
 */
export async function writeSnapshotLog(
  disk: Disk,
  identity: WalIdentity,
  store: Store,
  options: Pick<WalOptions, 'directory' | 'segmentBytes'>,
): Promise<void> {
  let failure: JangadaError | undefined
  const { wal } = await Wal.create(disk, identity, {
    ...options,
    onFailure: (error) => {
      failure = error
    },
  })
  const config: ConfState = {
    voters: [identity.memberId],
    outgoing: [],
    learners: [],
    learnersNext: [],
    autoLeave: false,
  }
  const snapshot = { index: store.appliedIndex, term: store.appliedTerm, config }
  await closeOnFailure(wal, () => wal.writeSnapshot(snapshot, store.snapshotChunks()))
  await wal.close()
  if (failure !== undefined) throw failure
}
