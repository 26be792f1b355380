import t from 'tap'
import {
  emptyHistory,
  speedOf,
  startingStatus,
  withSample,
} from '../../../src/core/jobs/progress.ts'
import type { JobRecord } from '../../../src/core/records/schemas/job.ts'

const table = { kind: 'range', first: 1, last: 10_000 } as const
const status = startingStatus({ name: 'load', round: 1, spec: { table } } as JobRecord, 0)

/** Samples a job's progress as the leader does. `doneAt(seconds)` is the number of rows (tasks) finished by then. */
function runFor(seconds: number, doneAt: (seconds: number) => number) {
  let history = emptyHistory(1)
  for (let atMs = 0; atMs <= 1000 * seconds; atMs += history.stepMs) {
    const now = { ...status, done: doneAt(atMs / 1000) }
    history = withSample(history, now, { atMs, samplesMax: 120 })
  }
  return { history, status: { ...status, done: doneAt(seconds) } }
}

t.test('the history of a long job stays small, and keeps its beginning', async (t) => {
  const { history } = runFor(86_400, () => 0)
  t.ok(history.samples.length > 60 && history.samples.length <= 120)
  t.equal(history.samples[0]?.atMs, 0)
})

t.test(
  'a running job reports its recent rate, and an ended job reports its average rate',
  async (t) => {
    const run = runFor(100, (seconds) => (seconds < 50 ? seconds : 50 + 10 * (seconds - 50)))
    t.same(speedOf(run.status, run.history, 100_000), { rowsPerSecond: 10, leftMs: 945_000 })
    const ended = { ...run.status, state: 'stopped', endedMs: 100_000 } as const
    t.same(speedOf(ended, run.history, 999_000), { rowsPerSecond: 5.5, leftMs: null })
  },
)

t.test(
  'the remaining time is unknown before the first result, and while the job is blocked',
  async (t) => {
    const waiting = runFor(10, () => 0)
    t.same(speedOf(waiting.status, waiting.history, 10_000), { rowsPerSecond: null, leftMs: null })
    const run = runFor(10, (seconds) => seconds)
    t.equal(speedOf({ ...run.status, isBlocked: true }, run.history, 10_000).leftMs, null)
  },
)
