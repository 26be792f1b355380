import t from 'tap'
import {
  frequentElectionsCondition,
  LeadershipLosses,
} from '../../../src/core/conditions/frequent-elections.ts'

t.test('a leader that was cut off does not count its loss', async (t) => {
  const losses = new LeadershipLosses()
  const lose = (atMs: number, nextLeaderMs: number): void => {
    losses.onRole({ isLeader: true, knowsLeader: true }, atMs)
    losses.onRole({ isLeader: false, knowsLeader: false }, atMs)
    losses.onRole({ isLeader: false, knowsLeader: true }, nextLeaderMs)
  }
  lose(0, 500)
  lose(1000, 9000)
  t.same(losses.timesMs, [500])
})

t.test(
  'three losses in ten minutes are a condition, until ten minutes pass without one',
  async (t) => {
    const facts = { lossesMs: [0, 1000, 500_000], startedMs: 0 }
    t.notOk(frequentElectionsCondition([], facts, 600_000, 'n1'))
    const known = [frequentElectionsCondition([], facts, 500_000, 'n1')!]
    t.ok(frequentElectionsCondition(known, facts, 1_099_000, 'n1'))
    t.notOk(frequentElectionsCondition(known, facts, 1_100_000, 'n1'))
    const restarted = { lossesMs: [], startedMs: 0 }
    t.ok(frequentElectionsCondition(known, restarted, 599_000, 'n1'), 'a restart does not end it')
    t.notOk(frequentElectionsCondition(known, restarted, 600_000, 'n1'))
  },
)
