/**
 * Counts majorities: which index a majority has reached, and whether an election is won. In a joint
 * configuration, a decision needs both majorities.
 *
 * Source: Ongaro's thesis, 4.3 (joint consensus); tested against etcd-io/raft's quorum scripts.
 */
import { memoize } from '../../base/collections/memoize.ts'
import { assert } from '../../base/assert.ts'
import type { MemberId } from '../../base/ids.ts'

export type VoteResult = 'won' | 'lost' | 'pending'

type Voters = readonly MemberId[]

/** The voters of a configuration. `outgoing` is empty unless the configuration is joint. */
export interface JointConfig {
  readonly voters: Voters
  readonly outgoing: Voters
}

/**
 * Returns the greatest index that a majority of `voters` has reached. An unknown index counts as 0.
 * The result is `Infinity` when there are no voters, so that the empty half of a joint quorum does
 * not limit the other half.
 */
export function majorityIndex(
  voters: Voters,
  indexOf: (id: MemberId) => number | undefined,
): number {
  if (voters.length === 0) return Infinity
  const majority = Math.floor(voters.length / 2) + 1
  let greatest = -1
  // This runs for every acknowledgement. With few voters, counting is cheaper than sorting.
  for (const id of voters) {
    const index = indexOf(id) ?? 0
    if (index > greatest && countReached(voters, indexOf, index) >= majority) greatest = index
  }
  assert(greatest >= 0, 'an index is not negative')
  return greatest
}

function countReached(
  voters: Voters,
  indexOf: (id: MemberId) => number | undefined,
  index: number,
): number {
  let count = 0
  for (const id of voters) if ((indexOf(id) ?? 0) >= index) count += 1
  return count
}

/** Returns the greatest index that both majorities have reached. */
export function jointIndex(
  config: JointConfig,
  indexOf: (id: MemberId) => number | undefined,
): number {
  return Math.min(majorityIndex(config.voters, indexOf), majorityIndex(config.outgoing, indexOf))
}

/** Counts the votes of `voters` and ignores all other votes. Without voters the result is `won`. */
export function majorityVote(voters: Voters, votes: ReadonlyMap<MemberId, boolean>): VoteResult {
  if (voters.length === 0) return 'won'
  let granted = 0
  let missing = 0
  for (const id of voters) {
    const vote = votes.get(id)
    if (vote === undefined) missing += 1
    else if (vote) granted += 1
  }
  const majority = Math.floor(voters.length / 2) + 1
  assert(granted + missing <= voters.length, 'each voter is counted once')
  if (granted >= majority) return 'won'
  return granted + missing >= majority ? 'pending' : 'lost'
}

/** Returns `won` when both majorities are won, and `lost` as soon as one of them is lost. */
export function jointVote(config: JointConfig, votes: ReadonlyMap<MemberId, boolean>): VoteResult {
  const incoming = majorityVote(config.voters, votes)
  const outgoing = majorityVote(config.outgoing, votes)
  if (incoming === outgoing) return incoming
  return incoming === 'lost' || outgoing === 'lost' ? 'lost' : 'pending'
}

/** The ids of all members whose vote or acknowledgement counts, in ascending order. */
export const voterIds = memoize(({ voters, outgoing }: JointConfig): readonly MemberId[] =>
  [...new Set([...voters, ...outgoing])].toSorted((a, b) => a - b),
)
