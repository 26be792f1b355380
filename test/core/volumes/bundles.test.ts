import t from 'tap'
import { runWithoutYielding } from '../../../src/base/concurrency/parts.ts'
import { hostPathsVolumeOf } from '../../../src/base/units/resources.ts'
import { unitName } from '../../../src/base/ids.ts'
import { bundlesYielding, stoppingUnitsOf } from '../../../src/core/volumes/bundles.ts'
import { policy, user } from './fixture.ts'

const bundles = (...args: Parameters<typeof bundlesYielding>) =>
  runWithoutYielding(bundlesYielding(...args))
const db = unitName('db.service')

t.test(
  'volumes stay together if they share a unit, a group or a set, or their units follow each other',
  async (t) => {
    const users = [
      user(db, ['data', 'log'], { rules: { group: 'shop' } }),
      user('web.service', ['files'], { rules: { group: 'shop' } }),
      user('cache.service', [], { rules: { group: 'shop' } }),
      user('dump.service', ['dumps'], { rules: { machineOf: [db] } }),
      user('other.service', ['other']),
    ]
    const all = bundles(users, [{ volumes: ['log', 'unused'] }])
    t.same(all.get('data')?.volumes, ['data', 'dumps', 'files', 'log', 'unused'])
    t.same(all.get('data')?.users, users.slice(0, 4))
    t.equal(all.get('data')?.tie, undefined)
    t.same(all.get('other')?.volumes, ['other'])
  },
)

t.test('a job uses volumes, but does not join them', async (t) => {
  const job = user('job.service', ['data', 'other'], { isTransient: true })
  t.match(bundles([user(db, ['data']), job], []).get('data'), {
    volumes: { length: 1 },
    users: [{}, job],
  })
})

t.test('a lock stops neither a job, nor a schedule, nor a unit without volumes', async (t) => {
  const users = [
    user(db, ['data'], { rules: { group: 'shop' } }),
    user('web.service', [], { rules: { group: 'shop' } }),
    user('job.service', ['data'], { isTransient: true }),
    { ...user('dump@1.service', ['data']), isScheduled: true as const },
  ]
  t.same(stoppingUnitsOf(bundles(users, []).get('data')!), [db])
})

t.test('a bundle has the strictest policy of its units', async (t) => {
  const users = [
    user(db, ['data'], { policy }),
    user('b.service', ['data'], { policy: { copies: 3, intervalMs: 60_000 } }),
  ]
  t.same(bundles(users, []).get('data')?.policy, { copies: 3, intervalMs: 10_000 })
})

t.test(
  'a host path, or a unit to follow that has no volume, ties a bundle to its machine',
  async (t) => {
    const withPath = bundles([user(db, ['data', hostPathsVolumeOf(db)])], []).get('data')
    t.same(withPath?.volumes, ['data'])
    t.match(withPath?.tie, 'host path')
    const follower = user('dump.service', ['dumps'], { rules: { machineOf: [db] } })
    t.match(bundles([follower], []).get('dumps')?.tie, 'follows db.service')
  },
)
