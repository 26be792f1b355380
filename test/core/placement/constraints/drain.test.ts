/** Tests placement on machines that are being drained. */
import t from 'tap'
import { unitName } from '../../../../src/base/ids.ts'
import { plan } from '../../../../src/core/placement/plan.ts'
import type { Snapshot } from '../../../../src/core/placement/types.ts'
import { checkPlacements, checkPlan } from '../../../../src/core/placement/verify.ts'
import { id, machine, applyPlan, rebalance, unit, placementReasons } from '../fixture.ts'

/** Marks all placed units as running or as not running. */
const withRunState = (snapshot: Snapshot, isRunning: boolean): Snapshot => ({
  ...snapshot,
  placements: snapshot.placements.map((placement) => ({ ...placement, isRunning })),
})

t.test('a draining machine keeps a unit until its replacement runs', (t) => {
  const units = [unit('a.service'), unit('b.service'), unit('all.service', { global: true })]
  const first = applyPlan({ machines: [machine(1), machine(2)], units, placements: [] })
  t.same(first.where, { 'a.service': [1], 'b.service': [2], 'all.service': [1, 2] })
  const machines = [machine(1, {}, 'ready', 'replacing'), machine(2), machine(3)]
  const started = applyPlan({ ...first.after, machines })
  t.same(started.where['a.service'], [1, 3], 'both copies stay until the new one runs')
  t.same(started.where['all.service'], [1, 2, 3], 'a global unit stays')
  t.same(
    plan(withRunState(started.after, false)).decisions,
    [],
    'nothing changes until the new copy runs',
  )
  const failing = started.after.placements.map((each) => ({
    ...each,
    isRunning: false,
    isDown: true,
  }))
  const failed = applyPlan({ ...started.after, placements: failing })
  t.same(failed.where['a.service'], [3], 'a unit that is down leaves at once')
  const done = applyPlan(withRunState(started.after, true))
  t.same(done.where, { 'a.service': [3], 'b.service': [2], 'all.service': [1, 2, 3] })
  const later = applyPlan({ ...done.after, units: [...units, unit('new.service')] })
  t.notSame(later.where['new.service'], [1], 'no new unit is placed on the draining machine')
  t.match(
    placementReasons(later.after, unit('next.service')).map(({ text }) => text),
    ['the machine is being drained', /first choice/, /may run/],
  )
  t.end()
})

t.test('a unit stays until the drain deadline if it cannot run anywhere else', (t) => {
  const pinned = unit('only.service', { machineId: id(1) })
  const machines = [machine(1), machine(2)]
  const first = applyPlan({ machines, units: [pinned], placements: [] })
  const draining = [machine(1, {}, 'ready', 'replacing'), machine(2)]
  t.same(plan({ ...first.after, machines: draining }).decisions, [])
  const pastDeadline = [machine(1, {}, 'ready', 'now'), machine(2)]
  t.same(applyPlan({ ...first.after, machines: pastDeadline }).where, {})
  const movable = unit('only.service')
  const moved = applyPlan({ ...first.after, units: [movable], machines: pastDeadline })
  t.same(moved.where, { 'only.service': [2] }, 'after the deadline, it moves at once')
  t.end()
})

t.test('when a drain is cancelled, the running copy is kept', (t) => {
  const placements = [1, 2].map((n) => ({
    unit: unitName('a.service'),
    machine: id(n),
    isRunning: n === 2,
  }))
  const snapshot = { machines: [machine(1), machine(2)], units: [unit('a.service')], placements }
  t.same(applyPlan(snapshot).where, { 'a.service': [2] })
  t.end()
})

t.test('a draining machine that is lost keeps its units until they run elsewhere', (t) => {
  const units = [unit('a.service')]
  const machines = [machine(1, {}, 'lost', 'replacing'), machine(2)]
  const placements = (isMoved: boolean) =>
    [1, 2].map((n) => ({
      unit: unitName('a.service'),
      machine: id(n),
      isRunning: n === 2 && isMoved,
    }))
  t.same(applyPlan({ machines, units, placements: placements(false) }).where, {
    'a.service': [1, 2],
  })
  t.same(applyPlan({ machines, units, placements: placements(true) }).where, { 'a.service': [2] })
  t.end()
})

t.test('when both machines of a unit drain, the running copy stays', (t) => {
  const placements = [1, 2].map((n) => ({
    unit: unitName('a.service'),
    machine: id(n),
    isRunning: n === 2,
  }))
  const draining = [machine(1, {}, 'ready', 'replacing'), machine(2, {}, 'ready', 'replacing')]
  const units = [unit('a.service')]
  t.same(applyPlan({ machines: draining, units, placements }).where, { 'a.service': [2] })
  const withThirdMachine = applyPlan({ machines: [...draining, machine(3)], units, placements })
  t.same(withThirdMachine.where, { 'a.service': [2, 3] }, 'it stays until its replacement runs')
  const pastDeadline = [machine(1, {}, 'ready', 'replacing'), machine(2, {}, 'ready', 'now')]
  const afterDeadline = applyPlan({ machines: pastDeadline, units, placements })
  t.same(afterDeadline.where, { 'a.service': [1] }, 'machine 2 keeps no unit')
  t.end()
})

