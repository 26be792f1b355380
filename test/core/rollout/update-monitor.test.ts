import t from 'tap'
import type { UnitStateRecord } from '../../../src/core/records/schemas/unit.ts'
import { UpdateMonitor } from '../../../src/core/rollout/update-monitor.ts'

const unit = (name: string, more: Partial<UnitStateRecord> = {}) => ({
  name,
  hash: 'new',
  states: [
    {
      machine: 'a',
      hash: 'new',
      active: 'active',
      sub: 'running',
      restarts: 0,
      message: 'why',
      ...more,
    } as UnitStateRecord,
  ],
})

t.test(
  'an update is complete when every container has been ready for the monitoring time',
  async (t) => {
    const monitor = new UpdateMonitor(5000)
    t.match(monitor.observe([unit('a'), unit('b', { hash: 'old', active: 'failed' })], 0), {
      kind: 'running',
    })
    t.match(monitor.observe([unit('a'), unit('b')], 5000), { kind: 'running' })
    t.match(
      monitor.observe([unit('a', { active: 'failed' }), unit('b')], 10_000),
      { kind: 'complete' },
      'a failure after the monitoring time is ignored',
    )
  },
)

t.test(
  'an exit, a restart or a failed health check during the monitoring time fails the update',
  async (t) => {
    for (const change of [
      { active: 'failed' },
      { sub: 'auto-restart' },
      { health: 'unhealthy' },
      { restarts: 1 },
      { isUpdateBlocked: true },
    ] as const) {
      const monitor = new UpdateMonitor(5000)
      monitor.observe([unit('a')], 0)
      t.match(monitor.observe([unit('a', change)], 4000), { kind: 'failed', unit: 'a' })
    }
  },
)

t.test('a much later failure does not roll back a stalled update', async (t) => {
  const monitor = new UpdateMonitor(0)
  const unplaced = { ...unit('b'), states: [] }
  monitor.observe([unit('a'), unplaced], 0)
  const moved = unit('a', { machine: 'other', active: 'failed' })
  t.match(monitor.observe([moved, unplaced], 1000), { kind: 'running' })
  t.match(monitor.observe([moved, unplaced], 3_600_001), { kind: 'stalled' })
})
