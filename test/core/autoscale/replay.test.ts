import t from 'tap'
import { firstRound, replay } from '../../../src/core/autoscale/replay.ts'

const rules = { min: 1, max: 10, downWindowMs: 300_000 }
const goal = { metric: 'cpu', target: 0.5, assumed: 0.5 } as const
const minutes = (count: number, total: number | null) => Array<number | null>(6 * count).fill(total)
const replayOf = (...totals: (number | null)[][]) =>
  replay(rules, { startMs: 0, stepMs: 10_000, metrics: [{ goal, totals: totals.flat() }] })

t.test('a peak of load adds instances, which are removed five minutes later', async (t) => {
  const result = replayOf(minutes(1, null), minutes(9, 1), minutes(10, 4), minutes(40, 0.4))
  t.match(result, { startMs: 60_000, startCount: 2 })
  t.same(
    result?.changes.map(({ atMs, from, to }) => [atMs / 1000, from, to]),
    [
      [600, 2, 6],
      [615, 6, 8],
      [1500, 8, 1],
    ],
  )
})

t.test('a gap in the history removes no instances', async (t) => {
  t.same(replayOf(minutes(1, 4), minutes(59, null))?.changes, [])
  t.equal(replayOf(minutes(60, null)), undefined)
})

t.test(
  'a URL metric is ignored until its first value, and a later gap removes no instances',
  async (t) => {
    const cpu = [minutes(1, 2), minutes(59, 0.5)].flat()
    const usage = { startMs: 0, stepMs: 10_000, metrics: [{ goal, totals: cpu }] }
    const totals = [minutes(10, null), minutes(10, 30), minutes(20, null), minutes(20, 0)].flat()
    t.same(
      replay(rules, usage, { target: 10, totals })?.changes.map(({ atMs, to }) => [
        atMs / 1000,
        to,
      ]),
      [
        [360, 1],
        [600, 3],
        [2700, 1],
      ],
    )
  },
)

t.test(
  'the first autoscaler round adds instances at once, but waits for the scale-down window to remove any',
  async (t) => {
    const memory = { metric: 'memory', target: 100, assumed: 100 } as const
    const decide = (count: number, totals: readonly (number | null)[]): number =>
      firstRound(
        { min: 1, max: 9, downWindowMs: 300_000 },
        { startMs: 0, stepMs: 30_000, metrics: [{ goal: memory, totals }] },
        { count, url: null, bounds: [] },
      ).to
    t.equal(decide(1, [100, 300, null]), 3)
    t.equal(decide(5, [300]), 5)
    t.equal(decide(1, [300, null, null]), 1, 'the measurement is too old')
  },
)