const instance = (row: number) => ({ ...unit(`load@${row}.service`), isJobInstance: true }) as const
const onFirstMachine = (...units: Snapshot['units']) => ({
  units,
  placements: units.map(({ name }) => ({ unit: name, machine: id(1) })),
})

t.test('an instance of a job finishes on a draining machine', (t) => {
  const placed = onFirstMachine(instance(1))
  const draining = machine(1, {}, 'ready', 'replacing')
  const where = (first: typeof draining) =>
    applyPlan({ ...placed, machines: [first, machine(2)] }).where['load@1.service']
  t.same(where(draining), [1])
  t.same(where({ ...draining, drain: 'now' }), [2], 'at the deadline, it leaves at once')
  t.same(
    where({ ...draining, movesJobInstances: true }),
    [1, 2],
    'it moves once the drain stops waiting',
  )
  t.same(where({ ...draining, status: 'lost' }), [1, 2], 'it cannot finish on a lost machine')

  const snapshot = { ...placed, machines: [draining, machine(2)] }
  t.equal(
    placementReasons(snapshot, instance(1)).find(({ verdict }) => verdict === 'placed')?.text,
    'it stays here until it has finished, although the machine is being drained',
  )
  const placements = [1, 2].map((n) => ({ unit: instance(1).name, machine: id(n) }))
  t.has(checkPlacements({ ...snapshot, placements }), [{ rule: 'duplicate' }])
  t.end()
})

t.test('a rebalance does not move the instances of jobs', (t) => {
  const machines = [machine(1), machine(2)]
  const placed = onFirstMachine(instance(1), instance(2), instance(3), unit('web.service'))
  t.same(
    rebalance({ ...placed, machines }, 10).map((move) => move.unit),
    ['web.service'],
  )
  t.end()
})

t.test('while replacements are rate-limited, services move before the instances of jobs', (t) => {
  const instances = Array.from({ length: 1000 }, (_, row) => instance(row))
  const placed = onFirstMachine(...instances, unit('web.service'))
  const { decisions } = plan({
    ...placed,
    machines: [machine(1, {}, 'lost'), machine(2)],
    movesMax: 2,
  })
  t.same(
    decisions.map((each) => each.unit),
    ['web.service', 'load@0.service'],
  )
  t.end()
})

t.test(
  'until the deadline, units start on the draining machine that has their volume',
  async (t) => {
    const data = { volumes: ['data'] }
    const units = [
      unit('app.service', { group: 'shop' }),
      unit('db.service', { group: 'shop' }, true, data),
      { ...unit('init.service', { group: 'shop' }, true, data), endedOnMachine: id(1) },
      unit('follower.service', { machineOf: [unitName('db.service')] }),
      { ...unit('row.service', {}, true, data), isJobInstance: true as const },
      unit('new.service', {}, true, { volumes: ['new'] }),
    ]
    const cluster = { units, placements: [], volumes: [{ name: 'data', machine: id(1) }] }
    const draining = machine(1, {}, 'ready', 'replacing')
    const before = { ...cluster, machines: [draining, machine(2)] }
    const { where, after } = applyPlan(before)
    t.same(where, {
      'app.service': [1],
      'db.service': [1],
      'init.service': [1],
      'follower.service': [1],
      'new.service': [2],
    })
    t.same(plan(after).decisions, [])
    for (const change of [{ drain: 'now' }, { isDrainOverdue: true }] as const) {
      const late = { ...cluster, machines: [{ ...draining, ...change }, machine(2)] }
      t.same(applyPlan(late).where, { 'new.service': [2] })
      t.match(checkPlan(late, plan(before).decisions), [{ rule: 'drain' }])
    }
    t.match(checkPlan({ ...before, volumes: [] }, plan(before).decisions), [{ rule: 'drain' }])
  },
)

t.test('a volume without a record ties no unit to a draining machine', async (t) => {
  const data = { volumes: ['data'] }
  const old = unitName('old.service')
  const { decisions } = plan({
    machines: [machine(1, {}, 'ready', 'replacing')],
    units: [unit(old, {}, true, data), unit('new.service', { replaces: [old] }, true, data)],
    placements: [{ unit: old, machine: id(1) }],
  })
  t.same(decisions, [])
})

t.test('a fenced follower moves after its peer, and returns if that fails', async (t) => {
  const web = unit('web.service')
  const db = unit('db.service', { machineOf: [web.name], fencing: 'stop' })
  const machines = [machine(1, {}, 'ready', 'replacing'), machine(2)]
  const oldWeb = { unit: web.name, machine: id(1), isRunning: true }
  const oldDb = { unit: db.name, machine: id(1), fence: { isLeaving: false, hasStopped: false } }
  const decide = (state: object, follower = db) =>
    plan({
      machines,
      units: [web, follower],
      placements: [oldWeb, oldDb, { unit: web.name, machine: id(2), ...state }],
    }).decisions.map(({ kind }) => kind)
  t.same(decide({}), [])
  t.same(decide({ hasStarted: true }), ['stopFirst'])
  t.same(decide({ isRunning: true }, { ...db, rules: { ...db.rules, minAvailable: 1 } }), [])
  const failed = { ...web, crashes: { hold: 'pause', failedOn: new Map() } } as const
  t.same(applyPlan({ machines, units: [failed, db], placements: [oldWeb] }).where[db.name], [1])
})
