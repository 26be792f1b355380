/**
 * Transfers leadership before the leader's process stops, so that the other members need not wait for an
 * election timeout.
 */
import { type MemberId, noMember } from '../../../base/ids.ts'
import type { RaftStatus } from '../../../core/raft/types.ts'
import { type Clock, sleep } from '../../../ports/clock.ts'
import type { Log } from '../../../ports/log.ts'
import type { Leadership } from './options.ts'

/** How long the leader waits for one voter to take over before it asks another. A takeover normally needs less. */
const attemptMs = 200
/**
 * The time for all attempts together. A node has one second from SIGTERM to its exit. If no voter takes over in time,
 * the voters hold a normal election.
 */
export const transferMs = 400
const pollMs = 5
/** The longest time to wait for a member change to complete. */
const memberChangeWaitMsMax = 150

/**
 * Chooses the next leader: the most up-to-date of the responsive voters. Voters that were
 * asked already and did not take over come last.
 */
export function chooseSuccessor(
  { id, config, progress }: Pick<RaftStatus, 'id' | 'config' | 'progress'>,
  tried: ReadonlySet<MemberId> = new Set(),
): MemberId | undefined {
  const candidates = progress.filter(
    (each) => each.id !== id && config.voters.includes(each.id) && each.recentlyActive,
  )
  return candidates.toSorted(
    (a, b) => Number(tried.has(a.id)) - Number(tried.has(b.id)) || b.match - a.match || a.id - b.id,
  )[0]?.id
}

export interface TransferOptions {
  readonly member: {
    readonly id: MemberId
    readonly leadership: Leadership
    transferTo(to: MemberId): void
    status(): Pick<RaftStatus, 'id' | 'config' | 'progress'>
  }
  readonly clock: Clock
  readonly log: Log
}

/**
 * Resolves with the new leader, or with undefined when no voter took over within `transferMs`. Writes that
 * arrive meanwhile are refused, and their callers retry them on another member.
 */
export async function transferLeadership(options: TransferOptions): Promise<MemberId | undefined> {
  const { member, clock, log } = options
  const endMs = clock.monotonicMs() + transferMs
  const triedMembers = new Set<MemberId>()
  await waitForMemberChange(options)
  while (clock.monotonicMs() < endMs) {
    if (member.leadership.role === 'leader') {
      const status = member.status()
      if (status.config.voters.every((id) => id === member.id)) return undefined
      const to = chooseSuccessor(status, triedMembers)
      if (to === undefined) {
        // Raft resets `recentlyActive` at every election timeout. For responsive voters, the flag is set again
        // one heartbeat later.
        await sleep(clock, pollMs)
        continue
      }
      triedMembers.add(to)
      member.transferTo(to)
    }
    const next = await waitForNewLeader(options, Math.min(endMs, clock.monotonicMs() + attemptMs))
    if (next === undefined) continue
    log.info('leadership was transferred', { to: next })
    return next
  }
  log.warn('no voter took over leadership in time')
  return undefined
}

/**
 * Waits until a membership change is complete, because an election during the change may fail: a candidate needs
 * a majority of both the old and the new voters, and does not campaign until it has applied all changes.
 * Then waits one more poll interval, so that the other voters can apply the change too.
 */
async function waitForMemberChange({ member, clock }: TransferOptions): Promise<void> {
  const untilMs = clock.monotonicMs() + memberChangeWaitMsMax
  const isChanging = (): boolean =>
    member.leadership.role === 'leader' && member.status().config.outgoing.length > 0
  if (!isChanging()) return
  while (isChanging() && clock.monotonicMs() < untilMs) await sleep(clock, pollMs)
  await sleep(clock, pollMs)
}

async function waitForNewLeader(
  { member, clock }: TransferOptions,
  untilMs: number,
): Promise<MemberId | undefined> {
  for (;;) {
    const { role, leader } = member.leadership
    if (role !== 'leader' && leader !== noMember && leader !== member.id) return leader
    if (clock.monotonicMs() >= untilMs) return undefined
    await sleep(clock, pollMs)
  }
}
