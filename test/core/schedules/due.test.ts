import { equal } from 'node:assert'
import t from 'tap'
import type { ScheduleSettings } from '../../../src/core/records/schemas/schedule.ts'
import { type Calendar, findDue, type Progress } from '../../../src/core/schedules/due.ts'
import { fc } from '../../support/fast-check.ts'

const hourMs = 3_600_000
const year = 365 * 24
const hourly: Calendar = {
  next: (afterMs) => (Math.floor(afterMs / hourMs) + 1) * hourMs,
  latest: (untilMs) => Math.floor(untilMs / hourMs) * hourMs,
}

/** Checks an hourly schedule with a grace time of 15 minutes at each of these clock times, given in hours. */
function simulateSchedule(
  missed: ScheduleSettings['missed'],
  hours: readonly number[],
  activeSince = hours[0] ?? 0,
) {
  let progress: Progress = { handledRanges: [] }
  const history = { runs: [] as number[], missed: [] as number[][] }
  for (const hour of hours) {
    const timing = { missed, graceMs: hourMs / 4, activeSinceMs: activeSince * hourMs }
    const due = findDue(timing, progress, hourly, hour * hourMs)
    progress = due?.progress ?? progress
    if (due?.runMs !== undefined) history.runs.push(due.runMs / hourMs)
    if (due?.missed) history.missed.push([due.missed.firstMs / hourMs, due.missed.lastMs / hourMs])
  }
  return history
}

t.test(
  'a new schedule first runs at the next scheduled time, and runs once for each time',
  async (t) => {
    t.same(simulateSchedule('run-once', [10.1, 10.5, 11, 11, 11.1, 12.25]), {
      runs: [11, 12],
      missed: [],
    })
  },
)

t.test('the first run starts even if the leader sees the new schedule late', async (t) => {
  t.same(simulateSchedule('skip', [11.1, 11.2, 12], 10.9), { runs: [11, 12], missed: [] })
  for (const wrongHour of [3, year]) {
    t.same(
      simulateSchedule('run-once', [11.1, 12], wrongHour),
      { runs: [12], missed: [] },
      'a wrong start time is ignored',
    )
  }
})

t.test('the policy decides whether the latest missed run starts', async (t) => {
  t.same(simulateSchedule('skip', [10.5, 13.5, 13.6, 14]), { runs: [14], missed: [[11, 13]] })
  t.same(simulateSchedule('run-once', [10.5, 13.5, 13.6, 14]), {
    runs: [13, 14],
    missed: [[11, 12]],
  })
  t.same(
    simulateSchedule('skip', [10.5, 13.1]),
    { runs: [13], missed: [[11, 12]] },
    'a run within the grace time starts',
  )
})

t.test('a clock that goes back repeats no run', async (t) => {
  t.same(simulateSchedule('run-once', [10.5, 11, 12, 10.9, 11, 11.5, 12, 13]), {
    runs: [11, 12, 13],
    missed: [],
  })
  t.same(
    simulateSchedule('run-once', [year - 0.5, year, 0.2, year + 0.5, year + 1]),
    { runs: [year, year + 1], missed: [] },
    'a jump to 1970 and back repeats no run',
  )
})

t.test('the schedule keeps running after the clock was ahead', async (t) => {
  t.same(
    simulateSchedule('skip', [10.5, 11, 11 + year, 11.5, 12, 11 + year]).runs,
    [11, 11 + year, 12, 11 + year],
    'the run a year later is not lost',
  )
  t.same(simulateSchedule('skip', [10.5, 11, 13, 11.5, 12, 13, 14]).runs, [11, 13, 12, 14])
})

t.test('no scheduled run starts twice while the clock jumps within a day', async () => {
  const hours = fc.array(
    fc.integer({ min: 0, max: 96 }).map((quarters) => quarters / 4),
    { maxLength: 16, size: 'max' },
  )
  const property = fc.property(fc.constantFrom('skip', 'run-once'), hours, (missed, clock) => {
    const { runs } = simulateSchedule(missed, clock)
    equal(new Set(runs).size, runs.length)
  })
  await fc.assert(property, { numRuns: 1000 })
})
