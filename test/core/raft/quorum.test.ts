/**
 * Checks the quorum arithmetic against its definition, on random configurations. While the voters change,
 * a configuration has two halves, the new voters (`voters`) and the old ones (`outgoing`), and each half
 * needs a majority.
 */
import t from 'tap'
import type { MemberId } from '../../../src/base/ids.ts'
import { SeededRandom } from '../../support/random.ts'
import { voterIds, jointIndex, jointVote } from '../../../src/core/raft/quorum.ts'

const id = (value: number): MemberId => value as MemberId

const hasMajority = (voters: readonly MemberId[], has: (voter: MemberId) => boolean): boolean =>
  voters.length === 0 || voters.filter(has).length * 2 > voters.length

t.test('the commit index is the highest index that a majority of each half holds', async (t) => {
  const random = new SeededRandom(1)
  const all = [1, 2, 3, 4, 5, 6, 7].map(id)
  for (let round = 0; round < 2_000; round += 1) {
    const voters = random.shuffle(all).slice(0, random.integer(1, 5))
    const outgoing = random.shuffle(all).slice(0, random.integer(0, 5))
    const config = { voters, outgoing }
    const indexes = new Map(voterIds(config).map((each) => [each, random.integer(0, 9)]))
    const isReached = (index: number): boolean =>
      [voters, outgoing].every((group) =>
        hasMajority(group, (voter) => (indexes.get(voter) ?? 0) >= index),
      )
    const index = jointIndex(config, (each) => indexes.get(each))
    if (!isReached(index) || isReached(index + 1)) {
      t.fail(JSON.stringify({ config, indexes: [...indexes], index }))
      return
    }
  }
  t.pass('2,000 configurations')
})

t.test(
  'an election is pending exactly as long as the missing votes can change its result',
  async (t) => {
    const random = new SeededRandom(2)
    const all = [1, 2, 3, 4, 5].map(id)
    for (let round = 0; round < 2_000; round += 1) {
      const voters = random.shuffle(all).slice(0, random.integer(1, 4))
      const outgoing = random.shuffle(all).slice(0, random.integer(0, 4))
      const votes = new Map(
        all.filter(() => random.chance(0.6)).map((each) => [each, random.chance(0.6)] as const),
      )
      /** Whether the candidate wins if the outstanding votes are all granted (`missing` is true) or all refused. */
      const wins = (missing: boolean): boolean =>
        [voters, outgoing].every((group) =>
          hasMajority(group, (voter) => votes.get(voter) ?? missing),
        )
      const expected = wins(false) ? 'won' : wins(true) ? 'pending' : 'lost'
      const actual = jointVote({ voters, outgoing }, votes)
      if (actual !== expected) {
        t.fail(JSON.stringify({ voters, outgoing, votes: [...votes], expected, actual }))
        return
      }
    }
    t.pass('2,000 elections')
  },
)
