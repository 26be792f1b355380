import t from 'tap'
import { machineId, unitName } from '../../../../src/base/ids.ts'
import { plan } from '../../../../src/core/placement/plan.ts'
import { id, machine, applyPlan, threeMachines, unit, placementReasons } from '../fixture.ts'

t.test(
  'a short MachineID, as in fleet, allows exactly the machines whose ids begin with it',
  (t) => {
    const named = { ...machine(4), id: machineId('6d60378e'.padEnd(32, '0')) }
    const only = unit('only.service', { machineId: '6d60378e' })
    t.match(
      placementReasons({ machines: threeMachines, units: [only], placements: [] }, only)[0]?.text,
      'MachineID requires 6d60378e, which is not a machine of this cluster',
    )
    const { after } = applyPlan({
      machines: [...threeMachines, named],
      units: [only],
      placements: [],
    })
    t.match(after.placements, [{ unit: 'only.service', machine: named.id }])
    t.equal(placementReasons(after, only).at(-1)?.text, 'it is placed here')
    const lost = applyPlan({ ...after, machines: [...threeMachines, { ...named, status: 'lost' }] })
    t.match(lost.after.placements, [{ machine: named.id }], 'it waits for its machine')
    const any = unit('any.service', { machineId: '00000000' })
    const conflicting = unit('none.service', { conflicts: ['any.service'] })
    const placed = { unit: conflicting.name, machine: id(1) }
    const units = [any, conflicting]
    t.same(
      applyPlan({ machines: [named, machine(1), machine(2)], units, placements: [placed] }).where,
      { 'any.service': [2], 'none.service': [1] },
      'machines 1 and 2 both match 00000000, and the conflicting unit is on machine 1',
    )
    t.end()
  },
)

t.test('a unit with a MachineID waits while that machine is lost', (t) => {
  const units = [unit('only.service', { machineId: id(2) })]
  const first = applyPlan({ machines: threeMachines, units, placements: [] })
  t.same(first.where, { 'only.service': [2] })
  const machines = [machine(1), machine(2, {}, 'lost'), machine(3)]
  const lost = plan({ ...first.after, machines })
  t.same(lost.decisions, [], 'its placement is kept')
  t.same(
    lost.unplaced.get(unitName('only.service')),
    { otherMachine: 2 },
    'two machines are ready, but MachineID names another machine',
  )
  t.end()
})
