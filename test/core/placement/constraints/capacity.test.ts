/**
 * A unit reserves memory, processors and ports from the time it is placed until its container is gone. Each
 * machine of the fixture has 4 GiB and 2 processors. The arguments of `unit` are the name, the placement
 * rules, whether the unit should run, and what it needs.
 */
import t from 'tap'
import { unitName } from '../../../../src/base/ids.ts'
import { noNeeds, type Needs } from '../../../../src/base/units/resources.ts'
import { plan } from '../../../../src/core/placement/plan.ts'
import { checkPlan } from '../../../../src/core/placement/verify.ts'
import { gib, id, machine, applyPlan, threeMachines, unit, placementReasons } from '../fixture.ts'

const leavingUnit = (name: string, n: number, needs: Partial<Needs>) => ({
  unit: unitName(name),
  machine: id(n),
  needs: { ...noNeeds, ...needs },
})

const placedOn = (name: string, n: number) => ({ unit: unitName(name), machine: id(n) })

const webPort = { ports: [{ port: '80/tcp', ip: '' }] }

t.test('memory and processors are reserved, and placed units stay if the capacity shrinks', (t) => {
  const largeUnit = (name: string) => unit(name, {}, true, { memoryBytes: 3 * gib })
  const units = ['a', 'b', 'c', 'd'].map((name) => largeUnit(`${name}.service`))
  const first = applyPlan({ machines: threeMachines, units, placements: [] })
  t.same(first.where, { 'a.service': [1], 'b.service': [2], 'c.service': [3] })
  const d = unitName('d.service')
  t.same(plan(first.after).unplaced.get(d), { memoryBytes: 3 }, 'three machines lack memory')
  const [why] = placementReasons(first.after, largeUnit('d.service'))
  t.match(why?.text, 'it needs 3072 MiB of memory; 1024 MiB are free')

  const small = {
    ...first.after,
    machines: threeMachines.map((each) => ({
      ...each,
      capacity: { memoryBytes: gib, nanoCpus: 0 },
    })),
  }
  t.same(plan(small).decisions, [], 'a machine keeps its units when its capacity shrinks')
  const more = [machine(1), machine(2), machine(3), machine(4)]
  t.same(applyPlan({ ...first.after, machines: more }).where['d.service'], [4])

  const busy = unit('busy.service', {}, true, { nanoCpus: 1.5e9 })
  const other = unit('other.service', {}, true, { nanoCpus: 1e9 })
  const withOneMachine = applyPlan({ machines: [machine(1)], units: [busy, other], placements: [] })
  t.same(withOneMachine.where, { 'busy.service': [1] })
  const [reason] = placementReasons(withOneMachine.after, other)
  t.match(reason?.text, 'it needs 1 processor; 0.5 are free')
  t.end()
})

t.test('a host port is reserved separately for each protocol and address', (t) => {
  const unitWithPort = (name: string, port: string, ip = '') =>
    unit(name, {}, true, { ports: [{ port, ip }] })
  const units = [
    unitWithPort('a.service', '80/tcp'),
    unitWithPort('b.service', '80/tcp', '10.0.0.1'),
    unitWithPort('c.service', '80/udp'),
    unitWithPort('d.service', '81/tcp', '10.0.0.1'),
    unitWithPort('e.service', '81/tcp', '10.0.0.2'),
    unitWithPort('f.service', '81/tcp', '0.0.0.0'),
  ]
  const { where, after } = applyPlan({ machines: [machine(1)], units, placements: [] })
  t.same(Object.keys(where).toSorted(), ['a.service', 'c.service', 'd.service', 'e.service'])
  const [why] = placementReasons(after, unitWithPort('b.service', '80/tcp', '10.0.0.1'))
  t.match(why?.text, 'a.service uses port 80/tcp of the host there')
  t.end()
})

t.test('when its file changes, a unit stays if it still fits, and moves if it does not', (t) => {
  const neighbour = unit('neighbour.service', {}, true, { memoryBytes: gib })
  const placementsOf = (hasNewFile: boolean) => [
    { unit: neighbour.name, machine: id(1) },
    {
      unit: unit('a.service').name,
      machine: id(1),
      ...(hasNewFile && { previousNeeds: noNeeds }),
    },
  ]
  const machinesFor = (gibs: number, hasNewFile: boolean) =>
    applyPlan({
      machines: threeMachines,
      units: [neighbour, unit('a.service', {}, true, { memoryBytes: gibs * gib })],
      placements: placementsOf(hasNewFile),
    }).where['a.service']
  t.same(machinesFor(3, true), [1], 'there is capacity for it')
  t.same(machinesFor(4, true), [2], 'there is no capacity for it')
  t.same(machinesFor(100, true), undefined, 'no machine has capacity for it')
  t.same(machinesFor(100, false), [1], 'an unchanged unit stays, even on a full machine')
  t.end()
})

t.test(
  'if several changed units no longer fit, as few as possible leave, lowest priority first',
  (t) => {
    const unitWithMemory = (name: string, mib: number, priority = 50) =>
      unit(name, { priority, minAvailable: 3 }, true, { memoryBytes: mib * 2 ** 20 })
    const changedPlacements = (names: readonly string[], memoryBytes: number) =>
      names.map((name) => ({
        unit: unit(name).name,
        machine: id(1),
        previousNeeds: { ...noNeeds, memoryBytes },
      }))
    const names = ['web@1.service', 'web@2.service', 'web@3.service', 'web@4.service']
    const grown = {
      machines: [machine(1)],
      units: names.map((name) => unitWithMemory(name, 1300)),
      placements: changedPlacements(names, gib),
    }
    t.match(plan(grown).decisions, [{ kind: 'unplace', unit: 'web@4.service' }])
    t.equal(plan(grown).decisions.length, 1)
    const twoGrown = {
      machines: [machine(1)],
      units: [unitWithMemory('a.service', 3000, 85), unitWithMemory('b.service', 3000, 90)],
      placements: changedPlacements(['a.service', 'b.service'], gib),
    }
    t.same(applyPlan(twoGrown).where, { 'b.service': [1] })
    t.end()
  },
)

