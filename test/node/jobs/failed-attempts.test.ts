import t from 'tap'
import { jobLimits } from '../../../src/base/units/jobs.ts'
import { jobAttempts } from '../../../src/core/records/keyspace.ts'
import { listRecords } from '../../../src/node/cluster-state/follow.ts'
import { decideAndCommit } from '../../../src/node/cluster-state/record-access.ts'
import { decideRemove, decideRerun, findJob } from '../../../src/node/jobs/decisions.ts'
import { Farm } from './farm.ts'

const attemptsOf = async ({ store }: Farm) =>
  (await listRecords(store, jobAttempts, 'local')).flatMap(({ value }) => value.attempts)

/** Every attempt fails after a second, with an output that ends in `oh no`. */
function failingFarm(filler = 'x'): Farm {
  const farm = new Farm(3)
  const reportOf = farm.reportOf.bind(farm)
  farm.reportOf = (unit) => ({ ...reportOf(unit), output: `${filler.repeat(9000)}oh no` })
  farm.runMs = () => 1000
  farm.exitCodeOf = () => 3
  return farm
}

t.test('a job that ends early keeps the last failed attempts of its rows', async (t) => {
  const farm = failingFarm()
  farm.exitCodeOf = (row) => (row === 2 ? 3 : 0)
  await farm.start(2, { attempts: 10, deadlineMs: 28_000 })
  await farm.time.runFor(14_000)
  farm.changeLeader()
  t.has(await farm.finish(), { state: 'failed', done: 1, failed: 0 })
  const attempts = await attemptsOf(farm)
  t.same(
    attempts.map(({ row, attempt }) => `${row}.${attempt}`),
    ['2.3', '2.4', '2.5'],
  )
  t.match(attempts[0], {
    ...{ exitCode: 3, message: 'exit code 3', machineName: /^m\d$/ },
    output: /^x{507}oh no$/,
  })
  await decideAndCommit(farm.store, async () =>
    decideRerun(farm.context, await findJob(farm.store, 'farm')),
  )
  t.same(await attemptsOf(farm), [], 'a rerun deletes the attempts')
  await farm.finish()
  t.not((await attemptsOf(farm)).length, 0)
  await decideAndCommit(farm.store, async () =>
    decideRemove(farm.context, await findJob(farm.store, 'farm')),
  )
  await farm.time.runFor(1000)
  t.same(await attemptsOf(farm), [], 'removing the job deletes the attempts')
})

t.test('failed attempts are bounded, and are deleted when their rows have a result', async (t) => {
  const farm = failingFarm('\u0001')
  await farm.start(200, { attempts: 5, parallel: 200 })
  await farm.time.runFor(14_000)
  farm.changeLeader()
  await farm.time.runFor(8000)
  const { rows, perRow } = jobLimits.failedAttempts
  t.equal((await attemptsOf(farm)).length, rows * perRow)
  farm.exitCodeOf = (row) => row % 2
  t.has(await farm.finish(), { done: 100, failed: 100 })
  t.same(await attemptsOf(farm), [])
})
