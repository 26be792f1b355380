import t from 'tap'
import { revision } from '../../../src/base/ids.ts'
import { eventKey } from '../../../src/core/records/keyspace.ts'
import { latestRanges, oldestRanges } from '../../../src/core/records/latest.ts'

/**
 * The items are in key order; real keys begin with a date. `c` was written first, but with a date in the future.
 */
const items = [
  { key: 'a', createRevision: revision(2) },
  { key: 'b', createRevision: revision(3) },
  { key: 'c', createRevision: revision(1) },
  { key: 'd', createRevision: revision(4) },
]

t.test('the latest items are those written last, whatever their dates', async (t) => {
  t.same(latestRanges(items, 3), [
    { key: 'a', rangeEnd: 'b\0' },
    { key: 'd', rangeEnd: 'd\0' },
  ])
  t.same(latestRanges(items, 9), [{ key: 'a', rangeEnd: 'd\0' }])
  // The quota keeps three items. The others are deleted, at most nine at a time.
  t.same(oldestRanges(items, { refusals: 0, others: 3 }, 9), [{ key: 'c', rangeEnd: 'c\0' }])
  t.same(oldestRanges(items, { refusals: 0, others: 0 }, 2), [
    { key: 'a', rangeEnd: 'a\0' },
    { key: 'c', rangeEnd: 'c\0' },
  ])
  t.same(oldestRanges(items, { refusals: 0, others: 4 }, 9), [])
  t.same(latestRanges([], 3), [])
})

t.test('events about refused requests do not displace other events', async (t) => {
  const refusalKey = (at: number) => eventKey(at, 'f', 'access.refused')
  const mixed = [
    { key: eventKey(1, 'a', 'unit.destroyed'), createRevision: revision(1) },
    { key: refusalKey(2), createRevision: revision(2) },
    { key: refusalKey(3), createRevision: revision(3) },
    { key: refusalKey(4), createRevision: revision(4) },
  ]
  t.same(oldestRanges(mixed, { refusals: 1, others: 1 }, 9), [
    { key: refusalKey(2), rangeEnd: `${refusalKey(3)}\0` },
  ])
})
