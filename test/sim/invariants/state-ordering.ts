/**
 * The indexes of each member are in this order: last entry that is no longer in memory ≤ applied ≤ committed
 * ≤ last entry, and durable ≤ last entry. Also, no member is both voter and learner, and no learner leads.
 */
import { assertHolds, type Invariant } from './invariant.ts'

export function stateOrdering(): Invariant {
  const name = 'state ordering'
  return {
    name,
    logChanged: ({ member, status }) => {
      const { firstIndex, applied, commit, durableIndex, lastIndex, isRestoring } = status
      const { role, config } = status
      // While a snapshot is being installed, its index is higher than the applied index. The log begins after
      // the snapshot, and may already have newer, committed entries.
      const isOrdered =
        (firstIndex <= applied + 1 || isRestoring) &&
        firstIndex <= commit + 1 &&
        applied <= commit &&
        commit <= lastIndex &&
        durableIndex <= lastIndex
      assertHolds(isOrdered, name, () => {
        const numbers = { firstIndex, applied, commit, durableIndex, lastIndex }
        return `member ${member.id}: ${JSON.stringify(numbers)}`
      })
      const isVoter = config.voters.includes(member.id) || config.outgoing.includes(member.id)
      const isLearner = config.learners.includes(member.id)
      assertHolds(
        !(isVoter && isLearner),
        name,
        () => `member ${member.id} is both voter and learner`,
      )
      assertHolds(
        role !== 'leader' || !isLearner,
        name,
        () => `member ${member.id} leads although it is a learner`,
      )
    },
  }
}
