/** Checks when a member writes a new snapshot of its state. */
import t from 'tap'
import { isSnapshotDue } from '../../../../src/node/replica/member/snapshots.ts'

const mib = 1024 * 1024

/** The number of log entries between two snapshots, for the given entry size and state size. */
function entriesBetween(entryBytes: number, stateBytes: number): number {
  let entries = 1
  while (!isSnapshotDue(entries, entries * entryBytes, stateBytes)) entries += 1
  return entries
}

t.test('a small state is written every ten thousand entries, not sooner', async (t) => {
  t.equal(entriesBetween(350, 0), 10_000)
  t.equal(entriesBetween(350, 500_000), 10_000)
})

t.test('snapshots write at most a quarter as many bytes as the log', async (t) => {
  for (const stateBytes of [1, 2, 5, 9].map((n) => n * mib)) {
    const entries = entriesBetween(350, stateBytes)
    t.ok(stateBytes <= (entries * 350) / 4, `${stateBytes / mib} MiB every ${entries} entries`)
  }
})

t.test(
  'a snapshot is written when the log in memory reaches its limit, however large the state is',
  async (t) => {
    const large = entriesBetween(350, 500 * mib)
    t.ok(large > 100_000, `${large} entries: a large state is written less often than a small one`)
    // In memory, an entry takes 256 bytes more than its content.
    t.ok(large * (350 + 256) < 65 * mib, 'but it is written after at most 64 MiB of log')
    t.equal(entriesBetween(mib, 500 * mib), 64, '64 entries of 1 MiB reach the limit')
    t.ok(
      entriesBetween(1, 500 * mib) < 270_000,
      'tiny entries reach the limit through their overhead in memory',
    )
  },
)
