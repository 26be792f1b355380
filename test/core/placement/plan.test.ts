/** Invariants of every plan, checked with examples and with random clusters. */
import t from 'tap'
import { unitName } from '../../../src/base/ids.ts'
import type { PlacementRules } from '../../../src/base/units/placement-rules.ts'
import { plan } from '../../../src/core/placement/plan.ts'
import type { Snapshot } from '../../../src/core/placement/types.ts'
import { afterPlan, checkPlacements, checkPlan } from '../../../src/core/placement/verify.ts'
import { fc } from '../../support/fast-check.ts'
import { gib, id, machine, applyPlan, threeMachines, unit } from './fixture.ts'

const names = ['a', 'b', 'c', 'd', 'e', 'f'].map((name) => `${name}.service`)

const rulesArbitrary = fc.record({
  machineId: fc.option(fc.integer({ min: 1, max: 4 }).map(id), { nil: undefined, freq: 6 }),
  global: fc.boolean(),
  machineOf: fc.subarray(names, { maxLength: 2 }),
  conflicts: fc.subarray(['a.*', 'b.service', '[cd].service', '?.service'], { maxLength: 1 }),
  replaces: fc.subarray(['a.service', 'e.*'], { maxLength: 1 }),
  metadata: fc.constantFrom<Record<string, string[]>>({}, {}, { k: ['x'] }, { k: ['x', 'y'] }),
  excludedMachineIds: fc.constantFrom<readonly string[]>([], [], [], [id(1)]),
  excludedMetadata: fc.constantFrom<PlacementRules['excludedMetadata']>(
    [],
    [],
    [],
    [{ key: 'k', value: 'x' }],
  ),
  spread: fc.subarray(['k', 'none', '@machine'], { maxLength: 2 }),
  prefer: fc.array(
    fc.record({
      key: fc.constant('k'),
      value: fc.constantFrom('x', 'y'),
      weight: fc.integer({ min: -100, max: 100 }),
    }),
    { maxLength: 2 },
  ),
  strategy: fc.constantFrom('spread', 'pack'),
  priority: fc.constantFrom(50, 50, 55, 90, 10),
  fencing: fc.constantFrom('keep', 'keep', 'stop'),
  fencingTimeoutMs: fc.constant(2000),
  fencingGraceMs: fc.constant(0),
  minAvailable: fc.constantFrom(0, 0, 1, 2),
  maxPerMachine: fc.constant(undefined),
  group: fc.constant(undefined),
})

const snapshotArbitrary = fc.record({
  machines: fc.array(
    fc.record({
      k: fc.constantFrom('x', 'y', 'z'),
      status: fc.constantFrom('ready', 'ready', 'lost'),
      drain: fc.constantFrom('none', 'none', 'none', 'replacing', 'now'),
    }),
    { maxLength: 4 },
  ),
  rules: fc.array(rulesArbitrary, { minLength: 6, maxLength: 6 }),
  wanted: fc.array(fc.boolean(), { minLength: 6, maxLength: 6 }),
  needs: fc.array(
    fc.record({
      memoryBytes: fc.constantFrom(0, 0, gib, 2 * gib, 3 * gib, 5 * gib),
      nanoCpus: fc.constantFrom(0, 0, 1e9, 2e9),
      ports: fc.constantFrom(
        [],
        [],
        [{ port: '80/tcp', ip: '' }],
        [{ port: '80/tcp', ip: '10.0.0.1' }],
      ),
    }),
    { minLength: 6, maxLength: 6 },
  ),
  placed: fc.array(
    fc.tuple(
      fc.integer({ min: 0, max: 5 }),
      fc.integer({ min: 1, max: 4 }),
      fc.record({ isLeaving: fc.boolean(), hasStopped: fc.boolean() }),
    ),
  ),
})

t.test('a global unit runs on every allowed machine, and stays on a lost one', (t) => {
  const units = [unit('agent.service', { global: true, conflicts: ['db.service'] })]
  const machines = [machine(1), machine(2), machine(3)]
  const first = applyPlan({ machines, units, placements: [] })
  t.same(first.where['agent.service'], [1, 2, 3])
  const lost = { ...first.after, machines: [machine(1), machine(2, {}, 'lost'), machine(3)] }
  t.same(plan(lost).decisions, [], 'the placement on the lost machine is left alone')
  t.same(plan(first.after).decisions, [])
  t.end()
})

t.test('a unit that should not run or does not exist is taken off its machine', (t) => {
  const placements = [
    { unit: unitName('a.service'), machine: id(1) },
    { unit: unitName('ghost.service'), machine: id(2) },
    { unit: unitName('b.service'), machine: id(9) },
  ]
  const units = [unit('a.service', {}, false), unit('b.service')]
  t.same(applyPlan({ machines: threeMachines, units, placements }).where, { 'b.service': [1] })
  t.end()
})

t.test(
  'in any cluster, each prefix of a plan satisfies the rules, and a second plan is empty',
  async () => {
    await fc.assert(
      fc.property(snapshotArbitrary, ({ machines, rules, wanted, placed, needs }) => {
        const units = names.map((name, at) => {
          const own = rules[at] as PlacementRules
          // Remove the combinations of rules that are refused at submit (as in fleet), because the scheduler never sees
          // them.
          const machineOf = own.global ? [] : own.machineOf.filter((peer) => peer !== name)
          const replaces = own.global || own.conflicts.length > 0 ? [] : own.replaces
          return unit(name, { ...own, machineOf, replaces }, wanted[at], needs[at])
        })
        const seen = new Set<string>()
        const placements = placed.flatMap(([unitIndex, machineNumber, fence]) => {
          const key = `${unitIndex} ${machineNumber}`
          if (seen.has(key)) return []
          seen.add(key)
          const placement = {
            unit: unitName(names[unitIndex] as string),
            machine: id(machineNumber),
            isRunning: machineNumber % 2 === 0,
            isMoving: unitIndex % 3 === 0,
          }
          const { fencing, global } = rules[unitIndex] as PlacementRules
          return [fencing === 'stop' && !global ? { ...placement, fence } : placement]
        })
        const snapshot: Snapshot = {
          machines: machines.map(({ k, status, drain }, at) =>
            machine(at + 1, { k }, status as 'ready', drain as 'none'),
          ),
          units,
          placements,
        }
        const { decisions } = plan(snapshot)
        const after = afterPlan(snapshot, decisions)
        return (
          checkPlan(snapshot, decisions).length === 0 &&
          checkPlacements(after).length === 0 &&
          plan(after).decisions.length === 0
        )
      }),
      { numRuns: 3000 },
    )
  },
)
