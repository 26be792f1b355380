import t from 'tap'
import { compareRuns, runMsOn } from './daily-runs.ts'

t.test('a skipped time runs when the gap ends, and a repeated one the first time', async (t) => {
  const night = { hour: 2, minute: 30, timeZone: 'Europe/Berlin' }
  const runOn = (date: string): string => new Date(runMsOn(Date.parse(date), night)).toISOString()
  t.match(['2026-03-28', '2026-03-29', '2026-03-30', '2026-10-25', '2026-10-26'].map(runOn), [
    '2026-03-28T01:30',
    '2026-03-29T01:00',
    '2026-03-30T00:30',
    '2026-10-25T00:30',
    '2026-10-26T01:30',
  ])
})

t.test('a skipped, a doubled and an additional run are each found', async (t) => {
  t.same(compareRuns([1000, 2000], [1000, 2000]), [])
  t.equal(compareRuns([1000, 2000], [1000]).length, 1)
  t.equal(compareRuns([1000, 2000], [1000, 2000, 2000]).length, 1)
  t.equal(compareRuns([1000, 2000], [1000, 2000, 3000]).length, 1)
})
