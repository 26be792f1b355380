/** Which backups stay. */
import t from 'tap'
import { retentionOf } from '../../../src/core/backups/retention.ts'

const nothing = { last: 0, daily: 0, weekly: 0, monthly: 0 }

/** The times are in the order in which the backups were made. A time that ends with `?` is that of a partial backup. */
function kept(times: readonly string[], keep: Partial<typeof nothing>): string[] {
  const all = times.map((time, revision) => {
    const startedMs = Date.parse(`${time.replace('?', '')}:00Z`)
    return { time, revision, startedMs, isPartial: time.endsWith('?'), contents: [], existing: [] }
  })
  return [...retentionOf(all, { ...nothing, ...keep }).kept].map(({ time }) => time).toSorted()
}

void t.test('the last backup of each day, week and month stays', async (t) => {
  // The 1st of March is a Monday.
  const days = ['2027-01-31', '2027-02-27', '2027-02-28', '2027-03-01', '2027-03-02']
  const times = days.flatMap((day) => [`${day}T00`, `${day}T23`])
  t.same(kept(times, { last: 2 }), ['2027-03-02T00', '2027-03-02T23'])
  t.same(kept(times, { daily: 2 }), ['2027-03-01T23', '2027-03-02T23'])
  t.same(kept(times, { weekly: 2 }), ['2027-02-28T23', '2027-03-02T23'])
  t.same(kept(times, { monthly: 9 }), ['2027-01-31T23', '2027-02-28T23', '2027-03-02T23'])
  t.same(kept(times, {}), ['2027-03-02T23'], 'the newest one always stays')
})

void t.test('partial backups displace no complete one, and go when one is newer', async (t) => {
  const times = ['2027-03-01T03', '2027-03-02T03?', '2027-03-03T03?', '2027-03-04T03?']
  t.same(kept(times, { daily: 2 }), ['2027-03-01T03', '2027-03-03T03?', '2027-03-04T03?'])
  t.same(kept([...times, '2027-03-05T03'], { daily: 2 }), ['2027-03-01T03', '2027-03-05T03'])
})

void t.test('a backup with a time in the future does not displace later ones', async (t) => {
  const times = ['2099-01-01T03', '2027-03-01T03', '2027-03-02T03']
  t.same(kept(times, { last: 2 }), ['2027-03-01T03', '2027-03-02T03'])
})

void t.test('the newest backup with each of the contents stays, even a partial one', async (t) => {
  const all = [['a', 'b'], ['a', 'b'], ['a', 'c'], ['a'], ['a']].map((contents, revision) => ({
    revision,
    startedMs: revision,
    isPartial: revision === 2,
    contents,
    existing: contents,
  }))
  const { kept: stay, lastWith } = retentionOf(all, nothing)
  t.same(
    [...stay].map(({ revision }) => revision),
    [4, 2, 1],
  )
  t.same([...lastWith.values()], [['c'], ['b']])
})

void t.test('the last backup of deleted contents stays for the time that is covered', async (t) => {
  /** Whether the second backup stays. Only it has `a`, which exists until the backup `lastRevision`. */
  const stays = (days: number[], keep: Partial<typeof nothing>, lastRevision = 1) => {
    const all = days.map((day, revision) => ({
      revision,
      startedMs: day * 86_400_000,
      isPartial: false,
      contents: revision === 1 ? ['a'] : [],
      existing: revision <= lastRevision ? ['a'] : [],
    }))
    return retentionOf(all, { ...nothing, ...keep }).lastWith.size === 1
  }
  t.ok(stays([0, 1, 31, 31], {}))
  t.notOk(stays([0, 1, 32, 32], {}))
  t.ok(stays([0, 1, 999, 999], {}, 3), 'it exists, but new backups lack it')
  t.ok(stays([0, 1, 999, 1029, 1029], {}, 2), 'its time begins with the deletion')
  t.notOk(stays([0, 1, 999, 1030, 1030], {}, 2))
  t.ok(stays([0, 1, 40, 63, 63], { monthly: 2 }))
  t.notOk(stays([0, 1, 40, 64, 64], { monthly: 2 }))
  t.ok(stays([0, 1, 2, 9999], {}), 'one backup has a wrong time')
  t.ok(stays([0, 40, 41, 9999, 9999], { monthly: 3 }), 'the clock has jumped')
})
