/** Units that have finished permanently stay where they are and are not placed again. */
import t from 'tap'
import { unitName } from '../../../src/base/ids.ts'
import { gib, id, machine, rebalance, applyPlan, threeMachines, unit } from './fixture.ts'

const name = 'job.service'
const ended = { ...unit(name), endedOnMachine: id(1) }
const placementsOn = (...numbers: readonly number[]) =>
  numbers.map((n) => ({ unit: unitName(name), machine: id(n) }))

t.test('an ended unit stays, whatever happens to its machine', async (t) => {
  const [, two, other] = threeMachines
  const machines = {
    ready: machine(1),
    lost: machine(1, {}, 'lost'),
    draining: machine(1, {}, 'ready', 'replacing'),
    'at the end of its drain': machine(1, {}, 'ready', 'now'),
  }
  for (const [what, first] of Object.entries(machines)) {
    const snapshot = {
      machines: [first, two!, other!],
      units: [ended],
      placements: placementsOn(1),
    }
    t.same(applyPlan(snapshot).where, { [name]: [1] }, what)
  }
})

t.test('an ended unit is not placed again after a restore, or after its machine has left', (t) => {
  t.same(applyPlan({ machines: threeMachines, units: [ended], placements: [] }).where, {})
  const snapshot = {
    machines: threeMachines.slice(1),
    units: [ended],
    placements: placementsOn(1),
  }
  t.same(applyPlan(snapshot).where, {})
  t.end()
})

t.test('an ended unit with several placements keeps the one where it ended', (t) => {
  t.same(
    applyPlan({ machines: threeMachines, units: [ended], placements: placementsOn(2, 1) }).where,
    {
      [name]: [1],
    },
  )
  t.same(
    applyPlan({ machines: threeMachines, units: [ended], placements: placementsOn(3, 2) }).where,
    {
      [name]: [2],
    },
  )
  t.end()
})

t.test('an ended unit moves only if another unit needs it through MachineOf=', (t) => {
  const dependent = unit('web.service', { machineOf: [name] })
  const machines = [machine(1, {}, 'lost'), machine(2)]
  const placements = [...placementsOn(1), { unit: unitName('web.service'), machine: id(1) }]
  const { where } = applyPlan({ machines, units: [ended, dependent], placements })
  t.ok(where[name]?.includes(2) && where['web.service']?.includes(2))
  const stopped = { ...dependent, wanted: false }
  t.same(applyPlan({ machines, units: [ended, stopped], placements }).where, { [name]: [1] })
  t.end()
})

t.test('an ended unit is not moved by a rebalance', (t) => {
  const needs = { memoryBytes: gib }
  const units = [ended, ...[1, 2].map((n) => unit(`web@${n}.service`, {}, true, needs))]
  const placements = [
    ...placementsOn(1),
    ...units.slice(1).map((each) => ({ unit: each.name, machine: id(1) })),
  ]
  const moves = rebalance({ machines: threeMachines, units, placements }, 10)
  t.notOk(moves.some((move) => move.unit === name))
  t.ok(moves.length > 0)
  t.end()
})
