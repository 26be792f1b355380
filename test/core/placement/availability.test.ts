/** `MinAvailable=`: enough instances of a template stay available. */
import t from 'tap'
import { unitName } from '../../../src/base/ids.ts'
import { plan } from '../../../src/core/placement/plan.ts'
import { Scheduler } from '../../../src/core/placement/scheduler.ts'
import { gib, id, machine, threeMachines, unit } from './fixture.ts'

const big = { memoryBytes: 3 * gib }

t.test(
  'units that must stop before moving are moved one at a time, so that enough stay available',
  async (t) => {
    const dbUnit = (n: number) => unit(`db@${n}.service`, { fencing: 'stop', minAvailable: 2 })
    const units = [dbUnit(1), dbUnit(2), dbUnit(3)]
    // The units have `Fencing=stop`, and still run on machine 1, which is being drained.
    const fence = { isLeaving: false, hasStopped: false }
    const placements = units.map(({ name }) => ({
      unit: name,
      machine: id(1),
      fence,
      isRunning: true,
    }))
    const machines = [machine(1, {}, 'ready', 'replacing'), machine(2)]
    const { decisions } = plan({ machines, units, placements })
    t.match(decisions, [{ kind: 'stopFirst', unit: 'db@1.service' }])
    t.equal(decisions.length, 1, 'one at a time')
    const whileStarting = [
      { unit: unitName('db@1.service'), machine: id(2), fence, isRunning: false },
      ...placements.slice(1),
    ]
    t.same(
      plan({ machines, units, placements: whileStarting }).decisions,
      [],
      'no other unit leaves until the new copy runs',
    )
    const onceStarted = [{ ...whileStarting[0]!, isRunning: true }, ...placements.slice(1)]
    t.match(plan({ machines, units, placements: onceStarted }).decisions, [
      { kind: 'stopFirst', unit: 'db@2.service' },
    ])
    const pastDeadline = [machine(1, {}, 'ready', 'now'), machine(2)]
    t.equal(
      plan({ machines: pastDeadline, units, placements }).decisions.length,
      3,
      'after the drain deadline all leave',
    )
  },
)

t.test('the scheduler needs the run states of instances only while a unit is waiting', (t) => {
  const scheduler = new Scheduler()
  const instances = [1, 2, 3].map((n) =>
    unit(`w@${n}.service`, { minAvailable: 2, priority: 10 }, true, big),
  )
  const placements = instances.map(({ name }, at) => ({ unit: name, machine: id(at + 1) }))
  scheduler.update({ machines: threeMachines, units: instances, placements })
  scheduler.plan({ runStates: new Map(), movesMax: undefined })
  t.same(scheduler.placementsToCheck(), [], 'no run state is requested if no unit waits')
  scheduler.update({ units: [unit('high.service', { priority: 90 }, true, big)] })
  t.equal(scheduler.placementsToCheck().length, 3)
  const runStates = new Map(
    placements.map((each, at) => [`${each.machine}/${each.unit}`, at === 0]),
  )
  const noPreemption = { decisions: [], waitsForCapacity: true }
  t.match(
    scheduler.plan({ runStates, movesMax: undefined }),
    noPreemption,
    'no unit is preempted while too few instances run',
  )
  const allRunning = new Map([...runStates.keys()].map((key) => [key, true]))
  const { decisions, waitsForCapacity } = scheduler.plan({
    runStates: allRunning,
    movesMax: undefined,
  })
  t.same([decisions.length, waitsForCapacity], [2, false], 'when all run, one is preempted')
  t.end()
})
