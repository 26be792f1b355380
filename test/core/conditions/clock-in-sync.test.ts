import t from 'tap'
import type { MachineId } from '../../../src/base/ids.ts'
import {
  clockErrorDelayMs,
  clockErrorMsMax,
  clockCondition,
  updateClockErrors,
  commonOffsetMs,
} from '../../../src/core/conditions/clock-in-sync.ts'

const yearMs = 365 * 86_400_000
/** The arguments say how far the clocks of `m1`, `m2` and so on are ahead of the leader's clock. `m1` leads. */
const offsetsOfMachines = (...all: number[]): Map<MachineId, number> =>
  new Map(all.map((each, at) => [`m${at + 1}` as MachineId, each]))

t.test(
  "the majority of clocks determines the time, and the leader's clock has no extra weight",
  async (t) => {
    t.equal(commonOffsetMs([0, -yearMs, -yearMs - 100]), -yearMs, "the leader's clock is ahead")
    t.equal(commonOffsetMs([0, 20, yearMs]), 20)
    t.equal(commonOffsetMs([0]), 0)
    t.equal(commonOffsetMs([0, yearMs]), undefined, 'of two clocks, neither is known to be right')
    t.equal(commonOffsetMs([0, clockErrorMsMax * 2, clockErrorMsMax * 4]), undefined)
    t.equal(commonOffsetMs([]), undefined)
  },
)

t.test('clock skew is reported, and cleared, only after a delay', async (t) => {
  const offsets = offsetsOfMachines(0, -yearMs, -yearMs)
  const first = updateClockErrors(new Map(), offsets, 0)
  t.equal(first.stableErrorsMs.size, 0)
  const afterDelay = updateClockErrors(first.states, offsets, clockErrorDelayMs)
  t.same(
    [...afterDelay.stableErrorsMs],
    [
      ['m1', yearMs],
      ['m2', undefined],
      ['m3', undefined],
    ],
  )
  const corrected = updateClockErrors(
    afterDelay.states,
    offsetsOfMachines(0, 0, 0),
    clockErrorDelayMs + 1,
  )
  t.notOk(corrected.stableErrorsMs.has('m1' as MachineId))
  t.match(clockCondition(yearMs, 'n1'), { reason: 'ClockAhead', message: /365 days ahead of/ })
  t.match(clockCondition(-90_000, 'n1'), { reason: 'ClockBehind', message: /90 seconds behind/ })
})
