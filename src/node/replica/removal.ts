/**
 * Detects that this machine's member was removed. The leader stops sending to a member as soon as Raft's
 * configuration no longer includes that member. So the member may never learn of its removal, especially if it was
 * offline when it was replaced. Its machine would then read an old copy of the store for ever.
 *
 * A member that has lost contact with the leader therefore reads its own record through the other members. A member's
 * record is written before the member enters the configuration and deleted only after it has left, and its id is never
 * reused. If a linearizable read does not find the record, the member has been removed permanently.
 *
 * If the whole machine was removed, the other members refuse its key, so it cannot read that record. A refused handshake
 * is too little proof to set a voter's log aside. The member stays, and the node only stops trusting its copy.
 */
import { describeError } from '../../base/errors.ts'
import { members } from '../../core/records/keyspace.ts'
import { type Clock, Sleeper, untilTickMs } from '../../ports/clock.ts'
import type { Log } from '../../ports/log.ts'
import { isKeyRefusal } from './errors.ts'
import type { MemberStore } from './store/member-store.ts'
import type { StoreAccess } from './store-access.ts'

const checkEveryMs = 500
/** Longer than an election takes. A member that has not heard from a leader for this long asks the other members. */
const leaderSilentMs = 2000
/**
 * Used instead of `leaderSilentMs` for a new member whose copy of the store does not contain its own record yet. The
 * leader's first message normally arrives long before this limit. If it does not, the cluster may have given up on
 * the new member and deleted its record.
 */
const leaderSilentWithoutRecordMs = 10_000

export interface RemovalOptions {
  /** The store of this machine's member. */
  readonly localStore: () => MemberStore | undefined
  /** Reads through the other members. */
  readonly otherMembers: Pick<StoreAccess, 'range'>
  readonly clock: Clock
  readonly log: Log
  readonly signal: AbortSignal
  /** Called when the member was removed, to close its replica. */
  readonly onRemoved: () => Promise<void>
  /** Called after each check, with whether the other members have refused this machine's key. */
  readonly onChecked: (isKeyRefused: boolean) => void
}

/** Runs until `signal` aborts. Never rejects. */
export async function leaveWhenRemoved(options: RemovalOptions): Promise<void> {
  const { localStore, otherMembers, clock, log, signal, onRemoved, onChecked } = options
  const sleeper = new Sleeper(clock, signal)
  while (!signal.aborted) {
    const remainingMs = Math.max(0, leaderSilentMs - (localStore()?.member.staleForMs ?? 0))
    await sleeper.sleep(untilTickMs(clock, checkEveryMs, remainingMs))
    const store = localStore()
    if (signal.aborted || store === undefined || !mayHaveBeenRemoved(store)) {
      onChecked(false)
      continue
    }
    try {
      const key = members.key(String(store.member.id))
      const { items } = await otherMembers.range({ key }, 'linearizable')
      onChecked(false)
      if (items.length > 0 || localStore() !== store || signal.aborted) continue
      log.warn('this machine is no longer a member: the cluster removed it', {
        member: store.member.id,
      })
      await onRemoved()
    } catch (error) {
      onChecked(isKeyRefusal(error))
      log.debug('cannot find out whether this machine is still a member', {
        cause: describeError(error),
      })
    }
  }
}

function mayHaveBeenRemoved(store: MemberStore): boolean {
  const { member } = store
  const hasRecord = store.knownMembers().some(({ id }) => id === member.id)
  return member.staleForMs >= (hasRecord ? leaderSilentMs : leaderSilentWithoutRecordMs)
}
