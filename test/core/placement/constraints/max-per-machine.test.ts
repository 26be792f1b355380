import t from 'tap'
import { unitName } from '../../../../src/base/ids.ts'
import { noNeeds } from '../../../../src/base/units/resources.ts'
import { plan } from '../../../../src/core/placement/plan.ts'
import type { SchedulerUnit } from '../../../../src/core/placement/types.ts'
import { id, machine, applyPlan, threeMachines, unit, placementReasons } from '../fixture.ts'
import { unitArbitrary, compareSchedulers, histories } from '../histories.ts'
import { fc } from '../../../support/fast-check.ts'

const web = (n: number, maxPerMachine?: number) => unit(`web@${n}.service`, { maxPerMachine })
const placementsOn = (n: number, units: readonly SchedulerUnit[]) =>
  units.map(({ name }) => ({ unit: name, machine: id(n) }))

t.test('with MaxPerMachine=2, three machines run only six of seven instances', (t) => {
  const units = [1, 2, 3, 4, 5, 6, 7].map((n) => web(n, 2))
  const last = units[6]!
  const first = applyPlan({ machines: threeMachines, units, placements: [] })
  const where = {
    'web@1.service': [1],
    'web@2.service': [2],
    'web@3.service': [3],
    'web@4.service': [1],
    'web@5.service': [2],
    'web@6.service': [3],
  }
  t.same(first.where, where)
  t.same(plan(first.after).unplaced, new Map([[last.name, { maxPerMachine: 3 }]]))
  t.same(
    placementReasons(first.after, last).map(({ text }) => text),
    threeMachines.map(() => 'MaxPerMachine=2: the machine has 2 other instances of web@.service'),
  )

  const lost = applyPlan({
    ...first.after,
    machines: [machine(1), machine(2), machine(3, {}, 'lost')],
  })
  t.same(lost.where, where, 'the other machines do not take the instances of a lost machine')
  const returned = applyPlan({ ...lost.after, machines: threeMachines })
  t.same(returned.where, where, 'the machine comes back and keeps its instances')
  const fewer = applyPlan({ ...returned.after, units: units.slice(1) })
  t.same(fewer.where['web@7.service'], [1], 'the last instance takes the place of a destroyed one')
  t.end()
})

t.test('the limit counts only instances of the same template', (t) => {
  const units = [
    web(1, 1),
    web(2, 1),
    unit('web@x@y.service', { maxPerMachine: 1 }),
    unit('web.service', { maxPerMachine: 1 }),
    unit('webs@1.service', { maxPerMachine: 1 }),
    ...[1, 2].map((n) => unit(`a\\x2db@${n}.service`, { maxPerMachine: 1 })),
  ]
  const { where } = applyPlan({ machines: [machine(1)], units, placements: [] })
  t.same(Object.keys(where).toSorted(), [
    'a\\x2db@1.service',
    'web.service',
    'web@1.service',
    'webs@1.service',
  ])
  t.end()
})

t.test('a limit set by one instance also applies to instances that set no limit', (t) => {
  const limited = web(1, 1)
  const older = web(2)
  const snapshot = {
    machines: [machine(1)],
    units: [limited, older],
    placements: placementsOn(1, [limited]),
  }
  const { where, after } = applyPlan(snapshot)
  t.same(where, { 'web@1.service': [1] })
  t.equal(
    placementReasons(after, older)[0]?.text,
    'MaxPerMachine=1 in the file of another instance: the machine has another instance of web@.service',
  )
  t.same(applyPlan({ ...snapshot, placements: placementsOn(1, [older]) }).where, {
    'web@2.service': [1],
  })
  t.end()
})

t.test('if a new file lowers the limit, the surplus instances leave, the last ones first', (t) => {
  const units = [1, 2, 3, 4].map((n) => web(n, 2))
  // `previousNeeds` says that the unit's file has changed since the unit was placed.
  const placements = placementsOn(1, units).map((each) => ({ ...each, previousNeeds: noNeeds }))
  const { where } = applyPlan({ machines: [machine(1)], units, placements })
  t.same(where, { 'web@1.service': [1], 'web@2.service': [1] })
  const moved = applyPlan({ machines: [machine(1), machine(2)], units, placements })
  t.same(moved.where, { ...where, 'web@3.service': [2], 'web@4.service': [2] })

  const onlyFirstLimited = [web(1, 1), web(2), web(3)]
  const changedPlacements = placementsOn(1, onlyFirstLimited).map((each, at) =>
    at === 0 ? { ...each, previousNeeds: noNeeds } : each,
  )
  const result = applyPlan({
    machines: [machine(1)],
    units: onlyFirstLimited,
    placements: changedPlacements,
  })
  t.same(
    result.where,
    { 'web@2.service': [1], 'web@3.service': [1] },
    'only the instance with the new file leaves',
  )
  t.end()
})

t.test(
  'an instance that has ended does not count towards the limit until it is started again',
  (t) => {
    const ended = { ...web(1, 1), endedOnMachine: id(1) }
    const units = [ended, web(2, 1), web(3, 1)]
    const first = applyPlan({ machines: [machine(1)], units, placements: placementsOn(1, [ended]) })
    t.same(first.where, { 'web@1.service': [1], 'web@2.service': [1] })
    // A unit that is started again is checked like one whose file has changed.
    const placements = first.after.placements.map((each) =>
      each.unit === ended.name ? { ...each, previousNeeds: noNeeds } : each,
    )
    const again = applyPlan({ ...first.after, units: [web(1, 1), web(2, 1)], placements })
    t.same(again.where, { 'web@2.service': [1] })
    t.end()
  },
)

t.test('the limit refuses a waiting instance, but not one that has ended', (t) => {
  const ended = { ...web(2, 1), endedOnMachine: id(2) }
  const dependent = unit('dependent.service', { machineOf: [ended.name] })
  const units = [web(1, 1), ended, web(3, 1), dependent]
  const machines = [{ ...machine(1), engineDown: true as const }, machine(2, {}, 'lost')]
  const placements = [...placementsOn(1, units.slice(0, 1)), ...placementsOn(2, [ended, dependent])]
  const { unplaced } = plan({ machines, units, placements })
  t.same(unplaced.get(ended.name), { engineDown: 1 })
  t.same(unplaced.get(unitName('web@3.service')), { maxPerMachine: 1 })
  t.end()
})

t.test('an instance may replace another one on a full machine', (t) => {
  const old = web(1, 1)
  const next = unit('web@2.service', { maxPerMachine: 1, replaces: ['web@1.service'] })
  const snapshot = {
    machines: [machine(1)],
    units: [old, next],
    placements: placementsOn(1, [old]),
  }
  t.same(applyPlan(snapshot).where, { 'web@2.service': [1] })
  t.ok(plan(snapshot).unplaced.has(unitName('web@1.service')))
  t.end()
})

t.test('plans respect the limit after any sequence of cluster changes', async () => {
  const limited = fc
    .tuple(unitArbitrary, fc.constantFrom(undefined, 1, 2))
    .map(([each, maxPerMachine]) => ({ ...each, rules: { ...each.rules, maxPerMachine } }))
  await fc.assert(
    fc.property(histories(limited), (history) => void compareSchedulers(history)),
    { numRuns: 100 },
  )
})
