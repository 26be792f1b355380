import t from 'tap'
import { machineId } from '../../../../src/base/ids.ts'
import { checkPlacements } from '../../../../src/core/placement/verify.ts'
import { applyPlan, id, machine, unit, placementReasons } from '../fixture.ts'

const machines = [machine(1, { zone: 'a' }), machine(2, { zone: 'b' }), machine(3)]
const notZoneA = { excludedMetadata: [{ key: 'zone', value: 'a' }] }

t.test(
  'a unit that excludes zone=a runs on machines in another zone or without a zone',
  async (t) => {
    const units = [unit('agent.service', { ...notZoneA, global: true })]
    const { where, after } = applyPlan({ machines, units, placements: [] })
    t.same(where, { 'agent.service': [2, 3] })
    t.same(
      applyPlan({ ...after, machines: machines.with(2, machine(3, { zone: 'a' })) }).where,
      { 'agent.service': [2] },
      'it leaves a machine that gets the label',
    )
  },
)

t.test('a unit can exclude a machine by the full or the short machine id', async (t) => {
  const other = { ...machine(4), id: machineId('f'.repeat(32)) }
  const excludedMachineIds = [id(1), 'ffffffff']
  const units = [unit('agent.service', { excludedMachineIds, global: true })]
  t.same(applyPlan({ machines: [...machines, other], units, placements: [] }).where, {
    'agent.service': [2, 3],
  })
})

t.test('a group avoids the machines that any of its units excludes', async (t) => {
  const units = [
    unit('a.service', { group: 'shop' }),
    unit('b.service', { group: 'shop', ...notZoneA }),
    unit('c.service', { group: 'shop', excludedMachineIds: [id(2)] }),
  ]
  t.same(applyPlan({ machines, units, placements: [] }).where, {
    'a.service': [3],
    'b.service': [3],
    'c.service': [3],
  })
})

t.test('`jangada why` and the plan verifier report the exclusion', async (t) => {
  const web = unit('web.service', { ...notZoneA, excludedMachineIds: [id(2)] })
  const snapshot = { machines: machines.slice(0, 2), units: [web], placements: [] }
  t.same(
    placementReasons(snapshot, web).map(({ text }) => text),
    ['ExcludeMetadata excludes machines with zone=a', 'ExcludeMachineID excludes this machine'],
  )
  const violationsOn = (n: number): string[] =>
    checkPlacements({ ...snapshot, placements: [{ unit: web.name, machine: id(n) }] }).map(
      ({ detail }) => detail,
    )
  t.same([1, 2].map(violationsOn), [['it excludes zone=a'], ['it excludes this machine']])
})
