import t from 'tap'
import { schedules, scheduleStatuses } from '../../../../src/core/records/keyspace.ts'
import { readLocalRecord } from '../../../../src/node/cluster-state/record-access.ts'
import { makeJobsCluster } from './fixture.ts'

t.test('a schedule is created, listed, paused, replaced and removed', async (t) => {
  const { jangada, node } = await makeJobsCluster(t)
  const create = (options: string) =>
    jangada(['job', 'schedule', 'add', 'load', '--cron', '30 3 * * *', ...options.split(' ')])
  const policies = '--missed run-once --grace 1h --overlap replace --keep 2'
  t.match(await create(`--time-zone Asia/Tokyo ${policies} --range 1..5`), {
    code: 0,
    out: /^The schedule load runs next at \d{4}-\d\d-\d\d 03:30:00 Asia\/Tokyo, in \w+\n$/,
  })
  t.has((await readLocalRecord(node.store, schedules, 'load'))?.value, {
    settings: { missed: 'run-once', graceMs: 3_600_000, overlap: 'replace', keep: 2 },
    spec: { table: { first: 1, last: 5 } },
  })
  const lastRun = { scheduledMs: 0, outcome: 'skipped', reason: 'a job is still running' } as const
  node.store.put(scheduleStatuses.put({ v: 1, handledRanges: [], jobs: [], lastRun }, 'load'))
  t.match(
    (await jangada('job schedule ls')).out,
    /^load +30 3 \* \* \* +Asia\/Tokyo +\S+ 03:30:00 +.* ago +skipped$/m,
  )
  t.match((await jangada(['__complete', 'jangada job schedule pause l'])).out, /^load$/m)
  t.match(await jangada('job schedule pause load'), { out: 'The schedule load is paused\n' })
  t.match(await create('--keep 3'), { err: /exists already.*--replace/s })
  t.match(await create('--replace'), { out: 'The schedule load is paused\n' })
  t.match(await jangada('job schedule resume load'), { out: /03:30:00 UTC/ })
  const everyOtherDay = ['job', 'schedule', 'add', 'load', '--replace', '--cron', '0 0 */2 * 1']
  t.match(await jangada(everyOtherDay), { code: 0, err: /^warning: load: .* \+1$/m })
  t.match(await jangada('job schedule rm load'), { out: 'Removed the schedule load\n' })
  t.match(await jangada('job schedule rm load'), { err: /has no schedule load/ })
})
