/**
 * Units of higher priority take the capacity of others, but never in an endless cycle. A unit with `MachineOf=x` is a
 * *dependent* of x, and *follows* x: it runs on the same machine.
 */
import t from 'tap'
import { unitName } from '../../../src/base/ids.ts'
import { plan } from '../../../src/core/placement/plan.ts'
import { Scheduler } from '../../../src/core/placement/scheduler.ts'
import { gib, id, machine, applyPlan, threeMachines, unit } from './fixture.ts'

const threeGib = { memoryBytes: 3 * gib }

const recentFailure = { hold: 'none', failedOn: new Map([[id(2), 1]]) } as const

/** The fence state of a `Fencing=stop` unit that is still running on its machine. */
const fence = { isLeaving: false, hasStopped: false }

const draining = machine(1, {}, 'ready', 'replacing')

t.test('a unit of higher priority is placed first and preempts units of lower priority', (t) => {
  const unitOf = (name: string, priority: number, memory: number) =>
    unit(`${name}.service`, { priority }, true, { memoryBytes: memory * gib })
  const lowPriorityUnit = unitOf('a-low', 20, 2)
  const mid = unitOf('b-mid', 50, 2)
  const near = unitOf('c-near', 85, 2)
  const high = unitOf('z-high', 90, 3)
  const fresh = applyPlan({
    machines: [machine(1)],
    units: [lowPriorityUnit, mid, high],
    placements: [],
  })
  t.same(fresh.where, { 'z-high.service': [1] }, 'priority wins over name order')

  const twoMachines = [machine(1), machine(2)]
  const before = applyPlan({
    machines: twoMachines,
    units: [lowPriorityUnit, mid, near],
    placements: [],
  })
  const onTwo = Object.entries(before.where).filter(([, [number]]) => number === 2)
  t.same(onTwo, [['b-mid.service', [2]]])
  const planned = plan({ ...before.after, units: [lowPriorityUnit, mid, near, high] })
  t.match(planned.decisions, [
    { kind: 'unplace', unit: 'b-mid.service', reason: { kind: 'preempted', by: 'z-high.service' } },
    { kind: 'place', unit: 'z-high.service', machine: id(2) },
    { kind: 'unplace', unit: 'a-low.service', reason: { kind: 'preempted', by: 'b-mid.service' } },
    { kind: 'place', unit: 'b-mid.service', machine: id(1) },
  ])
  t.same(
    [...planned.unplaced.keys()],
    ['a-low.service'],
    'only the unit of lowest priority waits in the end',
  )
  t.end()
})

t.test(
  'preemption breaks no rule, and spares global units and the new unit’s MachineOf targets',
  (t) => {
    const needs = { memoryBytes: 3 * gib }
    const everywhere = unit('all.service', { global: true, priority: 0 }, true, needs)
    const high = unit('high.service', { priority: 100 }, true, needs)
    const withOneMachine = applyPlan({
      machines: [machine(1)],
      units: [everywhere],
      placements: [],
    })
    t.same(plan({ ...withOneMachine.after, units: [everywhere, high] }).decisions, [])
    const peer = unit('peer.service', { priority: 0 }, true, needs)
    const dependent = unit(
      'high.service',
      { priority: 100, machineOf: ['peer.service'] },
      true,
      needs,
    )
    const withPeer = applyPlan({ machines: [machine(1)], units: [peer], placements: [] })
    t.same(plan({ ...withPeer.after, units: [peer, dependent] }).decisions, [])
    const near = unit('near.service', { priority: 91 }, true, needs)
    const third = applyPlan({ machines: [machine(1)], units: [near], placements: [] })
    t.same(
      plan({ ...third.after, units: [near, high] }).decisions,
      [],
      'a priority that is only 9 higher does not preempt',
    )
    t.end()
  },
)

t.test('a unit with MachineOf=x does not preempt the unit that x follows', async (t) => {
  const units = [
    unit('base.service', { priority: 10 }, true, { memoryBytes: 3 * gib }),
    unit('middle.service', { machineOf: ['base.service'] }),
    unit('top.service', { machineOf: ['middle.service'] }, true, { memoryBytes: 2 * gib }),
  ]
  const placements = [{ unit: unitName('base.service'), machine: id(1) }]
  const { where } = applyPlan({ machines: [machine(1)], units, placements })
  t.same(where, { 'base.service': [1], 'middle.service': [1] }, 'top.service waits')
})

