/**
 * A job runs one instance for each row of its table, in at most `parallel` slots at a time. An instance that ends frees
 * its slot at once. There were two bugs. The job's status counted an ended instance as running until its result was
 * stored. And the retry of a failed instance started although another row had taken the slot.
 */
import t from 'tap'
import { JobHarness } from '../node/workloads/jobs/job-harness.ts'

const parallel = 24
const runMs = 3000

/** The most containers that have run at the same time. */
const peakOf = ({ starts }: JobHarness): number =>
  Math.max(...starts.map((at) => starts.filter((each) => each <= at && at < each + runMs).length))

t.test('rows that have ended do not count as running', async (t) => {
  const harness = new JobHarness(3)
  harness.runMs = () => runMs
  await harness.start(100, { parallel })
  let mostRunning = 0
  await harness.time.runUntil(() => {
    mostRunning = Math.max(mostRunning, harness.status!.running)
    return harness.status!.state !== 'running'
  }, 60_000)
  t.has(harness.status, { state: 'succeeded', done: 100 })
  t.equal(peakOf(harness), parallel)
  t.equal(mostRunning, parallel)
})

t.test('a retry waits for a free slot', async (t) => {
  const harness = new JobHarness(3)
  harness.runMs = () => runMs
  harness.exitCodeOf = (row) => row % 2
  await harness.start(100, { parallel, attempts: 2 })
  t.has(await harness.finish(), { done: 50, failed: 50, retries: 50 })
  t.equal(peakOf(harness), parallel)
})
