import t from 'tap'
import { SeededRandom } from '../../../support/random.ts'
import { maxLeases } from '../../../../src/core/store/quota.ts'
import { QuotaGate } from '../../../../src/node/replica/store/quota-gate.ts'
import { grant, TestStore, put, revoke, transaction } from '../../../core/store/fixture.ts'
import { SimulatedClock, SimulatedTime } from '../../../sim/ports/clock.ts'

t.test(
  'the number of leases is bounded, and a grant over the limit is refused with a reason',
  async (t) => {
    const time = new SimulatedTime(new SeededRandom(1))
    const testStore = new TestStore()
    const gate = new QuotaGate(() => testStore.store, new SimulatedClock(time, new SeededRandom(2)))
    for (let n = 1; n < maxLeases; n += 1) testStore.apply(grant(`l${n}`))
    gate.check(grant('last'))
    testStore.apply(grant('last'))
    t.throws(() => gate.check(grant('more')), { code: 'JGD_TOO_MANY', hint: /one lease/ })
    t.equal(gate.sinceRefusalMs, undefined, 'the store is not full')
    gate.check(transaction([put('a', 'x', 'last')]))
    gate.check(revoke('l1'))
    testStore.apply(revoke('l1'))
    gate.check(grant('more'))
  },
)
