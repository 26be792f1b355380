import t from 'tap'
import { findBlockedUpdates } from '../../../src/core/rollout/blocked-updates.ts'

t.test('a unit without a machine blocks its service and all that depend on it', async (t) => {
  const conditions = new Map([
    ['proxy.service', [{ unit: 'web@.service', kind: 'healthy' } as const]],
    ['web@1.service', [{ unit: 'api@.service', kind: 'started' } as const]],
    ['api@1.service', [{ unit: 'db@1.service', kind: 'started' } as const]],
  ])
  const isBlocked = findBlockedUpdates(conditions, ['api@2.service'])
  t.same([...conditions.keys(), 'db@1.service'].map(isBlocked), [true, true, true, false])
})