t.test('a unit whose new file needs no additional capacity stays, even on a full machine', (t) => {
  const neighbour = unit('neighbour.service', {}, true, { memoryBytes: 3 * gib })
  const web = unit('web.service', { replaces: ['neighbour.service'] }, true, {
    memoryBytes: 2 * gib,
  })
  const previousNeeds = { ...noNeeds, memoryBytes: 2 * gib }
  const placement = { unit: web.name, machine: id(1), previousNeeds }
  const stoppingUnit = {
    unit: unit('gone.service').name,
    machine: id(1),
    needs: { ...noNeeds, memoryBytes: 4 * gib },
  }
  const snapshot = {
    machines: [machine(1)],
    units: [web],
    placements: [placement],
    leaving: [stoppingUnit],
  }
  t.same(plan(snapshot).decisions, [], 'it stays although a stopping unit fills the machine')
  const small = { ...machine(1), capacity: { memoryBytes: gib, nanoCpus: 0 } }
  t.same(
    plan({ ...snapshot, machines: [small] }).decisions,
    [],
    'it stays although the machine has less capacity now',
  )
  const placements = [
    { unit: neighbour.name, machine: id(1) },
    { ...placement, previousNeeds: noNeeds },
  ]
  const replacing = plan({ machines: [machine(1)], units: [web, neighbour], placements })
  t.match(
    replacing.decisions,
    [{ kind: 'unplace', unit: 'neighbour.service' }],
    'a unit that is replaced is no obstacle',
  )
  t.equal(replacing.decisions.length, 1)
  t.end()
})

t.test('the port, memory and processors of a stopping unit are not free for other units', (t) => {
  const needs = { ...webPort, memoryBytes: 3 * gib, nanoCpus: 1.5e9 }
  const leaving = [leavingUnit('old.service', 1, needs)]
  const machines = [machine(1)]
  const reasonFor = (next: ReturnType<typeof unit>): string => {
    const snapshot = { machines, units: [next], placements: [], leaving }
    t.same(plan(snapshot).decisions, [], 'the new unit waits')
    return placementReasons(snapshot, next)[0]?.text ?? ''
  }
  t.match(
    reasonFor(unit('port.service', {}, true, webPort)),
    'old.service, which is being stopped, uses port 80/tcp of the host there',
  )
  t.match(
    reasonFor(unit('big.service', {}, true, { memoryBytes: 2 * gib })),
    'it needs 2048 MiB of memory; 1024 MiB are free, and 3072 MiB more when units that are being stopped have ended',
  )
  t.match(
    reasonFor(unit('busy.service', {}, true, { nanoCpus: 1e9 })),
    '0.5 are free, and 1.5 more',
  )
  const units = [unit('port.service', {}, true, webPort)]
  const elsewhere = applyPlan({
    machines: [machine(1), machine(2)],
    units,
    placements: [],
    leaving,
  })
  t.same(elsewhere.where, { 'port.service': [2] }, 'on another machine it does not wait')
  const startedAgain = [unit('old.service', {}, true, needs)]
  t.same(
    applyPlan({ machines, units: startedAgain, placements: [], leaving }).where,
    { 'old.service': [1] },
    'a unit is not blocked by its own old reservation',
  )
  t.end()
})

t.test('capacity that a plan frees is not used in the same plan', (t) => {
  const machines = [machine(1)]
  const stopped = unit('stopped.service', {}, false, webPort)
  const next = unit('next.service', {}, true, webPort)
  const snapshot = {
    machines,
    units: [stopped, next],
    placements: [placedOn('stopped.service', 1)],
  }
  const { decisions } = plan(snapshot)
  t.same(
    decisions.map(({ kind, unit: name }) => `${kind} ${name}`),
    ['unplace stopped.service'],
  )
  const tooEarly = { kind: 'place', unit: next.name, machine: id(1) } as const
  t.same(
    checkPlan(snapshot, [...decisions, tooEarly]).map(({ rule }) => rule),
    ['capacity'],
    'the verifier finds the violation',
  )
  t.same(
    checkPlan({ ...snapshot, placements: [], leaving: [leavingUnit('x.service', 1, webPort)] }, [
      tooEarly,
    ]).length,
    1,
    'the port of a unit that is being stopped is not free either',
  )
  t.end()
})

t.test(
  'a preempted unit frees capacity in the same plan, and nothing is preempted if a stopping unit will free enough capacity',
  (t) => {
    const memoryBytes = 3 * gib
    const low = unit('low.service', { priority: 10 }, true, { memoryBytes })
    const other = unit('other.service', { priority: 20 }, true, { memoryBytes })
    const high = unit('high.service', { priority: 90 }, true, { memoryBytes })
    const machines = [machine(1), machine(2)]
    const placements = [placedOn('low.service', 1), placedOn('other.service', 2)]
    const first = applyPlan({ machines, units: [low, other, high], placements })
    t.same(first.where, { 'other.service': [2], 'high.service': [1] })
    const stopping = [leavingUnit('gone.service', 1, { memoryBytes })]
    const whileStopping = plan({
      machines,
      units: [other, high],
      placements: [placedOn('other.service', 2)],
      leaving: stopping,
    })
    t.same(whileStopping.decisions, [], 'a stopping container frees enough capacity')
    t.end()
  },
)
