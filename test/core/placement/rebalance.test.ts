/** `jangada unit rebalance` moves units that would fit better on another machine. */
import t from 'tap'
import { plan } from '../../../src/core/placement/plan.ts'
import { gib, id, machine, applyPlan, threeMachines, unit, rebalance } from './fixture.ts'

t.test(
  'when a rebalance moves a unit, the old copy stays until the new one runs, and no unit is preempted',
  async (t) => {
    const units = [unit('a.service'), unit('b.service'), unit('c.service')]
    const placements = units.map(({ name }) => ({ unit: name, machine: id(1) }))
    const snapshot = { machines: threeMachines, units, placements }
    t.same(plan(snapshot).decisions, [], 'no unit moves by itself')
    const moves = rebalance(snapshot, 10)
    t.match(moves, [
      {
        unit: 'a.service',
        from: id(1),
        to: id(2),
        why: 'new machine: 0 units; current machine: 2 units',
      },
      { unit: 'b.service', from: id(1), to: id(3) },
    ])
    t.equal(rebalance(snapshot, 1).length, 1)
    const [first, ...others] = placements
    const moving = { ...snapshot, placements: [{ ...first!, isMoving: true }, ...others] }
    const started = applyPlan(moving)
    t.same(started.where['a.service'], [1, 2], 'both copies stay until the new one runs')
    const withNewCopy = (isRunning: boolean) => ({
      ...started.after,
      placements: started.after.placements.map((each) =>
        each.unit === 'a.service' && each.machine === id(2) ? { ...each, isRunning } : each,
      ),
    })
    t.same(plan(withNewCopy(false)).decisions, [])
    t.match(plan(withNewCopy(true)).decisions, [
      { kind: 'unplace', unit: 'a.service', machine: id(1), reason: { kind: 'moved' } },
    ])
    const oneMachine = { ...moving, machines: [machine(1)] }
    t.same(plan(oneMachine).decisions, [], 'without another machine the unit stays')
  },
)

t.test(
  'a rebalance considers preferences and spread, and skips units that must not move',
  async (t) => {
    const machines = [machine(1), machine(2, { disk: 'ssd' }), machine(3, { zone: 'b' })]
    const units = [
      unit('fast.service', { prefer: [{ key: 'disk', value: 'ssd', weight: 50 }] }),
      unit('pinned.service', { machineId: id(1) }),
      unit('all.service', { global: true }),
      unit('base.service'),
      unit('follows.service', { machineOf: ['base.service'] }),
      unit('fenced.service', { fencing: 'stop' }),
      unit('off.service', {}, false),
    ]
    const placements = units.map(({ name }) => ({ unit: name, machine: id(1) }))
    t.match(
      rebalance({ machines, units, placements }, 10).map(({ unit: name, to }) => [name, to]),
      [['fast.service', id(2)]],
    )
    const zones = [machine(1, { zone: 'a' }), machine(2, { zone: 'a' }), machine(3, { zone: 'b' })]
    const instances = [1, 2].map((n) => unit(`web@${n}.service`, { spread: ['zone'] }))
    const spreadPlacements = instances.map(({ name }, at) => ({ unit: name, machine: id(at + 1) }))
    t.match(
      rebalance({ machines: zones, units: instances, placements: spreadPlacements }, 10).map(
        ({ to }) => to,
      ),
      [id(3)],
      'one of the two moves to the other zone',
    )
  },
)

t.test('repeated rebalances do not move packed and spread units back and forth', (t) => {
  const packed = (name: string) => unit(name, { strategy: 'pack' }, true, { memoryBytes: gib })
  const units = [
    packed('a.service'),
    packed('b.service'),
    unit('c.service', {}, true, { memoryBytes: gib }),
  ]
  const at = (...places: readonly number[]) =>
    places.map((n, which) => ({ unit: units[which]!.name, machine: id(n) }))
  const movesOf = (...places: readonly number[]) =>
    rebalance({ machines: threeMachines, units, placements: at(...places) }, 10).map(
      ({ unit: name, to }) => `${name} ${Number.parseInt(to, 16)}`,
    )
  const packedAndSpread = [units[0]!, units[2]!]
  const separatePlacements = packedAndSpread.map(({ name }, which) => ({
    unit: name,
    machine: id(which + 1),
  }))
  const snapshot = {
    machines: threeMachines,
    units: packedAndSpread,
    placements: separatePlacements,
  }
  t.same(
    rebalance(snapshot, 10),
    [],
    'c.service is alone on its machine, and no packed unit moves there',
  )
  t.same(movesOf(1, 1, 1), ['c.service 2'])
  t.same(movesOf(1, 2, 3), ['a.service 2'], 'packed units end up on one machine')
  t.end()
})
