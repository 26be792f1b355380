import t from 'tap'
import { checkPlan } from '../../../../src/core/placement/verify.ts'
import { plan } from '../../../../src/core/placement/plan.ts'
import { gib, id, machine, applyPlan, unit, placementReasons } from '../fixture.ts'

t.test('a new instance avoids the machines that its job excludes', async (t) => {
  const units = [1, 2, 3, 4].map((row) => ({ ...unit(`a@${row}.service`), excludedByJob: [id(1)] }))
  units[3] = { ...units[3]!, rules: { ...units[3]!.rules, machineId: id(1) } }
  const placements = [{ unit: units[0]!.name, machine: id(1) }]
  const snapshot = { machines: [machine(1), machine(2)], units, placements }
  t.same(
    applyPlan(snapshot).where,
    { 'a@1.service': [1], 'a@2.service': [2], 'a@3.service': [2], 'a@4.service': [1] },
    'a placed instance stays, and MachineID= wins',
  )
  t.match(placementReasons(snapshot, units[1]!)[1], {
    text: /the job excludes this machine/,
    isTemporary: true,
  })
})

t.test('the verifier refuses a placement on an excluded machine', async (t) => {
  const instance = unit('a@1.service')
  const snapshot = { machines: [machine(1)], units: [instance], placements: [] }
  const excluded = { ...snapshot, units: [{ ...instance, excludedByJob: [id(1)] }] }
  t.match(JSON.stringify(checkPlan(excluded, plan(snapshot).decisions)), 'its job excludes')
})

t.test('instances that differ only in their exclusions wait for different reasons', async (t) => {
  const large = (name: string) => unit(name, {}, true, { memoryBytes: 5 * gib })
  const units = [{ ...large('a@1.service'), excludedByJob: [id(1)] }, large('a@2.service')]
  const { unplaced } = plan({ machines: [machine(1)], units, placements: [] })
  t.same(
    units.map(({ name }) => unplaced.get(name)?.excludedByJob),
    [1, undefined],
  )
})

t.test('a further attempt may preempt, like the first', async (t) => {
  const needs = { memoryBytes: 3 * gib }
  const low = unit('low.service', { priority: 0 }, true, needs)
  const crashes = { hold: 'none', failedOn: new Map([[id(2), 1]]) } as const
  const retry = { ...unit('a@1.service', {}, true, needs), isJobInstance: true, crashes } as const
  const placements = [{ unit: low.name, machine: id(1) }]
  const { decisions } = plan({ machines: [machine(1)], units: [low, retry], placements })
  t.match(decisions[0], { kind: 'unplace', unit: low.name })
})
