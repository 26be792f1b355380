import t from 'tap'
import { type FencerRequest, FencerState, guardedMax } from '../../../src/core/liveness/fencer.ts'

const timeoutMs = 2000
const db = { id: 'db', unit: 'db.service', timeoutMs, graceMs: 0 }
const slowContainer = { id: 'slow', unit: 'slow.service', timeoutMs, graceMs: 500 }
const request = (
  deadlineMs: number | undefined,
  guard: FencerRequest['guard'] = [],
): FencerRequest => ({
  acknowledgedMs: deadlineMs && deadlineMs - timeoutMs,
  guard,
  drop: [],
})
const none = { terminate: [], kill: [] }

t.test(
  'a container is killed at its deadline, not before, and killed again until the agent removes it from the fencer',
  (t) => {
    const fencer = new FencerState()
    fencer.handle(request(1000, [db, slowContainer]), 0)
    t.equal(fencer.nextActionMs(0), 1000)
    t.same(fencer.takeActions(999), none)
    const { terminate, kill } = fencer.takeActions(1000)
    t.same([terminate.map(({ id }) => id), kill], [['slow'], ['db']])
    t.same(
      fencer.takeActions(1200),
      { terminate: [], kill: ['db'] },
      'killed again, because the engine may have only just started the container',
    )
    t.same(fencer.takeActions(1500), { terminate: [], kill: ['db', 'slow'] })
    t.end()
  },
)

t.test('extending the deadline saves a container, unless the extension is too late', (t) => {
  const fencer = new FencerState()
  fencer.handle(request(1000, [db]), 0)
  fencer.handle(request(2000), 900)
  t.same(fencer.takeActions(1999), none)
  fencer.handle(request(9000, [db]), 2000)
  t.same(fencer.takeActions(2001).kill, ['db'], 'db was fenced when the deadline passed')
  t.same(fencer.handle(request(9000, [slowContainer]), 2001).fenced, [
    { id: 'db', unit: 'db.service', lateMs: 0 },
  ])
  t.same(
    fencer.takeActions(2002).kill,
    ['db'],
    'the container `slow`, which was added with a later deadline, is not killed',
  )
  fencer.handle({ ...request(undefined), drop: ['db'] }, 2003)
  t.same(fencer.takeActions(2004), none)
  t.end()
})

t.test('an older deadline does not shorten a newer one', (t) => {
  const fencer = new FencerState()
  fencer.handle(request(2000, [db]), 0)
  fencer.handle(request(1000), 10)
  t.same(fencer.takeActions(1500), none)
  t.end()
})

t.test('a fencer that has no deadline kills each container that it is asked to guard', (t) => {
  const fencer = new FencerState()
  t.match(fencer.handle(request(undefined, [db]), 5).fenced, [{ id: 'db', lateMs: 0 }])
  t.same(fencer.takeActions(5).kill, ['db'])
  t.end()
})

t.test('after the machine was suspended, the fencer reports how late the kill was', (t) => {
  const fencer = new FencerState()
  fencer.handle(request(1000, [db]), 0)
  t.match(fencer.handle(request(9000), 8000).fenced, [{ id: 'db', lateMs: 7000 }])
  const suspended = new FencerState()
  suspended.handle(request(1000, [db]), 0)
  suspended.addSuspendedTime(60_000)
  t.same(
    suspended.takeActions(1).kill,
    ['db'],
    'the suspended time counts, although the clock of the fencer stood still',
  )
  t.end()
})

t.test(
  'a fenced container is reported once, even if the agent removes it from the fencer first',
  (t) => {
    const fencer = new FencerState()
    fencer.handle(request(1000, [db]), 0)
    fencer.takeActions(8000)
    const drop = { ...request(9000), drop: ['db'] }
    t.match(fencer.handle(drop, 8001).fenced, [{ id: 'db', lateMs: 7000 }])
    t.same(fencer.handle(drop, 8002).fenced, [])
    t.end()
  },
)

t.test('the fencer guards a bounded number of containers and reports how many', (t) => {
  const fencer = new FencerState()
  const many = Array.from({ length: guardedMax + 1 }, (_, at) => ({ ...db, id: `c${at}` }))
  t.equal(fencer.handle(request(1000, many), 0).guarded, guardedMax)
  t.end()
})

t.test('each container has its own deadline', async (t) => {
  const fencer = new FencerState()
  fencer.handle(request(1000, [db, { ...db, id: 'patient', timeoutMs: timeoutMs + 8000 }]), 0)
  t.same(fencer.takeActions(8990).kill, ['db'])
  t.equal(fencer.nextActionMs(8990), 9000)
  t.same(fencer.takeActions(9000).kill, ['db', 'patient'])
})

t.test('a suspension counts towards a grace period that has begun', async (t) => {
  const fencer = new FencerState()
  fencer.handle(request(1000, [slowContainer]), 0)
  t.same(fencer.takeActions(1000).kill, [])
  fencer.addSuspendedTime(60_000)
  t.same(fencer.takeActions(1001).kill, ['slow'])
  const lateMs = 60_001 - slowContainer.graceMs
  t.match(fencer.handle(request(undefined), 9000).fenced, [{ id: 'slow', lateMs }])
})
