import t from 'tap'
import { machine, applyPlan, unit, placementReasons } from '../fixture.ts'

t.test('for each key in MachineMetadata=, a machine must have one of the given values', (t) => {
  const machines = [
    machine(1, { disk: 'hdd', zone: 'a' }),
    machine(2, { disk: 'ssd', zone: 'b' }),
    machine(3, { disk: 'nvme', zone: 'a' }),
  ]
  const fast = unit('fast.service', { metadata: { disk: ['ssd', 'nvme'], zone: ['a'] } })
  t.same(applyPlan({ machines, units: [fast], placements: [] }).where, { 'fast.service': [3] })
  const none = unit('none.service', { metadata: { gpu: ['yes'] } })
  t.match(
    placementReasons({ machines, units: [none], placements: [] }, none)[0]?.text,
    /gpu=yes; gpu is not/,
  )
  const changed = [machine(1, { disk: 'ssd', zone: 'a' }), machine(2), machine(3, { disk: 'hdd' })]
  const placed = applyPlan({ machines, units: [fast], placements: [] }).after
  t.same(
    applyPlan({ ...placed, machines: changed }).where,
    { 'fast.service': [1] },
    'it moves when the labels change',
  )
  t.end()
})
