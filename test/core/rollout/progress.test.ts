import t from 'tap'
import { progressOf } from '../../../src/core/rollout/progress.ts'

const minuteMs = 60_000

/** The deadline after each step, in minutes. */
function deadlines(steps: [minute: number, updated: number, ready: number][], delayMs = 0) {
  let previous: Parameters<typeof progressOf>[1]
  return steps.map(([minute, updated, ready]) => {
    const status = { phase: 'progressing', counts: { wanted: 3, updated, ready } } as const
    const progress = progressOf(status, previous, minute * minuteMs, delayMs)!
    previous = { ...status, progress }
    return progress.deadlineMs / minuteMs
  })
}

t.test('an advance moves the deadline, and a flapping container does not', async (t) => {
  t.same(
    deadlines([
      [0, 1, 2],
      [1, 1, 3],
      [2, 1, 2],
      [3, 1, 3],
      [4, 2, 2],
    ]),
    [10, 11, 11, 11, 14],
  )
})

t.test("the update's delay is added to the deadline", async (t) => {
  t.same(deadlines([[0, 1, 3]], 60 * minuteMs), [70])
})

t.test('a deadline from a clock that was far ahead is replaced', async (t) => {
  t.same(
    deadlines([
      [9000, 1, 2],
      [1, 1, 2],
    ]),
    [9010, 11],
  )
})
