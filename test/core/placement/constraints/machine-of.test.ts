import t from 'tap'
import { unitName } from '../../../../src/base/ids.ts'
import type { SchedulerUnit } from '../../../../src/core/placement/types.ts'
import { id, machine, applyPlan, threeMachines, unit, placementReasons } from '../fixture.ts'

t.test('a unit and its dependent are placed together, and move together', (t) => {
  // `S` sorts before `a`, so the scheduler visits each dependent before the unit that it follows.
  const units = [1, 2, 3].flatMap((n) => [
    unit(`app@${n}.service`),
    unit(`Side@${n}.service`, { machineOf: [`app@${n}.service`] }),
  ])
  const first = applyPlan({ machines: threeMachines, units, placements: [] })
  for (const n of [1, 2, 3])
    t.same(first.where[`app@${n}.service`], first.where[`Side@${n}.service`])
  const machines = [machine(1), machine(2), machine(3, {}, 'lost')]
  const second = applyPlan({ ...first.after, machines })
  for (const n of [1, 2, 3]) {
    t.same(second.where[`app@${n}.service`], second.where[`Side@${n}.service`])
    t.notSame(second.where[`app@${n}.service`], [3])
  }
  t.same(second.where['app@1.service'], first.where['app@1.service'], 'no other pair moves')
  t.end()
})

t.test('stopping the last unit of a MachineOf chain takes the whole chain off its machine', (t) => {
  const chain = Array.from({ length: 90 }, (_, at) => at)
  const nameOf = (at: number): string => `link-${String(at).padStart(2, '0')}.service`
  const units = chain.map((at) =>
    at === 89 ? unit(nameOf(at), {}, false) : unit(nameOf(at), { machineOf: [nameOf(at + 1)] }),
  )
  const placements = chain.map((at) => ({ unit: unitName(nameOf(at)), machine: id(1) }))
  t.same(applyPlan({ machines: threeMachines, units, placements }).where, {})
  t.end()
})

t.test('`jangada why` shows a MachineOf cycle, starting at the given unit', (t) => {
  const units = [
    unit('a.service', { machineOf: ['b.service'] }),
    unit('b.service', { machineOf: ['c.service'] }),
    unit('c.service', { machineOf: ['a.service'] }),
    unit('aside.service', { machineOf: ['a.service'] }),
  ]
  const snapshot = { machines: threeMachines, units, placements: [] }
  const firstObstacleOf = (at: number): string | undefined =>
    placementReasons(snapshot, units[at] as SchedulerUnit)[0]?.text
  t.match(
    firstObstacleOf(0),
    /forms a cycle, .*: a\.service follows b\.service follows c\.service follows a\.service$/,
  )
  t.match(
    firstObstacleOf(1),
    /: b\.service follows c\.service follows a\.service follows b\.service$/,
  )
  t.match(
    firstObstacleOf(3),
    /MachineOf: a\.service is not placed/,
    'it follows a unit in the cycle, but is not in the cycle',
  )
  t.end()
})
