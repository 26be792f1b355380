import t from 'tap'
import { scheduleLimits } from '../../../src/base/units/schedules.ts'
import {
  type EarlierJob,
  findOverlap,
  outdatedJobs,
} from '../../../src/core/schedules/earlier-jobs.ts'

const jobsIn = (...states: EarlierJob['state'][]): EarlierJob[] =>
  states.map((state, at) => ({ name: `job-${at}`, state }))
const jobs = jobsIn('running', 'failed', 'succeeded', 'running')
const [a, b] = jobs

t.test('a run is skipped only with "forbid", or when too many jobs are running', async (t) => {
  t.equal(findOverlap({ overlap: 'forbid' }, jobs), 'the job job-0 is still running')
  t.equal(findOverlap({ overlap: 'forbid' }, [b!]), undefined)
  t.equal(findOverlap({ overlap: 'allow' }, jobs), undefined)
  const many = Array.from({ length: scheduleLimits.running }, () => a!)
  t.equal(findOverlap({ overlap: 'allow' }, many), '20 of its jobs are still running')
})

t.test('old jobs are removed once they have ended, and only "replace" stops them', async (t) => {
  t.same(outdatedJobs({ overlap: 'allow', keep: 1 }, jobs), { toStop: [], toRemove: [b] })
  t.same(outdatedJobs({ overlap: 'replace', keep: 4 }, jobs), { toStop: [a], toRemove: [] })
})

t.test('the last successful job is kept, even after new or failed jobs', async (t) => {
  const removed = (...states: EarlierJob['state'][]): string[] =>
    outdatedJobs({ overlap: 'forbid', keep: 1 }, jobsIn(...states)).toRemove.map(({ name }) => name)
  t.same(removed('succeeded', 'running'), [])
  t.same(removed('succeeded', 'succeeded', 'failed', 'failed', 'running'), ['job-0', 'job-2'])
})
