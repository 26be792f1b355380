/** `Group=`: the units of a group are placed and moved together, and stay with their volumes. */
import { deepStrictEqual, ok } from 'node:assert/strict'
import t from 'tap'
import type { PlacementRules } from '../../../../src/base/units/placement-rules.ts'
import { type Needs, noNeeds } from '../../../../src/base/units/resources.ts'
import { plan } from '../../../../src/core/placement/plan.ts'
import type {
  SchedulerPlacement,
  SchedulerUnit,
  Snapshot,
} from '../../../../src/core/placement/types.ts'
import { afterPlan, checkPlan } from '../../../../src/core/placement/verify.ts'
import {
  applyPlan,
  gib,
  id,
  machine,
  rebalance,
  threeMachines,
  unit,
  placementReasons,
} from '../fixture.ts'
import { compareSchedulers, histories, machineArbitrary, unitArbitrary } from '../histories.ts'
import { fc } from '../../../support/fast-check.ts'

const member = (name: string, needs: Partial<Needs> = {}, rules: Partial<PlacementRules> = {}) =>
  unit(`${name}.service`, { group: 'shop', ...rules }, true, needs)

const placementOn = (
  n: number,
  { name }: SchedulerUnit,
  more: Partial<SchedulerPlacement> = {},
) => ({
  unit: name,
  machine: id(n),
  ...more,
})

const decisionsOf = (snapshot: Snapshot): string[] =>
  plan(snapshot).decisions.map(
    (each) =>
      `${each.kind} ${each.unit.replace('.service', '')} ${Number.parseInt(each.machine, 16)}`,
  )

const reasonOn = (n: number, snapshot: Snapshot, target: SchedulerUnit): string | undefined =>
  placementReasons(snapshot, target, (each) => `n${Number.parseInt(each, 16)}`).find(
    (each) => each.machine === id(n),
  )?.text

const app = member('app')
const db = member('db')
const dbWithData = member('db', { volumes: ['data'] })
const fencedDb = member('db', {}, { fencing: 'stop' })
const dataOn = (n: number) => [{ name: 'data', machine: id(n) }]
const draining = machine(1, {}, 'ready', 'replacing')
const lost = machine(1, {}, 'lost')
const mightStillRun = { fence: { isLeaving: false, hasStopped: false } }
const stopped = { fence: { isLeaving: true, hasStopped: true } }
const running = { isRunning: true }
const bothOn = (...numbers: number[]) => ({ 'app.service': numbers, 'db.service': numbers })

t.test('a new group goes to a machine that is eligible for all its units', async (t) => {
  const machines = [machine(1), machine(2), machine(3, { disk: 'ssd' })]
  const units = [app, member('db', {}, { metadata: { disk: ['ssd'] } })]
  const snapshot = { machines, units, placements: [] }
  t.same(applyPlan(snapshot).where, bothOn(3))
  t.match(reasonOn(1, snapshot, app), /^db.service of its group may not run there/)
})

t.test(
  'a group avoids a machine where another unit would replace a unit of the group',
  async (t) => {
    const other = unit('other.service', { replaces: ['db.service'] })
    const filler = unit('filler.service')
    const units = [app, db, other, filler]
    const placements = [placementOn(1, other), placementOn(2, filler)]
    t.match(applyPlan({ machines: [machine(1), machine(2)], units, placements }).where, bothOn(2))
  },
)

t.test('no unit of a group is placed if the whole group fits nowhere', async (t) => {
  const big = member('app', { memoryBytes: 3 * gib })
  const units = [big, member('db', { memoryBytes: 2 * gib })]
  const snapshot = { machines: threeMachines, units, placements: [] }
  t.same(decisionsOf(snapshot), [])
  t.match(reasonOn(1, snapshot, big), /^its group shop does not fit: it needs 5120 MiB/)
})

t.test('no other unit takes the capacity while a group is partly placed', async (t) => {
  const half = { memoryBytes: 2 * gib }
  const units = [member('app', half), unit('between.service', {}, true, half), member('db', half)]
  t.same(applyPlan({ machines: [machine(1)], units, placements: [] }).where, bothOn(1))
})

