import t from 'tap'
import { LeaseDeadlines } from '../../../src/core/store/lease-deadlines.ts'
import { fc } from '../../support/fast-check.ts'

t.test('a lease expires unless it is kept alive', async (t) => {
  const deadlines = new LeaseDeadlines()
  deadlines.grant('short', 100, 0)
  deadlines.grant('long', 1000, 0)
  t.equal(deadlines.nextWakeMs(), 100)
  t.same(deadlines.expired(99, 10), [])
  t.ok(deadlines.keepAlive('short', 99))
  t.same(deadlines.expired(198, 10), [])
  t.same(deadlines.expired(199, 10), ['short'])
  t.notOk(deadlines.keepAlive('short', 199), 'a late keep-alive fails')
  t.same(deadlines.expired(300, 10), ['short'], 'reported again until it is revoked')
  deadlines.forget('short')
  t.same(deadlines.expired(999, 10), [])
  t.notOk(deadlines.keepAlive('unknown', 1))
})

t.test('at most the requested number of leases is returned', async (t) => {
  const deadlines = new LeaseDeadlines()
  for (let at = 0; at < 50; at += 1) deadlines.grant(`l${at}`, 1 + at, 0)
  const first = deadlines.expired(100, 20)
  t.equal(first.length, 20)
  for (const id of first) deadlines.forget(id)
  t.equal(deadlines.expired(100, 100).length, 30)
})

t.test('lease deadlines match those of a plain table', async () => {
  const ids = fc.constantFrom('a', 'b', 'c', 'd')
  const step = fc.record({
    id: ids,
    action: fc.constantFrom('grant', 'keep', 'forget', 'ask'),
    ms: fc.nat(50),
  })
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 60, size: 'max' }), (steps) => {
      const deadlines = new LeaseDeadlines()
      const table = new Map<string, number>()
      let nowMs = 0
      for (const { id, action, ms } of steps) {
        nowMs += ms
        const expiresMs = table.get(id)
        if (action === 'grant' && expiresMs === undefined) {
          deadlines.grant(id, 60, nowMs)
          table.set(id, nowMs + 60)
        } else if (action === 'keep') {
          const alive = expiresMs !== undefined && expiresMs > nowMs
          if (deadlines.keepAlive(id, nowMs) !== alive) return false
          if (alive) table.set(id, nowMs + 60)
        } else if (action === 'forget') {
          deadlines.forget(id)
          table.delete(id)
        }
        const expected = [...table].filter(([, at]) => at <= nowMs).map(([name]) => name)
        const reported = deadlines.expired(nowMs, 10)
        if (reported.toSorted().join() !== expected.toSorted().join()) return false
      }
      return true
    }),
  )
})

t.test(
  'a lease that expires early is reported until it is forgotten, and cannot be kept alive',
  async (t) => {
    const deadlines = new LeaseDeadlines()
    deadlines.grant('a', 1000, 0)
    deadlines.grant('b', 1000, 0)
    deadlines.expireNow('a', 10)
    deadlines.expireNow('a', 20)
    deadlines.expireNow('unknown', 20)
    t.equal(deadlines.nextWakeMs(), 10)
    t.same(deadlines.expired(20, 9), ['a', 'unknown'], 'an unknown lease is reported too')
    t.same(
      deadlines.expired(20, 9).toSorted(),
      ['a', 'unknown'],
      'a second call lists each lease once',
    )
    t.notOk(deadlines.keepAlive('a', 20))
    t.ok(deadlines.keepAlive('b', 20))
    deadlines.forget('a')
    deadlines.forget('unknown')
    t.same(deadlines.expired(1019, 9), [])
    t.same(deadlines.expired(1020, 9), ['b'])
  },
)

t.test('leases that are revoked early do not stay in the heap', async (t) => {
  const deadlines = new LeaseDeadlines()
  deadlines.grant('kept', 1_000_000, 0)
  for (let n = 0; n < 10_000; n += 1) {
    deadlines.grant(`${n}`, 10, 0)
    deadlines.forget(`${n}`)
  }
  t.ok((deadlines.nextWakeMs() ?? 0) >= 10)
  t.ok(deadlines.heapLength < 200, `${deadlines.heapLength} entries`)
  t.same(deadlines.expired(1_000_000, 10), ['kept'])
})
