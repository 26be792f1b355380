import { timesForFailover } from '../../../src/base/units/fencing-times.ts'
import { defaultMaxLossMs } from '../../../src/base/units/volume-policy.ts'
import { deadlines, fencingWaitMs } from '../../../src/core/liveness/deadlines.ts'
import t from 'tap'

const given = { graceMs: undefined, stopTimeoutMs: 10_000 }
const limits = deadlines(3)

t.test('a unit is fenced just in time for its failover', async (t) => {
  for (const afterMs of [3000, 10_000, 30_000, 600_000]) {
    const times = timesForFailover(
      { intervalMs: 1000, failover: { afterMs, maxLossMs: 3_600_000 } },
      given,
    )
    const spareMs = limits.lostMs + afterMs - fencingWaitMs(limits, times)
    t.ok(spareMs >= 0 && spareMs < 500, `${spareMs} ms before a failover after ${afterMs} ms`)
    t.ok(times.graceMs > 0 && times.graceMs <= given.stopTimeoutMs)
  }
})

t.test('the writes until the fence never use up the allowed loss', async (t) => {
  for (const intervalMs of [1000, 10_000, 600_000]) {
    for (const maxLossMs of [intervalMs + 5000, defaultMaxLossMs(intervalMs)]) {
      const { timeoutMs, graceMs } = timesForFailover(
        { intervalMs, failover: { afterMs: 3_600_000, maxLossMs } },
        given,
      )
      t.ok(
        intervalMs + timeoutMs + graceMs + 2000 <= maxLossMs,
        `${intervalMs} and ${maxLossMs} ms`,
      )
    }
  }
})
