import t from 'tap'
import { SeededRandom } from '../../../support/random.ts'
import { FreshnessCheck, upToDateMs } from '../../../../src/node/replica/store/freshness-check.ts'
import { SimulatedClock, SimulatedTime } from '../../../sim/ports/clock.ts'

/** A fake Raft member that reports how stale its copy of the store is. `respond` settles its pending read barriers. */
class TestMember {
  staleForMs = 0
  readonly #waiting: { readonly resolve: () => void; readonly reject: (error: Error) => void }[] =
    []
  requests = 0

  barrier(): Promise<void> {
    this.requests += 1
    return new Promise((resolve, reject) => this.#waiting.push({ resolve, reject }))
  }

  respond(settlement: 'resolve' | 'reject'): void {
    for (const waiting of this.#waiting.splice(0)) waiting[settlement](new Error('no quorum'))
  }
}

function newCheck(): {
  time: SimulatedTime
  replica: { own: TestMember }
  freshness: FreshnessCheck
  caughtUp: () => number
  refreshed: () => number
} {
  const time = new SimulatedTime(new SeededRandom(1))
  const replica: { own: TestMember } = { own: new TestMember() }
  let caughtUpCount = 0
  let refreshed = 0
  const freshness = new FreshnessCheck({
    source: () => replica.own,
    clock: new SimulatedClock(time, new SeededRandom(2)),
    signal: new AbortController().signal,
    refresh: () => {
      refreshed += 1
      return Promise.resolve()
    },
    onCaughtUp: () => (caughtUpCount += 1),
  })
  return { time, replica, freshness, caughtUp: () => caughtUpCount, refreshed: () => refreshed }
}

t.test('a local copy that keeps up is checked occasionally, and only on demand', async (t) => {
  const { time, replica, freshness, caughtUp } = newCheck()
  const own = replica.own
  await time.runFor(10_000)
  t.equal(own.requests, 0, 'no check runs before the first call')
  for (let n = 0; n < 5; n += 1) t.ok(freshness.isUpToDate())
  t.equal(own.requests, 1)
  own.respond('resolve')
  await time.runFor(upToDateMs / 2)
  t.ok(freshness.isUpToDate())
  t.equal(own.requests, 1, 'the last response is recent enough')
  await time.runFor(upToDateMs)
  t.ok(freshness.isUpToDate())
  t.equal(own.requests, 2)
  t.equal(caughtUp(), 0)
})

t.test('a member that gets heartbeats but cannot read is not up to date', async (t) => {
  const { time, replica, freshness, caughtUp, refreshed } = newCheck()
  const own = replica.own
  t.ok(freshness.isUpToDate(), 'the copy is assumed to be up to date at first')
  await time.runFor(upToDateMs + 1)
  t.notOk(freshness.isUpToDate(), 'the linearizable read has no response yet')
  own.respond('reject')
  await time.runFor(upToDateMs + 1)
  t.notOk(freshness.isUpToDate())
  t.equal(own.requests, 2, 'the read is retried automatically')
  own.respond('resolve')
  await time.runFor(1)
  t.ok(freshness.isUpToDate())
  t.equal(refreshed(), 1, 'the caches that are derived from the copy were refreshed')
  t.equal(caughtUp(), 1, 'the connections that were accepted meanwhile are checked')
})

t.test(
  'without a leader the copy is not up to date, and a new member needs its own check',
  async (t) => {
    const { time, replica, freshness, caughtUp } = newCheck()
    replica.own.staleForMs = upToDateMs
    t.notOk(freshness.isUpToDate())
    replica.own.staleForMs = 0
    t.notOk(freshness.isUpToDate(), 'a leader is back, but no read has completed yet')
    replica.own.respond('resolve')
    await time.runFor(1)
    t.ok(freshness.isUpToDate())
    t.equal(caughtUp(), 1, 'the connections that were accepted without a leader are checked')
    await time.runFor(upToDateMs)
    freshness.isUpToDate()
    const previous = replica.own
    replica.own = new TestMember()
    previous.respond('reject')
    await time.runFor(2 * upToDateMs)
    t.notOk(freshness.isUpToDate(), 'the new member has not answered yet')
    t.equal(replica.own.requests, 1)
    t.equal(caughtUp(), 1)
    replica.own.respond('resolve')
    await time.runFor(1)
    t.ok(freshness.isUpToDate())
    t.equal(caughtUp(), 2)
  },
)
