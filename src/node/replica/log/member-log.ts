/** The interface between a member and its log. `node/wal` implements it. */
import type { SnapshotRef } from '../../../core/raft/types.ts'
import type { SnapshotReceiver } from '../../wal/snapshots.ts'
import type { AppendRequest } from '../../wal/append-request.ts'

export interface MemberLog {
  /**
   * Resolves when the append is durable. Without `mustSync`, it may resolve earlier. Appends resolve in
   * order.
   */
  append(append: AppendRequest): Promise<void>
  /** Writes the state machine's snapshot; resolves when durable. */
  writeSnapshot(snapshot: SnapshotRef, pieces: Iterable<Uint8Array>): Promise<void>
  /** Reads the pieces of a snapshot that is in this log. */
  readSnapshot(snapshot: SnapshotRef): AsyncIterable<Uint8Array>
  /**
   * Allows older snapshots to be deleted. Call this after the state has been restored from `snapshot`. Skip the call if
   * a later snapshot has been passed to `append`.
   */
  onRestored(snapshot: SnapshotRef): Promise<void>
  /** Starts to receive a snapshot from another member. The snapshot may later be passed to `append`. */
  receiveSnapshot(snapshot: SnapshotRef): Promise<SnapshotReceiver>
  close(): Promise<void>
}
