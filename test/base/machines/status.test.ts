import t from 'tap'
import { statusOf } from '../../../src/base/machines/status.ts'
import type { MachineRecord } from '../../../src/core/records/schemas/machine.ts'
import { machineHealthOf } from '../../../src/node/api/dashboard/health.ts'
import { leaderSamples } from '../../../src/node/metrics/samples.ts'

t.test(
  'the dashboard and the metrics report a switched-off machine as off, not as lost',
  async (t) => {
    const lost = { status: 'lost' } as MachineRecord
    const off = { ...lost, power: { state: 'off', cause: 'idle', sinceMs: 1 } } as const
    t.same([lost, off, { ...off, status: 'ready' } as const].map(statusOf), [
      'lost',
      'off',
      'ready',
    ])
    t.same(
      [lost, off].map((each) => machineHealthOf(each, new Set())),
      ['bad', 'off'],
    )
    t.match(leaderSamples([lost, off, off], undefined), [
      { labels: { status: 'ready' }, value: 0 },
      { labels: { status: 'off' }, value: 2 },
      { labels: { status: 'lost' }, value: 1 },
    ])
  },
)