t.test('a unit added later waits if it does not fit, and its group keeps running', async (t) => {
  const [first, later] = ['app', 'db'].map((name) => member(name, { memoryBytes: 3 * gib }))
  const snapshot = {
    machines: threeMachines,
    units: [first!, later!],
    placements: [placementOn(2, app)],
  }
  t.same(decisionsOf(snapshot), [])
  t.equal(reasonOn(1, snapshot, later!), 'its group shop is on n2')
  t.match(reasonOn(2, snapshot, later!), /^it needs 3072 MiB/)
})

t.test('a group is neither preempted nor rebalanced', async (t) => {
  const low = ['app', 'db'].map((name) => member(name, { memoryBytes: 2 * gib }, { priority: 1 }))
  const placements = low.map((each) => placementOn(1, each))
  const high = unit('high.service', { priority: 99 }, true, { memoryBytes: gib })
  t.same(decisionsOf({ machines: [machine(1)], units: [...low, high], placements }), [])
  t.same(rebalance({ machines: threeMachines, units: low, placements }, 10), [])
})

t.test('a group leaves a lost machine in one plan, even at the rate limit', async (t) => {
  const placements = [placementOn(1, app), placementOn(1, db)]
  const snapshot = { machines: [lost, machine(2), machine(3)], units: [app, db], placements }
  t.same(decisionsOf({ ...snapshot, movesMax: 1 }), ['move app 2', 'move db 2'])
  t.same(decisionsOf({ ...snapshot, movesMax: 0 }), [])
})

for (const [fate, first] of Object.entries({ lost: [lost], drained: [draining], removed: [] })) {
  const snapshotWith = (owner: SchedulerUnit): Snapshot => ({
    machines: [...first, machine(2)],
    units: [app, owner],
    placements:
      first.length === 0
        ? []
        : [placementOn(1, app), ...(owner.wanted ? [placementOn(1, owner)] : [])],
    volumes: dataOn(1),
  })
  const owners = {
    runs: dbWithData,
    'has ended': { ...dbWithData, endedOnMachine: id(1) },
    'is unloaded': { ...dbWithData, wanted: false },
  }
  for (const [state, owner] of Object.entries(owners)) {
    t.test(
      `a group waits if a ${fate} machine holds the volume of a unit that ${state}`,
      async (t) => {
        const snapshot = snapshotWith(owner)
        t.same(decisionsOf(snapshot), [])
        t.match(reasonOn(2, snapshot, app), /db.service of its group .* its volume data is on n1/)
      },
    )
  }
}

t.test('a group moves to the volume of a unit that is added later', async (t) => {
  const cache = member('cache', { volumes: ['new'] })
  const units = [app, cache, dbWithData]
  const snapshot = {
    machines: threeMachines,
    units,
    placements: [placementOn(2, app)],
    volumes: dataOn(3),
  }
  t.same(applyPlan(snapshot).where, { ...bothOn(3), 'cache.service': [3] })
})

t.test(
  'a group keeps running while it cannot move to the volume of a newly added unit',
  async (t) => {
    const snapshot = {
      units: [app, dbWithData],
      placements: [placementOn(2, app)],
      volumes: dataOn(1),
    }
    t.same(decisionsOf({ ...snapshot, machines: [lost, machine(2)] }), [])
    const drained = machine(1, {}, 'ready', 'now')
    t.same(decisionsOf({ ...snapshot, machines: [drained, machine(2)] }), [])
    t.same(
      decisionsOf({ ...snapshot, machines: [draining, machine(2)] }),
      ['unplace app 2', 'place db 1', 'place app 1'],
      'a drain refuses the group only after its deadline',
    )
    const units = [member('app', { memoryBytes: 5 * gib }), dbWithData]
    t.same(decisionsOf({ ...snapshot, units, machines: threeMachines }), [])
  },
)

t.test(
  'a unit that joins a group moves to the group’s machine, and the group keeps running',
  async (t) => {
    const placements = [placementOn(1, app, { previousNeeds: noNeeds }), placementOn(2, db)]
    t.same(decisionsOf({ machines: threeMachines, units: [app, db], placements }), [
      'unplace app 1',
      'place app 2',
    ])
  },
)

