import t from 'tap'
import { applyPlan, id, machine, unit, placementReasons } from '../fixture.ts'

t.test('a machine that is being switched off keeps its units, and gets no others', async (t) => {
  const machines = [{ ...machine(1), power: 'switchingOff' } as const]
  const units = [unit('old.service'), unit('new.service'), unit('all.service', { global: true })]
  const placements = [{ unit: units[0]!.name, machine: id(1) }]
  t.same(applyPlan({ machines, units, placements }).where, { 'old.service': [1] })
})

t.test(
  'a machine that is off is reported as a temporary obstacle only if it otherwise suits the unit',
  async (t) => {
    const off = (n: number, metadata = {}) =>
      ({ ...machine(n, metadata, 'lost'), power: 'off' }) as const
    const gpu = unit('gpu.service', { metadata: { gpu: ['yes'] } })
    const machines = [off(1, { gpu: 'yes' }), off(2)]
    t.match(placementReasons({ machines, units: [gpu], placements: [] }, gpu), [
      { text: /^the machine is off/, isTemporary: true },
      { text: /gpu/, isTemporary: undefined },
    ])
  },
)
