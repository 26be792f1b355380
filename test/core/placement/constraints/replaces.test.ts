import t from 'tap'
import { plan } from '../../../../src/core/placement/plan.ts'
import { gib, id, machine, applyPlan, unit } from '../fixture.ts'

t.test(
  'a replaced unit moves elsewhere; two units that replace each other run side by side',
  (t) => {
    const old = unit('old.service')
    const first = applyPlan({ machines: [machine(1)], units: [old], placements: [] })
    const next = unit('new.service', { replaces: ['old.*'] })
    const machines = [machine(1), machine(2)]
    const pinned = unit('new.service', { replaces: ['old.*'], machineId: id(1) })
    t.same(applyPlan({ ...first.after, machines, units: [old, pinned] }).where, {
      'new.service': [1],
      'old.service': [2],
    })
    t.same(applyPlan({ ...first.after, units: [old, next] }).where, { 'new.service': [1] })
    const a = unit('a.service', { replaces: ['b.service'] })
    const b = unit('b.service', { replaces: ['a.service'] })
    const both = applyPlan({ machines: [machine(1)], units: [a, b], placements: [] })
    t.same(both.where, { 'a.service': [1], 'b.service': [1] })
    t.end()
  },
)

t.test('a global unit takes the machine of a unit that is replaced in the same plan', (t) => {
  const units = [
    unit('first.service', { global: true, conflicts: ['second.service'] }),
    unit('second.service', { global: true }),
    unit('third.service', { replaces: ['first.service'] }),
  ]
  const { where, after } = applyPlan({ machines: [machine(1)], units, placements: [] })
  t.same(where, { 'second.service': [1], 'third.service': [1] })
  const unplaced = new Map([['first.service', { conflict: 1 }]])
  t.match(plan(after), { decisions: [], unplaced, waitsForCapacity: false })
  t.end()
})

t.test('a unit can immediately use the memory and ports of the unit it replaces', (t) => {
  const needs = { memoryBytes: 3 * gib, ports: [{ port: '80/tcp', ip: '' }] }
  const old = unit('old.service', {}, true, needs)
  const next = unit('new.service', { replaces: ['old.*'] }, true, needs)
  const first = applyPlan({ machines: [machine(1)], units: [old], placements: [] })
  t.same(applyPlan({ ...first.after, units: [old, next] }).where, { 'new.service': [1] })
  t.end()
})

t.test('a job instance is replaced while it runs, but not after it has ended', async (t) => {
  const running = { ...unit('load@1.service'), isJobInstance: true } as const
  const ended = { ...running, endedOnMachine: id(1) }
  const next = unit('new.service', { replaces: ['load@*'], machineId: id(1) })
  const machines = [machine(1), machine(2)]
  const placements = [{ unit: running.name, machine: id(1) }]
  const { where, after } = applyPlan({ machines, units: [ended, next], placements })
  t.same(where, { 'load@1.service': [1], 'new.service': [1] })
  t.same(plan(after).decisions, [])
  t.same(
    applyPlan({ ...after, units: [running, next] }).where,
    { 'load@1.service': [2], 'new.service': [1] },
    'an instance that must run again leaves',
  )
})
