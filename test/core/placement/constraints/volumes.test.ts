/** A named volume exists on only one machine, so the units that use it are placed there. */
import t from 'tap'
import { unitName } from '../../../../src/base/ids.ts'
import { noNeeds } from '../../../../src/base/units/resources.ts'
import { plan } from '../../../../src/core/placement/plan.ts'
import { checkPlan } from '../../../../src/core/placement/verify.ts'
import { gib, id, machine, applyPlan, threeMachines, unit, placementReasons } from '../fixture.ts'

const unitWithVolumes = (name: string, ...volumes: string[]) => unit(name, {}, true, { volumes })

const volumeOn = (name: string, n: number) => ({ name, machine: id(n) })

t.test(
  'if a new unit file adds an existing volume, the unit moves to that volume instead of creating a second one',
  (t) => {
    const names = ['db.service', 'other.service', 'third.service']
    const units = names.map((name) => unitWithVolumes(name, 'data'))
    const placements = units.map(({ name }, at) => ({
      unit: name,
      machine: id(at + 1),
      ...(at > 0 && { previousNeeds: noNeeds }),
    }))
    const volumes = [{ name: 'data', machine: id(1) }]
    const { where } = applyPlan({ machines: threeMachines, units, placements, volumes })
    t.same(where, { 'db.service': [1], 'other.service': [1], 'third.service': [1] })

    const fresh = applyPlan({
      machines: threeMachines,
      units,
      placements: placements.map((each) => ({ ...each, previousNeeds: noNeeds })),
    })
    t.equal(
      new Set(Object.values(fresh.where).flat()).size,
      1,
      'three units that change at the same time share one machine too',
    )
    t.end()
  },
)

t.test('a changed unit with a new volume moves to a machine with enough capacity', (t) => {
  const db = unit('db.service', {}, true, { memoryBytes: 3 * gib, volumes: ['data'] })
  const neighbour = unit('neighbour.service', {}, true, { memoryBytes: 2 * gib })
  const placements = [
    { unit: neighbour.name, machine: id(1) },
    { unit: db.name, machine: id(1), previousNeeds: { ...noNeeds, memoryBytes: gib } },
  ]
  const { where } = applyPlan({ machines: threeMachines, units: [db, neighbour], placements })
  t.same(where, { 'db.service': [2], 'neighbour.service': [1] })
  t.end()
})

t.test('a newly added volume is not bound to a machine until its unit is known to stay', (t) => {
  // The new file of `agent` names the volume `logs`, but `agent` never creates it: `other` replaces `agent`
  // on machine 2, and `holder` keeps `agent` off machine 1. `web` uses the same volume, and may run only on
  // machine 2.
  const uses = { volumes: ['logs'] }
  const agent = unit('agent.service', { global: true, conflicts: ['web.*'] }, true, uses)
  const other = unit('other.service', { replaces: ['agent.service'], machineId: id(2) })
  const web = unit('web.service', { metadata: { disk: ['ssd'] } }, true, uses)
  const machines = [machine(1), machine(2, { disk: 'ssd' })]
  const placements = [
    { unit: agent.name, machine: id(2), previousNeeds: noNeeds },
    { unit: unit('holder.service').name, machine: id(1) },
  ]
  const holder = unit('holder.service', { conflicts: ['agent.service'] })
  const volumes = [{ name: 'logs', machine: id(1) }]
  const { where } = applyPlan({
    machines,
    units: [agent, other, web, holder],
    placements,
    volumes,
  })
  t.equal(where['web.service'], undefined, 'web waits: the volume is on machine 1')
  const first = applyPlan({ machines, units: [agent, other, web, holder], placements })
  t.same(first.where['web.service'], [2], 'no volume exists yet, so web creates one')
  t.end()
})

t.test('a unit is placed where its volume is, and waits for that machine', (t) => {
  const db = unitWithVolumes('db.service', 'data')
  const volumes = [volumeOn('data', 2)]
  t.same(applyPlan({ machines: threeMachines, units: [db], placements: [], volumes }).where, {
    'db.service': [2],
  })
  const machines = [machine(1), machine(2, {}, 'lost'), machine(3)]
  const snapshot = { machines, units: [db], placements: [], volumes }
  t.same(
    plan(snapshot).unplaced.get(db.name),
    { volume: 2 },
    'two machines are ready, but the volume is on another one',
  )
  t.match(placementReasons(snapshot, db)[0]?.text, 'its volume data is on 00000000')
  const placements = [{ unit: db.name, machine: id(2) }]
  t.same(plan({ ...snapshot, placements }).decisions, [], 'its placement stays')
  t.same(
    applyPlan({ ...snapshot, placements, volumes: [] }).where,
    { 'db.service': [1, 2] },
    'after `jangada volume forget` a new volume is created, and the old placement ends once the unit runs',
  )
  t.same(
    applyPlan({ machines: machines.slice(2), units: [db], placements: [], volumes }).where,
    {},
    'the unit also waits when the machine with its volume has left the cluster',
  )
  t.end()
})

t.test('two units that share a volume are placed together from the first plan on', (t) => {
  const units = [
    unitWithVolumes('a.service', 'data'),
    unitWithVolumes('b.service', 'data'),
    unit('c.service'),
  ]
  const { where } = applyPlan({ machines: threeMachines, units, placements: [] })
  t.same(where['a.service'], where['b.service'])
  const separatePlacements = [
    { kind: 'place', unit: unitName('a.service'), machine: id(1) },
    { kind: 'place', unit: unitName('b.service'), machine: id(2) },
  ] as const
  const snapshot = { machines: threeMachines, units, placements: [] }
  t.same(
    checkPlan(snapshot, separatePlacements).map(({ rule, unit: name }) => `${rule} ${name}`),
    ['volumes b.service'],
    'the verifier finds the violation',
  )
  t.same(
    checkPlan({ ...snapshot, volumes: [volumeOn('data', 3)] }, separatePlacements).length,
    2,
    'neither unit is on the machine that has the volume',
  )
  t.end()
})

t.test('a unit with a volume preempts only on the machine of that volume', (t) => {
  const needs = { memoryBytes: 3 * gib, volumes: ['data'] }
  const high = unit('high.service', { priority: 90 }, true, needs)
  const low = unit('low.service', { priority: 10 }, true, { memoryBytes: 3 * gib })
  const machines = [machine(1), machine(2, {}, 'lost')]
  const placements = [{ unit: low.name, machine: id(1) }]
  const volumes = [volumeOn('data', 2)]
  t.same(plan({ machines, units: [high, low], placements, volumes }).decisions, [])
  t.end()
})

t.test('a global unit has its volume on every machine', (t) => {
  const everywhere = unit('logs.service', { global: true }, true, { volumes: ['logs'] })
  const { where } = applyPlan({
    machines: threeMachines,
    units: [everywhere],
    placements: [],
    volumes: [volumeOn('logs', 2)],
  })
  t.same(where, { 'logs.service': [1, 2, 3] })
  t.end()
})
