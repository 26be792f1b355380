import t from 'tap'
import {
  readingFromTotal,
  readingFromUsage,
  type Sample,
} from '../../../src/core/autoscale/formula.ts'

/**
 * The number of instances needed for these CPU samples. Each instance reserves one processor, and the target is 50 %.
 */
const needed = (...samples: Sample[]): number | undefined =>
  readingFromUsage({ metric: 'cpu', target: 0.5, assumed: 1 }, samples).result?.needed
const times = (count: number, sample: Sample): Sample[] => Array<Sample>(count).fill(sample)

t.test(
  'the instance count is multiplied by the ratio of usage to target, and rounded up',
  async (t) => {
    t.equal(needed(1, 1), 4)
    t.equal(needed(0.25, 0.25, 0.25, 0.25), 2)
    t.equal(needed(0.9, 0.4), 3)
    t.equal(needed(...times(50, 0.6)), 60, 'a rounding error adds no instance')
  },
)

t.test('a usage within 10 % of the target changes nothing', async (t) => {
  const counts = [0.44, 0.45, 0.55, 0.56].map((usage) => needed(...times(100, usage)))
  t.same(counts, [88, 100, 100, 112])
})

t.test('instances without a measurement are assumed idle when scaling up', async (t) => {
  t.equal(needed(1, 1, 'pending', 'missing'), 4, 'the new instances will share the load')
  t.equal(needed(2, 2, 'pending', 'missing'), 8)
  t.equal(
    needed(0.7, 'pending', 'pending', 'pending'),
    4,
    'assuming them idle never causes a scale-down',
  )
})

t.test('a running instance without a measurement is assumed busy when scaling down', async (t) => {
  t.equal(needed(0.1, 0.1, 0.1, 'missing'), 3)
  t.equal(needed(0.1, 'missing', 'missing'), 3, 'assuming them busy never causes a scale-up')
  t.equal(needed(0.1, 0.1, 0.1, 'pending'), 1, 'an instance that does not run carries no load')
})

t.test('a metric without any measurement has no result, and says why', async (t) => {
  t.match(readingFromUsage({ metric: 'memory', target: 1, assumed: 1 }, ['pending', 'missing']), {
    result: null,
    note: '1 of 2 not ready, 1 of 2 not measured yet',
  })
})

t.test('a total is divided by the target value per instance', async (t) => {
  const forTotal = (total: number, current: number) =>
    readingFromTotal('url', total, 10, current).result?.needed
  t.equal(forTotal(101, 2), 11)
  t.equal(forTotal(110, 10), 10, 'the tolerance applies')
  t.equal(forTotal(1, 0), 1)
  t.equal(forTotal(0, 3), 0)
})
