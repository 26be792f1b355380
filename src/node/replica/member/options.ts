/** The options and callbacks of a member. */
import type { MemberId, Term } from '../../../base/ids.ts'
import type { RestoredState, Role, SnapshotMessage } from '../../../core/raft/types.ts'
import type { Store } from '../../../core/store/store.ts'
import type { Command } from '../../../core/store/types.ts'
import type { Clock } from '../../../ports/clock.ts'
import type { Entropy } from '../../../ports/entropy.ts'
import type { Log } from '../../../ports/log.ts'
import type { FramedMessage } from '../../wire/raft-codec.ts'
import type { FailureKind } from '../errors.ts'
import type { MemberLog } from '../log/member-log.ts'
import type { Committed } from './proposals.ts'
import type { SnapshotDependencies } from './snapshots.ts'

export interface Leadership {
  readonly role: Role | 'learner'
  readonly term: Term
  readonly leader: MemberId
}

export interface MemberOptions extends SnapshotDependencies {
  readonly id: MemberId
  readonly restored: RestoredState
  /** Restored from `restored.snapshot`. */
  readonly store: Store
  /** The highest feature level that this binary supports. Only tests of mixed versions set it. */
  readonly featureLevel?: number | undefined
  readonly log: MemberLog
  readonly clock: Clock
  readonly entropy: Entropy
  readonly logger: Log
  readonly send: (message: FramedMessage) => void
  /** Sends a snapshot to another member. Rejects if the snapshot did not arrive completely. */
  readonly sendSnapshot: (
    message: SnapshotMessage,
    read: () => AsyncIterable<Uint8Array>,
  ) => Promise<void>
  readonly onLeadership: (leadership: Leadership) => void
  readonly onCommand: (committed: Committed, command: Command) => void
  /** Called when the member cannot continue. */
  readonly onFatal: (reason: string, failureKind: FailureKind) => void
}
