import t from 'tap'
import {
  newestFirst,
  nextSnapshotId,
  surplusSnapshots,
} from '../../../src/core/volumes/snapshots.ts'

t.test('epoch and number order snapshots, whatever the clock says', async (t) => {
  t.same(['1-9-500', '2-3-100', '1-10-400'].toSorted(newestFirst), [
    '2-3-100',
    '1-10-400',
    '1-9-500',
  ])
  t.equal(nextSnapshotId(['1-9-500', '1-10-400'], 2, 7.5), '2-11-7')
})

t.test(
  'a machine keeps the newest snapshots, the needed ones, and all until it has a current one',
  async (t) => {
    const ids = [1, 2, 3, 4, 5, 6].map((number) => `1-${number}-0`)
    t.same(
      surplusSnapshots(ids, 1, (id) => id === '1-2-0'),
      ['1-3-0', '1-1-0'],
    )
    t.same(
      surplusSnapshots(ids, 2, () => false),
      [],
    )
  },
)
