/** Replicas that have piled up spread again in a rolling update. */
import t from 'tap'
import { noNeeds, type Needs } from '../../../src/base/units/resources.ts'
import { eachMachine, type PlacementRules } from '../../../src/base/units/placement-rules.ts'
import { plan } from '../../../src/core/placement/plan.ts'
import { checkPlan } from '../../../src/core/placement/verify.ts'
import { gib, id, machine, threeMachines, unit } from './fixture.ts'

interface Options {
  readonly rules?: Partial<PlacementRules>
  readonly needs?: Partial<Needs>
  readonly machines?: typeof threeMachines
  /** The number of replicas whose turn it is. */
  readonly inTurn?: number
}

/** `where` has the machine of each replica. Returns the machines that replicas leave. */
function leaving(where: readonly number[], options: Options = {}): number[] {
  const { rules = { spread: [eachMachine] }, machines = threeMachines, inTurn = Infinity } = options
  const units = where.map((_, at) => unit(`web@${at}.service`, rules, true, options.needs))
  const update = { previousNeeds: noNeeds, isDisplaceable: true, mayMove: true } as const
  const placements = units.map(({ name }, at) => ({
    unit: name,
    machine: id(where[at]!),
    ...(at < inTurn && update),
  }))
  const snapshot = { machines, units, placements }
  const { decisions } = plan(snapshot)
  t.same(checkPlan(snapshot, decisions), [])
  const displaced = decisions.filter(({ kind }) => kind === 'displace')
  t.equal(decisions.length, 2 * displaced.length, 'each of them gets another machine')
  return displaced.map((each) => Number.parseInt(each.machine, 16)).toSorted((a, b) => a - b)
}

t.test('a replica leaves a crowded machine only in its turn', async (t) => {
  t.same(leaving([1, 1, 1], { inTurn: 0 }), [])
  t.same(leaving([1, 1, 1], { inTurn: 1 }), [1])
  t.same(leaving([1, 1, 1], { inTurn: 1, rules: {} }), [1], 'also without Spread=')
})

t.test('no more replicas leave than an even spread needs', async (t) => {
  t.same(leaving([1, 2, 3]), [])
  t.same(leaving([1, 1, 2, 3]), [])
  t.same(leaving([1, 1, 1]), [1, 1])
  t.same(leaving([1, 1, 1, 2, 2, 2]), [1, 2])
})

t.test('the labels of Spread= count before machines', async (t) => {
  const machines = ['a', 'a', 'a', 'b'].map((zone, at) => machine(at + 1, { zone }))
  const rules = { spread: ['zone', eachMachine] }
  t.same(leaving([1, 2, 4, 4], { machines, rules }), [])
  t.equal(leaving([1, 2], { machines, rules }).length, 1)
})

t.test('a replica stays if it has data, is packed, or has no better machine', async (t) => {
  t.same(leaving([1, 1], { rules: { strategy: 'pack' } }), [])
  t.same(leaving([1, 1], { rules: { machineId: id(1) } }), [])
  const small = { ...machine(2), capacity: { memoryBytes: gib / 2, nanoCpus: 0 } }
  t.same(leaving([1, 1], { machines: [machine(1), small], needs: { memoryBytes: gib } }), [])
  const draining = machine(2, {}, 'ready', 'replacing')
  t.same(leaving([1, 1], { machines: [machine(1), draining, machine(3, {}, 'lost')] }), [])
  t.same(leaving([1, 1], { needs: { volumes: ['data'] } }), [])
})
