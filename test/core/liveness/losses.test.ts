import t from 'tap'
import { isFlapping, steadyAfterMs, totalLostMs } from '../../../src/base/machines/losses.ts'
import { afterLoss } from '../../../src/core/liveness/losses.ts'
import {
  conditionsAfterRegistration,
  type MachineRecord,
} from '../../../src/core/records/schemas/machine.ts'
import { a, machine, readOnlyPool } from '../volumes/fixture.ts'

/** The machine is lost once a minute from time 0, each time for one of these durations. */
function afterLosses(durationsMs: readonly number[], changes: Partial<MachineRecord> = {}) {
  let record = machine(a, { bootId: 'first', ...changes })
  for (const [at, ms] of durationsMs.entries())
    record = { ...afterLoss(record, at * 60_000), status: 'ready', statusSinceMs: at * 60_000 + ms }
  return record
}
const three = [15_000, 15_000, 1000]
const nowMs = 180_000

t.test('a machine flaps when its unplanned losses are both many and long', async (t) => {
  t.ok(isFlapping(afterLosses(three), nowMs))
  t.equal(totalLostMs(afterLosses(three), nowMs), 31_000)
  t.notOk(isFlapping(afterLosses([50_000, 50_000]), nowMs))
  t.notOk(isFlapping(afterLosses([50_000, 1000, 1000]), nowMs))
  t.notOk(isFlapping(afterLosses([1000, 1000, 1000]), nowMs))
  t.notOk(isFlapping(afterLosses(three, { drain: { sinceMs: 0 } }), nowMs))
})

t.test('a steady time ends the series, and so does a clock that was far ahead', async (t) => {
  const record = afterLosses(three)
  const endMs = 120_000 + steadyAfterMs
  t.ok(isFlapping(record, endMs - 1))
  t.same(afterLoss(record, endMs).losses, { count: 1, earlierMs: 0, lastMs: endMs })
  t.notOk(isFlapping(record, -steadyAfterMs))
})

t.test('a boot ends the conditions of flapping and of the pool', async (t) => {
  const record = afterLosses([...three, 1000], readOnlyPool(0))
  const types = conditionsAfterRegistration(record, 'first')?.map(({ type }) => type)
  t.same(types, ['Flapping', 'PoolUnwritable'])
  t.equal(conditionsAfterRegistration(record, 'second'), undefined)
})
