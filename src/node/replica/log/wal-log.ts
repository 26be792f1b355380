/** Implements `MemberLog` with `node/wal`. */
import { JangadaError } from '../../../base/errors.ts'
import type { SnapshotRef } from '../../../core/raft/types.ts'
import type { Wal } from '../../wal/wal.ts'
import type { MemberLog } from './member-log.ts'

export function walLog(wal: Wal): MemberLog {
  return {
    append: (request) => wal.append(request),
    writeSnapshot: async (snapshot, pieces) => {
      await wal.writeSnapshot(snapshot, pieces)
      await wal.release(snapshot.index)
    },
    readSnapshot: (snapshot) => readPieces(wal, snapshot),
    // Old snapshots are released here too, because a member that keeps receiving snapshots may never write its own.
    onRestored: (snapshot) => wal.release(snapshot.index),
    receiveSnapshot: (snapshot) => wal.stageSnapshot(snapshot),
    close: () => wal.close(),
  }
}

async function* readPieces(wal: Wal, snapshot: SnapshotRef): AsyncGenerator<Uint8Array> {
  const reading = await wal.readSnapshot(snapshot.index)
  if (reading === undefined) {
    throw new JangadaError('JGD_NOT_FOUND', `snapshot ${snapshot.index} no longer exists`)
  }
  yield* reading.pieces
}