t.test('a unit waits if its volume and its group cannot be on one machine', async (t) => {
  const joining = member('app', { volumes: ['files'] })
  const { where, after } = applyPlan({
    machines: threeMachines,
    units: [joining, dbWithData],
    placements: [placementOn(1, joining, { previousNeeds: noNeeds }), placementOn(2, db)],
    volumes: [{ name: 'files', machine: id(1) }, ...dataOn(2)],
  })
  t.same(where, { 'db.service': [2] })
  t.equal(reasonOn(1, after, joining), 'its group shop is on n2')
  t.equal(reasonOn(2, after, joining), 'its volume files is on n1')
})

t.test('a drained machine keeps a group until all its units run elsewhere', async (t) => {
  const cluster = { machines: [draining, machine(2), machine(3)], units: [app, db] }
  const old = [placementOn(1, app), placementOn(1, db)]
  t.same(applyPlan({ ...cluster, placements: old }).where, bothOn(1, 2))
  const whereWith = (...added: SchedulerPlacement[]) =>
    applyPlan({ ...cluster, placements: [...old, ...added] }).where
  t.same(whereWith(placementOn(2, app, running), placementOn(2, db)), bothOn(1, 2))
  t.same(
    whereWith(placementOn(2, app, running)),
    bothOn(1, 2),
    'a partly committed move is completed',
  )
  t.same(whereWith(placementOn(2, app, running), placementOn(2, db, running)), bothOn(2))
})

t.test('after a cancelled drain a group stays where most of its units run', async (t) => {
  const placements = [
    placementOn(1, app, running),
    placementOn(1, db),
    placementOn(2, app, running),
    placementOn(2, db, running),
  ]
  t.same(applyPlan({ machines: threeMachines, units: [app, db], placements }).where, bothOn(2))
})

t.test('a group that has begun to leave a lost machine does not move back', async (t) => {
  const placements = [
    placementOn(1, app, { isMoving: true }),
    placementOn(2, app),
    placementOn(1, db),
  ]
  t.same(applyPlan({ machines: threeMachines, units: [app, db], placements }).where, {
    'app.service': [1, 2],
    'db.service': [2],
  })
})

t.test('a unit that has ended moves with its group, unless all units have ended', async (t) => {
  const job = { ...db, endedOnMachine: id(1) }
  const snapshot = {
    machines: [lost, machine(2)],
    placements: [placementOn(1, app), placementOn(1, job)],
  }
  t.same(decisionsOf({ ...snapshot, units: [app, job] }), ['move app 2', 'move db 2'])
  t.same(decisionsOf({ ...snapshot, units: [{ ...app, endedOnMachine: id(1) }, job] }), [])
})

t.test('a group on a lost machine waits until its fenced unit has stopped', async (t) => {
  const cluster = { machines: [lost, machine(2)], units: [app, fencedDb] }
  const waiting = {
    ...cluster,
    placements: [placementOn(1, app), placementOn(1, db, mightStillRun)],
  }
  t.same(decisionsOf(waiting), [])
  t.match(reasonOn(2, waiting, app), /db.service of its group .* on n1 has certainly stopped/)
  const fenced = placementOn(1, db, { fence: { isLeaving: false, hasStopped: true } })
  t.same(decisionsOf({ ...cluster, placements: [placementOn(1, app), fenced] }), [
    'move app 2',
    'move db 2',
  ])
})

t.test('in a drain the fenced unit stops first, and then the whole group is placed', async (t) => {
  const cluster = { machines: [draining, machine(2)], units: [app, fencedDb] }
  t.same(
    decisionsOf({
      ...cluster,
      placements: [placementOn(1, app), placementOn(1, db, mightStillRun)],
    }),
    ['stopFirst db 1'],
  )
  t.same(
    decisionsOf({ ...cluster, placements: [placementOn(1, app), placementOn(1, db, stopped)] }),
    ['unplace db 1', 'place app 2', 'place db 2'],
  )
})

