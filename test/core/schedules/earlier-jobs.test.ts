import t from 'tap'
import { scheduleLimits } from '../../../src/base/schedules.ts'
import { findOverlap, outdatedJobs } from '../../../src/core/schedules/earlier-jobs.ts'

const [a, b, c, d] = [true, false, false, true].map((isRunning, at) => ({
  name: `job-${at}`,
  isRunning,
}))
const jobs = [a!, b!, c!, d!]

t.test('a running job makes a run skip only with forbid, or when too many run', async (t) => {
  t.equal(findOverlap({ overlap: 'forbid' }, jobs), 'the job job-0 is still running')
  t.equal(findOverlap({ overlap: 'forbid' }, [b!]), undefined)
  t.equal(findOverlap({ overlap: 'allow' }, jobs), undefined)
  const many = Array.from({ length: scheduleLimits.running }, () => a!)
  t.equal(findOverlap({ overlap: 'allow' }, many), '20 of its jobs are still running')
})

t.test('old jobs are removed once they have ended, and only replace stops them', async (t) => {
  t.same(outdatedJobs({ overlap: 'allow', keep: 2 }, jobs), { toStop: [], toRemove: [b] })
  t.same(outdatedJobs({ overlap: 'replace', keep: 4 }, jobs), { toStop: [a], toRemove: [] })
})
