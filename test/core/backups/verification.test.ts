import t from 'tap'
import {
  isVerificationDue,
  verificationAfter,
  verificationAfterBackup,
} from '../../../src/core/backups/verification.ts'

const dayMs = 86_400_000

t.test('with daily backups, a verification follows every seventh', async (t) => {
  let state = verificationAfterBackup(undefined, 0, dayMs)
  const days = []
  for (let day = 0; day < 22; day += 1) {
    state = verificationAfterBackup(state, day * dayMs, (day + 1) * dayMs)
    if (!isVerificationDue(state, (day + 0.01) * dayMs)) continue
    days.push(day)
    state = verificationAfter(state, 'intact', {
      startedMs: day * dayMs,
      endedMs: (day + 0.5) * dayMs,
    })
  }
  t.same(days, [0, 7, 14, 21])
})

t.test('frequent backups do not put it off', async (t) => {
  t.same(verificationAfterBackup({ dueMs: 5 }, 10, 20), { dueMs: 5 })
})

t.test('a clock that was a year ahead does not put it off', async (t) => {
  const times = { startedMs: 365 * dayMs, endedMs: 365 * dayMs }
  t.ok(isVerificationDue(verificationAfter(undefined, 'intact', times), 0))
})

t.test('one machine with a wrong clock does not repeat it without end', async (t) => {
  const startedMs = 100 * dayMs
  for (const endedMs of [70 * dayMs, 130 * dayMs]) {
    const state = verificationAfter(undefined, 'intact', { startedMs, endedMs })
    t.notOk(isVerificationDue(state, startedMs + 60_000))
  }
})
