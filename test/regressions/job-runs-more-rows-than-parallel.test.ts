/**
 * A job runs one instance for each row of its table, in at most `parallel` slots at a time. An instance that ends frees
 * its slot at once. There were two bugs. The job's status counted an ended instance as running until its result was
 * stored. And the retry of a failed instance started although another row had taken the slot.
 */
import t from 'tap'
import { Farm } from '../node/jobs/farm.ts'

const parallel = 24
const runMs = 3000

/** The most containers that have run at the same time. */
const peakOf = ({ starts }: Farm): number =>
  Math.max(...starts.map((at) => starts.filter((each) => each <= at && at < each + runMs).length))

t.test('rows that have ended do not count as running', async (t) => {
  const farm = new Farm(3)
  farm.runMs = () => runMs
  await farm.start(100, { parallel })
  let mostRunning = 0
  await farm.time.runUntil(() => {
    mostRunning = Math.max(mostRunning, farm.status!.running)
    return farm.status!.state !== 'running'
  }, 60_000)
  t.has(farm.status, { state: 'succeeded', done: 100 })
  t.equal(peakOf(farm), parallel)
  t.equal(mostRunning, parallel)
})

t.test('a retry waits for a free slot', async (t) => {
  const farm = new Farm(3)
  farm.runMs = () => runMs
  farm.exitCodeOf = (row) => row % 2
  await farm.start(100, { parallel, attempts: 2 })
  t.has(await farm.finish(), { done: 50, failed: 50, retries: 50 })
  t.equal(peakOf(farm), parallel)
})
