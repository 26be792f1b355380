import t from 'tap'
import { runWithoutYielding } from '../../../../src/base/concurrency/parts.ts'
import type { Decision } from '../../../../src/core/placement/decisions.ts'
import { InstanceMoves } from '../../../../src/node/leader/placement/instance-moves.ts'
import type { SchedulerRecords } from '../../../../src/node/leader/placement/scheduler-updater.ts'
import { JobHarness } from '../../workloads/jobs/job-harness.ts'

/** Each plan removes the running instance of a real job controller from its machine. */
async function startPlanning() {
  const harness = new JobHarness(1)
  harness.runMs = () => 1e9
  await harness.start(1)
  await harness.time.runFor(1000)
  const { unit, machine } = harness.runs[0]!
  const viewOf = (value: object) => ({ get: () => ({ value }) })
  const moves = new InstanceMoves({
    clock: harness.clock,
    records: {
      units: viewOf(unit),
      placements: viewOf({ machine }),
      machines: viewOf({ status: 'ready' }),
    } as unknown as SchedulerRecords,
    updater: () => ({ placementsOnOtherMachines: () => [] }),
    mayMove: (...args) => harness.controller.mayMove(...args),
  })
  const reason = { kind: 'drained' }
  const decision = { kind: 'unplace', unit: unit.name, machine, reason } as Decision
  const planKeepsMove = () => runWithoutYielding(moves.withoutPostponed([decision])).length === 1
  return { harness, planKeepsMove, mayCommit: () => !moves.mustWait(decision) }
}

t.test('if plans stay slow, a plan uses the answer to the previous question', async (t) => {
  const { harness, planKeepsMove, mayCommit } = await startPlanning()
  for (const expected of [false, false, true]) {
    t.equal(planKeepsMove(), expected)
    await harness.time.runFor(2500)
  }
  t.ok(mayCommit())
  t.notOk(planKeepsMove() && planKeepsMove(), 'later plans need a new answer')
})

t.test('a row that has ended during a stall of the leader does not move', async (t) => {
  const { harness, planKeepsMove } = await startPlanning()
  t.notOk(planKeepsMove())
  await harness.time.runFor(30_000)
  harness.runs[0]!.hasEnded = true
  t.notOk(planKeepsMove())
})
