import t from 'tap'
import { nextShutdownStep, shutdownMsMax } from '../../../src/core/power/next-step.ts'
import type { PowerFacts } from '../../../src/core/power/stays-on.ts'
import type { PowerRecord } from '../../../src/core/records/schemas/power.ts'

const empty = { machine: { id: 'a', name: 'n1', metadata: {}, durable: true } } as PowerFacts
const stepOf = (power: Omit<PowerRecord, 'sinceMs'>, facts: Partial<PowerFacts>, waitedMs = 0) =>
  nextShutdownStep({ ...power, sinceMs: 1 }, { ...empty, upgrades: [], ...facts }, waitedMs).kind

t.test(
  'a unit on the machine cancels an idle power-off, but only delays a manual one',
  async (t) => {
    const busy = { unit: 'web.service' }
    t.equal(stepOf({ state: 'draining', cause: 'idle' }, {}), 'record-shutdown')
    t.equal(stepOf({ state: 'draining', cause: 'idle' }, busy), 'cancel')
    t.equal(stepOf({ state: 'draining', cause: 'operator' }, busy), 'wait')
  },
)

t.test('a shutdown is cancelled if the machine becomes a Raft member, or on timeout', async (t) => {
  const off = { state: 'off', cause: 'operator' } as const
  t.equal(stepOf({ ...off, state: 'draining' }, { isMember: true }), 'cancel')
  t.equal(stepOf(off, { isMember: true }), 'cancel')
  t.equal(stepOf(off, {}, shutdownMsMax - 1), 'request-shutdown')
  t.equal(stepOf(off, {}, shutdownMsMax), 'cancel')
})