t.test('the follower of a unit starts where the volume of its group is drained', async (t) => {
  const units = [app, dbWithData, unit('log.service', { machineOf: [app.name] })]
  const snapshot = { machines: [draining, machine(2)], units, placements: [], volumes: dataOn(1) }
  t.same(applyPlan(snapshot).where, { ...bothOn(1), 'log.service': [1] })
})

t.test('a group stays with its drained volume when the old owner returns', async (t) => {
  const cluster = { machines: [draining, machine(2)], units: [app, dbWithData], volumes: dataOn(1) }
  const whereWith = (...others: SchedulerPlacement[]) =>
    applyPlan({ ...cluster, placements: [placementOn(1, db), ...others] }).where
  t.same(
    whereWith(placementOn(1, app), placementOn(2, app, { ...running, isMoving: true })),
    bothOn(1),
  )
  t.same(whereWith(placementOn(2, app, running)), bothOn(1))
})

const armApp = member('app', {}, { architectures: ['arm64'] })
const mixed = [machine(1), { ...machine(2), architecture: 'arm64' } as const]

t.test('a group moves for another architecture, unless that would lose something', async (t) => {
  const decide = (units: SchedulerUnit[], isPortable = true) =>
    decisionsOf({ machines: mixed, units, placements: [placementOn(1, db, { isPortable })] })
  t.same(decide([armApp, db]), ['displace db 1', 'place app 2', 'place db 2'])
  t.same(decide([armApp, db], false), [], 'the container may have data')
  t.same(decide([armApp, member('db', {}, { architectures: ['amd64'] })]), [])
  t.same(decide([{ ...armApp, isOneOff: true }, db]), [])
  t.same(decide([{ ...armApp, isJobInstance: true }, db]), [])
})

t.test('a group that moves for another architecture leaves together', async (t) => {
  const decide = (...others: SchedulerPlacement[]) =>
    decisionsOf({
      machines: mixed,
      units: [armApp, db],
      placements: [placementOn(2, app), ...others],
    })
  const oldDb = placementOn(1, db, { displaced: 'unchanged' })
  const oldApp = placementOn(1, app, { displaced: 'replacing' })
  t.same(decide(oldDb, placementOn(2, db)), [])
  t.same(decide(oldDb, placementOn(2, db, running), oldApp), [])
  t.same(decide(oldDb, placementOn(2, db, running)), ['unplace db 1'])
  const updated = placementOn(1, db, { ...running, previousNeeds: noNeeds, isDisplaceable: true })
  t.same(decide(updated, placementOn(2, db)), ['displace db 1'], 'an update does not bring it back')
})

t.test('a fenced unit stops for another architecture only if it can run there', async (t) => {
  const units = [member('db', {}, { architectures: ['arm64'], fencing: 'stop' })]
  const placements = [placementOn(1, db, { ...mightStillRun, displaced: 'replacing' })]
  t.same(decisionsOf({ machines: threeMachines, units, placements }), [])
  const snapshot = { machines: mixed, units, placements }
  t.same(decisionsOf(snapshot), ['stopFirst db 1'])
  t.match(checkPlan(snapshot, [{ kind: 'place', unit: db.name, machine: id(2) }]), [
    { rule: 'old-copy' },
  ])
})

/** Plans until nothing changes. After each plan, units that were told to stop have stopped and all others run. */
function settle(start: Snapshot, afterEachPlan?: (snapshot: Snapshot) => void): Snapshot {
  let snapshot = start
  for (let round = 0; round < 40; round += 1) {
    const placements = snapshot.placements.map((each) => {
      const { rules } = snapshot.units.find(({ name }) => name === each.unit) ?? {}
      const isLost = snapshot.machines.some((m) => m.id === each.machine && m.status === 'lost')
      const isLeaving = each.fence?.isLeaving === true
      const fence = { isLeaving, hasStopped: isLeaving || isLost }
      return { ...each, isRunning: !isLost, ...(rules?.fencing === 'stop' && { fence }) }
    })
    snapshot = { ...snapshot, placements, leaving: [] }
    const { decisions } = plan(snapshot)
    if (decisions.length === 0) return snapshot
    deepStrictEqual(checkPlan(snapshot, decisions), [])
    snapshot = afterPlan(snapshot, decisions)
    afterEachPlan?.(snapshot)
  }
  throw new Error('the plans do not end')
}

