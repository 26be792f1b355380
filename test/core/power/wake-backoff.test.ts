import t from 'tap'
import { WakeBackoff } from '../../../src/core/power/wake-backoff.ts'

const minutes = (count: number): number => count * 60_000

t.test('waking pauses after a whole batch has failed, then tries one machine', async (t) => {
  const backoff = new WakeBackoff()
  t.equal(backoff.recordFailure(0, minutes(5)), undefined)
  t.equal(
    backoff.concurrentWakeupsMax(minutes(5)),
    Infinity,
    'after a single failure, another machine may be woken immediately',
  )
  t.equal(backoff.recordFailure(0, minutes(5)), minutes(10))
  t.equal(backoff.recordFailure(0, minutes(5)), undefined, 'one batch causes one pause')
  t.same(
    [backoff.concurrentWakeupsMax(minutes(14)), backoff.concurrentWakeupsMax(minutes(15))],
    [0, 1],
  )
  t.equal(backoff.recordFailure(minutes(15), minutes(20)), minutes(20))
  backoff.recordSuccess(minutes(21))
  t.equal(backoff.concurrentWakeupsMax(minutes(21)), Infinity)
})

t.test('failures cause no pause if another machine of their batch has woken', async (t) => {
  const backoff = new WakeBackoff()
  backoff.recordSuccess(minutes(1))
  for (let count = 0; count < 5; count += 1) backoff.recordFailure(0, minutes(5))
  t.equal(backoff.concurrentWakeupsMax(minutes(5)), Infinity)
})