t.test('preemption keeps the required number of units available', async (t) => {
  const low = (n: number) =>
    unit(`web@${n}.service`, { priority: 10, minAvailable: 2 }, true, { memoryBytes: 2.5 * gib })
  const units = [low(1), low(2), low(3)]
  const placements = units.map(({ name }, at) => ({ unit: name, machine: id(at + 1) }))
  const largeUnit = (name: string) => unit(name, { priority: 90 }, true, { memoryBytes: 3 * gib })
  const withOneMachine = applyPlan({
    machines: threeMachines,
    units: [...units, largeUnit('one.service')],
    placements,
  })
  t.same(withOneMachine.where['one.service'], [1])
  t.equal(Object.keys(withOneMachine.where).length, 3, 'one of three is preempted')
  const withTwoLarge = [...units, largeUnit('one.service'), largeUnit('two.service')]
  const next = applyPlan({ ...withOneMachine.after, units: withTwoLarge })
  t.equal(next.where['two.service'], undefined, 'no other instance is preempted')
})

t.test('a unit is not preempted if it has replaced a unit of higher priority', (t) => {
  const units = [
    unit('high.service', { priority: 90 }, true, threeGib),
    unit('mid.service', { priority: 50 }, true, threeGib),
    unit('low.service', { priority: 10, replaces: ['high.service'] }, true, threeGib),
  ]
  const first = applyPlan({ machines: [machine(1)], units, placements: [] })
  t.same(
    first.where,
    { 'low.service': [1] },
    'otherwise the three would preempt each other forever',
  )
  t.same(plan(first.after).decisions, [])
  t.end()
})

t.test('a unit is not preempted while a unit of higher priority follows it', (t) => {
  const twoGib = { memoryBytes: 2 * gib }
  const peer = unit('peer.service', { priority: 10 }, true, twoGib)
  const dependent = unit(
    'dependent.service',
    { priority: 90, machineOf: [peer.name] },
    true,
    twoGib,
  )
  const mid = unit('mid.service', { priority: 50 }, true, twoGib)
  const placements = [peer, dependent].map(({ name }) => ({ unit: name, machine: id(1) }))
  const snapshot = { machines: [machine(1)], units: [peer, dependent, mid], placements }
  t.same(plan(snapshot).decisions, [])
  t.end()
})

t.test('a unit that failed recently preempts no unit', (t) => {
  const low = unit('low.service', { priority: 10 }, true, threeGib)
  const high = unit('high.service', { priority: 90 }, true, threeGib)
  const snapshotWith = (crashes: typeof recentFailure | undefined) => ({
    machines: [machine(1)],
    units: [low, crashes === undefined ? high : { ...high, crashes }],
    placements: [{ unit: low.name, machine: id(1) }],
  })
  t.same(applyPlan(snapshotWith(undefined)).where, { 'high.service': [1] })
  t.same(applyPlan(snapshotWith(recentFailure)).where, { 'low.service': [1] })
  t.end()
})

t.test('a fenced unit preempts no unit before it has stopped on its old machine', (t) => {
  const low = unit('low.service', { priority: 10 }, true, threeGib)
  const high = unit('high.service', { priority: 90, fencing: 'stop' }, true, threeGib)
  const placements = [
    { unit: low.name, machine: id(2) },
    { unit: high.name, machine: id(1), fence },
  ]
  const { decisions } = plan({ machines: [draining, machine(2)], units: [low, high], placements })
  t.same(
    decisions.map((each) => [each.kind, each.unit]),
    [['stopFirst', 'high.service']],
  )
  t.end()
})

t.test('preemption is decided again when the dependents of a unit change', (t) => {
  const low = unit('low.service', { priority: 20 }, true, threeGib)
  const high = unit('high.service', { priority: 60 }, true, threeGib)
  const dependent = (priority: number, wanted = true) =>
    unit('dependent.service', { priority, machineOf: [low.name] }, wanted, threeGib)
  const input = { runStates: new Map(), movesMax: undefined }
  for (const [what, change] of [
    ['is stopped', { units: [dependent(60, false)] }],
    ['gets a lower priority', { units: [dependent(20)] }],
    ['is destroyed', { unitsGone: [dependent(60).name] }],
  ] as const) {
    const scheduler = new Scheduler()
    const placements = [{ unit: low.name, machine: id(1) }]
    scheduler.update({ machines: [machine(1)], units: [high, low, dependent(60)], placements })
    t.same(scheduler.plan(input).decisions, [])
    scheduler.update(change)
    const [first] = scheduler.plan(input).decisions
    t.match(first, { kind: 'unplace', unit: 'low.service' }, `the dependent ${what}`)
  }
  t.end()
})