const drainWith = (minAvailable: number): Snapshot => {
  const instances = [1, 2].map((n) => member(`db@${n}`, {}, { fencing: 'stop', minAvailable }))
  const units = [app, member('cache', {}, { fencing: 'stop' }), ...instances]
  return {
    machines: [draining, machine(2)],
    units,
    placements: units.map((each) => placementOn(1, each)),
  }
}
const machinesOf = ({ placements }: Snapshot) => [...new Set(placements.map((p) => p.machine))]

t.test('a drain completes by moving the fenced instances of a group one by one', async (t) => {
  const after = settle(drainWith(1), ({ placements }) => {
    t.ok(placements.some((each) => each.unit.startsWith('db@') && each.fence?.isLeaving === false))
  })
  t.same(machinesOf(after), [id(2)])
  t.equal(after.placements.length, 4)
})

t.test('a whole group stays if MinAvailable= keeps one of its units from leaving', async (t) => {
  t.same(machinesOf(settle(drainWith(2))), [id(1)])
})

t.test(
  'the verifier refuses to place a unit away from its group or the group’s volume',
  async (t) => {
    const rulesBroken = (snapshot: Omit<Snapshot, 'machines'>, first = machine(1)) =>
      checkPlan({ ...snapshot, machines: [first, machine(2)] }, [
        { kind: 'place', unit: app.name, machine: id(2) },
      ]).map(({ rule }) => rule)
    const units = [app, db]
    t.same(rulesBroken({ units, placements: [placementOn(1, db)] }), ['group'])
    t.same(rulesBroken({ units, placements: [placementOn(2, db)] }), [])
    t.same(rulesBroken({ units, placements: [placementOn(1, db)] }, draining), [])
    t.same(rulesBroken({ units, placements: [placementOn(1, db, { isMoving: true })] }), [])
    t.same(rulesBroken({ units: [app, dbWithData], placements: [], volumes: dataOn(1) }), ['group'])
  },
)

/**
 * Most units are in one of two groups. Their `global`, `machineOf` and `replaces` rules are cleared, because these
 * cannot be combined with `Group=`.
 */
const unitInGroups: fc.Arbitrary<SchedulerUnit> = fc
  .tuple(unitArbitrary, fc.constantFrom('shop', 'shop', 'blog', undefined))
  .map(([each, group]) => {
    if (group === undefined) return each
    return { ...each, rules: { ...each.rules, group, global: false, machineOf: [], replaces: [] } }
  })

t.test('with groups, a long-running scheduler makes the same plans as a fresh one', async (t) => {
  let decisions = 0
  await fc.assert(
    fc.property(histories(unitInGroups), (history) => {
      decisions += compareSchedulers(history).decisions
    }),
    { numRuns: 400 },
  )
  t.ok(decisions > 400, 'there were decisions to compare')
})

t.test('planning converges after any change, with each group on at most one machine', async () => {
  const cluster = fc.record({
    machines: fc.uniqueArray(machineArbitrary, { selector: (each) => each.id, minLength: 2 }),
    units: fc.uniqueArray(unitInGroups, { selector: (each) => each.name, minLength: 4 }),
  })
  await fc.assert(
    fc.property(cluster, cluster, (before, changed) => {
      const { placements } = settle({ ...before, placements: [] })
      const { machines, units } = changed
      const unfenced = placements.map(({ fence: _fence, ...placement }) => placement)
      const after = settle({ machines, units, placements: unfenced })
      for (const group of ['shop', 'blog']) {
        const isActive = ({ unit: name, isMoving }: SchedulerPlacement): boolean =>
          isMoving !== true &&
          units.some(
            (u) => u.name === name && u.rules.group === group && u.endedOnMachine === undefined,
          )
        const homes = machines.filter(
          (m) =>
            m.status === 'ready' &&
            m.drain === 'none' &&
            after.placements.some((each) => each.machine === m.id && isActive(each)),
        )
        ok(homes.length <= 1, `${group} is on ${homes.length} machines`)
      }
    }),
    { numRuns: 400 },
  )
})
