import t from 'tap'
import { revision } from '../../../src/base/ids.ts'
import { eventKey } from '../../../src/core/records/keyspace.ts'
import { latestPages, rangesToDelete } from '../../../src/core/records/latest.ts'

/**
 * The items are in key order; real keys begin with a date. `c` was written first, but with a date in the future.
 */
const items = [
  { key: 'a', createRevision: revision(2) },
  { key: 'b', createRevision: revision(3) },
  { key: 'c', createRevision: revision(1) },
  { key: 'd', createRevision: revision(4) },
]

/** Passed as the maximum number of deletions in tests that need no such limit. */
const noLimit = Infinity

const latestRanges = (all: typeof items, count: number) =>
  [...latestPages(all, { count, pageSize: count })].flat()

t.test('the latest items are those written last, whatever their dates', async (t) => {
  t.same(latestRanges(items, 3), [
    { key: 'a', rangeEnd: 'b\0' },
    { key: 'd', rangeEnd: 'd\0' },
  ])
  t.same(latestRanges(items, 9), [{ key: 'a', rangeEnd: 'd\0' }])
  t.same(rangesToDelete(items, { refusals: 0, nonRefusals: 3, routine: 9 }, noLimit), [
    { key: 'c', rangeEnd: 'c\0' },
  ])
  t.same(rangesToDelete(items, { refusals: 0, nonRefusals: 0, routine: 9 }, 2), [
    { key: 'a', rangeEnd: 'a\0' },
    { key: 'c', rangeEnd: 'c\0' },
  ])
  t.same(rangesToDelete(items, { refusals: 0, nonRefusals: 4, routine: 9 }, noLimit), [])
  t.same(latestRanges([], 3), [])
})

t.test('events about refused requests do not displace other events', async (t) => {
  const refusalKey = (at: number) =>
    eventKey(at, 'f', { kind: 'access.refused', severity: 'warning' })
  const mixed = [
    { key: eventKey(1, 'a'), createRevision: revision(1) },
    { key: refusalKey(2), createRevision: revision(2) },
    { key: refusalKey(3), createRevision: revision(3) },
    { key: refusalKey(4), createRevision: revision(4) },
  ]
  t.same(rangesToDelete(mixed, { refusals: 1, nonRefusals: 1, routine: 9 }, noLimit), [
    { key: refusalKey(2), rangeEnd: `${refusalKey(3)}\0` },
  ])
})

t.test(
  'when space is short, routine events such as unit.launched are cut down to their own quota',
  async (t) => {
    const kinds = [
      'machine.lost',
      'machine.lost',
      'machine.lost',
      ...Array.from({ length: 7 }, () => 'unit.launched'),
    ]
    const all = kinds.map((kind, at) => ({
      key: eventKey(at, 'a', { kind, severity: 'info' }),
      createRevision: revision(at + 1),
    }))
    const keptOf = (nonRefusals: number): number[] => {
      const ranges = rangesToDelete(all, { refusals: 0, nonRefusals, routine: 2 }, noLimit)
      return all.flatMap(({ key }, at) =>
        ranges.some((each) => key >= each.key && key < each.rangeEnd) ? [] : [at],
      )
    }
    t.same(keptOf(4), [1, 2, 8, 9])
    t.same(keptOf(7), [0, 1, 2, 6, 7, 8, 9], 'routine events may use the space that is free')
  },
)
