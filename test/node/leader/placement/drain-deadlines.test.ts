import t from 'tap'
import { DrainDeadlines } from '../../../../src/node/leader/placement/drain-deadlines.ts'

const yearMs = 365 * 86_400_000

t.test('a drain gets its full duration, even if the wall clock is wrong', async (t) => {
  let nowMs = 1000
  const drains = new DrainDeadlines({ monotonicMs: () => nowMs })
  const machine = (sinceMs: number) => ({
    id: 'n1',
    drain: { sinceMs, deadlineMs: sinceMs + 600 },
  })
  for (const sinceMs of [yearMs, 20 * yearMs]) {
    t.equal(drains.leftMs(machine(sinceMs)), 600)
    nowMs += 500
    t.equal(drains.leftMs(machine(sinceMs)), 100)
    nowMs += 500
    t.equal(drains.leftMs(machine(sinceMs)), 0)
  }
  t.equal(drains.leftMs({ id: 'n1', drain: { sinceMs: 1 } }), Infinity, 'no deadline is set')
  t.equal(drains.leftMs({ id: 'n1' }), Infinity)
  t.equal(drains.leftMs(machine(yearMs)), 600, 'a new drain gets its full duration')
})
