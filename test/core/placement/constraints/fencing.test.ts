/**
 * A *fenced* unit has `Fencing=stop`: no copy of it starts while another copy might still run elsewhere. The *fencer*
 * is the process that kills such units on a partitioned machine.
 */
import t from 'tap'
import { unitName } from '../../../../src/base/ids.ts'
import { describeObstacleCounts } from '../../../../src/core/placement/explain.ts'
import { plan } from '../../../../src/core/placement/plan.ts'
import type { SchedulerMachine, SchedulerPlacement } from '../../../../src/core/placement/types.ts'
import { checkPlan } from '../../../../src/core/placement/verify.ts'
import { id, machine, applyPlan, threeMachines, unit, placementReasons } from '../fixture.ts'

const draining = machine(1, {}, 'ready', 'replacing')

const fencedUnit = unit('db.service', { fencing: 'stop' })

const lost = machine(1, {}, 'lost')

const running = { isLeaving: false, hasStopped: false }

const stoppedByFencer = { isLeaving: false, hasStopped: true }

const placementOn = (n: number, fence: SchedulerPlacement['fence']): SchedulerPlacement => ({
  unit: fencedUnit.name,
  machine: id(n),
  ...(fence === undefined ? {} : { fence }),
})

const planFor = (
  machines: readonly SchedulerMachine[],
  placements: readonly SchedulerPlacement[],
  units = [fencedUnit],
) => {
  const snapshot = { machines, units, placements }
  const { decisions, unplaced } = plan(snapshot)
  t.same(checkPlan(snapshot, decisions), [], 'the verifier finds no violation')
  return {
    decisions: decisions.map(({ kind, machine: on }) => `${kind} ${Number.parseInt(on, 16)}`),
    obstacles: unplaced.get(fencedUnit.name),
  }
}

t.test('a unit that follows a fenced unit (MachineOf=) moves with it', (t) => {
  const db = unit('db.service', { fencing: 'stop' })
  const app = unit('app.service', { machineOf: ['db.service'] })
  const placements = [
    { unit: db.name, machine: id(1), fence: running },
    { unit: app.name, machine: id(1) },
  ]
  const { after } = applyPlan({ machines: [draining, machine(2)], units: [db, app], placements })
  const stopped = after.placements.map((each) => ({
    ...each,
    fence: { isLeaving: true, hasStopped: true },
  }))
  t.same(applyPlan({ ...after, placements: stopped }).where, {
    'app.service': [2],
    'db.service': [2],
  })
  t.end()
})

t.test('a unit on a lost machine moves only after the fencer has certainly stopped it', (t) => {
  const machines = [lost, machine(2), machine(3)]
  const { decisions, obstacles = {} } = planFor(machines, [placementOn(1, running)])
  t.same(decisions, [])
  t.equal(describeObstacleCounts(obstacles), 'no machine fits: 1 earlier container not stopped')
  const [first] = placementReasons(
    { machines, units: [fencedUnit], placements: [placementOn(1, running)] },
    fencedUnit,
  )
  t.match(first?.text, /waits until its earlier container on [0-9a-f]{32} has certainly stopped/)
  t.same(planFor(machines, [placementOn(1, stoppedByFencer)]).decisions, ['move 2'])
  const unfenced = unit('db.service')
  t.same(
    planFor(machines, [placementOn(1, undefined)], [unfenced]).decisions,
    ['move 2'],
    'units without fencing do not wait',
  )
  t.end()
})

t.test('a unit stays when its machine comes back in time', (t) => {
  t.same(planFor(threeMachines, [placementOn(1, running)]).decisions, [])
  t.end()
})

t.test(
  'a unit on a draining machine stops before it starts elsewhere, and only if another machine can run it',
  (t) => {
    const leaving = { isLeaving: true, hasStopped: false }
    const stopped = { isLeaving: true, hasStopped: true }
    t.same(
      planFor([draining], [placementOn(1, running)]).decisions,
      [],
      'no other machine can run it',
    )
    const machines = [draining, machine(2)]
    t.same(planFor(machines, [placementOn(1, running)]).decisions, ['stopFirst 1'])
    t.same(planFor(machines, [placementOn(1, leaving)]).decisions, [])
    t.same(planFor(machines, [placementOn(1, stopped)]).decisions, ['unplace 1', 'place 2'])
    t.end()
  },
)

t.test('a fenced unit that has to leave keeps its placement until it has stopped', (t) => {
  const unwanted = unit('db.service', { fencing: 'stop' }, false)
  t.same(planFor(threeMachines, [placementOn(1, running)], [unwanted]).decisions, ['stopFirst 1'])
  t.same(
    planFor(threeMachines, [placementOn(1, running)], []).decisions,
    ['stopFirst 1'],
    'a destroyed unit is also stopped first',
  )
  t.same(
    planFor([lost], [placementOn(1, running)], [unwanted]).decisions,
    [],
    'a lost machine cannot be told to stop it',
  )
  t.same(planFor([lost], [placementOn(1, stoppedByFencer)], [unwanted]).decisions, ['unplace 1'])
  t.same(
    planFor([machine(2)], [placementOn(1, running)]).decisions,
    [],
    'it also waits if its machine has left the cluster',
  )
  t.same(planFor([machine(2)], [placementOn(1, stoppedByFencer)]).decisions, [
    'unplace 1',
    'place 2',
  ])
  const elsewhere = unit('db.service', { fencing: 'stop', machineId: id(2) })
  t.same(planFor(threeMachines, [placementOn(1, running)], [elsewhere]).decisions, ['stopFirst 1'])
  t.end()
})

t.test('a unit waits if it is launched again before it has stopped on its machine', (t) => {
  const leaving = { isLeaving: true, hasStopped: false }
  t.same(planFor([machine(1)], [placementOn(1, leaving)]).decisions, [])
  t.same(planFor([lost, machine(2)], [placementOn(1, leaving)]).decisions, [])
  t.end()
})

t.test('the verifier finds a second copy, and a deleted placement of a running unit', (t) => {
  const snapshot = {
    machines: threeMachines,
    units: [fencedUnit],
    placements: [placementOn(1, running)],
  }
  const place = { kind: 'place', unit: unitName('db.service'), machine: id(2) } as const
  t.match(checkPlan(snapshot, [place]), [{ rule: 'old-copy' }])
  const unplace = { kind: 'unplace', machine: id(1), reason: { kind: 'notWanted' } } as const
  t.match(checkPlan(snapshot, [{ ...unplace, unit: fencedUnit.name }]), [{ rule: 'old-copy' }])
  t.end()
})
