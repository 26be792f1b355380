import t from 'tap'
import { failureBackoffMs, IdleTimes } from '../../../src/core/power/idle-times.ts'

t.test('the idle time starts again after use, and after a boot', async (t) => {
  const times = new IdleTimes()
  t.same(times.idleMachines(['a', 'b', 'c'], 100, 1000), [])
  times.markUsed('a', 1050)
  t.same(times.idleMachines(['a', 'b'], 100, 1100), ['b'])
  t.same(times.idleMachines(['a', 'b', 'c'], 100, 1150), ['b', 'a'], 'c was off in between')
})

t.test('using a machine does not shorten the backoff after its failed power-off', async (t) => {
  const times = new IdleTimes()
  times.backOff('a', 0)
  times.markUsed('a', 10)
  t.same(times.idleMachines([], 100, 20), [])
  t.same(times.idleMachines(['a'], 100, failureBackoffMs), [])
  t.same(times.idleMachines(['a'], 100, failureBackoffMs + 100), ['a'])
})
