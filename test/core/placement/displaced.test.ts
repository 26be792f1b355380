/** A unit may no longer run on its machine. Here, `web` now needs machine 2. */
import t from 'tap'
import { runWithoutYielding } from '../../../src/base/concurrency/parts.ts'
import { Explainer } from '../../../src/core/placement/explain.ts'
import { plan } from '../../../src/core/placement/plan.ts'
import type { Displacement, SchedulerUnit, Snapshot } from '../../../src/core/placement/types.ts'
import { checkPlan } from '../../../src/core/placement/verify.ts'
import { noNeeds } from '../../../src/base/units/resources.ts'
import { gib, id, machine, unit } from './fixture.ts'

const machines = [machine(1), machine(2)]
const web = unit('web@1.service', { machineId: id(2) })
const on = (n: number, { name }: SchedulerUnit) => ({ unit: name, machine: id(n) })
const changed = { ...on(1, web), previousNeeds: noNeeds }

function decisionsOf(changes: Partial<Snapshot>): string[] {
  const snapshot = { machines, units: [web], placements: [], ...changes }
  const { decisions } = plan(snapshot)
  t.same(checkPlan(snapshot, decisions), [])
  return decisions.map((each) => `${each.kind} ${each.unit} ${Number.parseInt(each.machine, 16)}`)
}

t.test('a placement is displaced only if its container can keep running', async (t) => {
  const placements = [{ ...changed, isDisplaceable: true } as const]
  t.same(decisionsOf({ placements }), ['displace web@1.service 1'])
  t.same(decisionsOf({ placements: [changed] }), [
    'unplace web@1.service 1',
    'place web@1.service 2',
  ])
})

t.test('a unit with a follower is not displaced, but leaves at once', async (t) => {
  const follower = unit('log.service', { machineOf: [web.name] })
  const placements = [{ ...changed, isDisplaceable: true } as const, on(1, follower)]
  t.equal(decisionsOf({ units: [web, follower], placements })[0], 'unplace web@1.service 1')
})

t.test(
  'a displaced unit is placed when its turn comes, and leaves once it is replaced',
  async (t) => {
    const at = (displaced: Displacement, ...others: Snapshot['placements']) =>
      decisionsOf({ placements: [{ ...on(1, web), displaced }, ...others] })
    t.same(at('begun'), [])
    t.same(at('replacing'), ['place web@1.service 2'])
    t.same(at('replacing', on(2, web)), [])
    t.same(at('replaced', on(2, web)), ['unplace web@1.service 1'])
    t.same(at('replaced'), ['place web@1.service 2'], 'the replacement has since failed')
    t.same(at('stopped'), ['unplace web@1.service 1', 'place web@1.service 2'])
    t.same(at('distrusted'), ['unplace web@1.service 1', 'place web@1.service 2'])
    t.same(at('distrusted', on(2, web)), ['unplace web@1.service 1'])
  },
)

/** The old container of `web` reserves 3 of the 4 GiB of machine 1. */
const holdingMemory = (displaced: Displacement) => ({
  placements: [{ ...on(1, web), displaced }],
  leaving: [{ ...on(1, web), needs: { ...noNeeds, memoryBytes: 3 * gib } }],
})

t.test('a displaced placement keeps the reservation of its old file', async (t) => {
  const large = unit('large.service', { machineId: id(1) }, true, { memoryBytes: 2 * gib })
  t.same(decisionsOf({ units: [web, large], ...holdingMemory('begun') }), [])
})

t.test('"why" does not report a displaced container as a temporary obstacle', async (t) => {
  const large = unit('large.service', { machineId: id(1) }, true, { memoryBytes: 2 * gib })
  const reasonAt = (displaced: Displacement) => {
    const snapshot = { machines, units: [web, large], ...holdingMemory(displaced) }
    const reasons = runWithoutYielding(Explainer.fromSnapshotYielding(snapshot)).why(large)
    return reasons.find((each) => each.machine === id(1))
  }
  t.match(reasonAt('replacing'), { text: /MiB are free$/, isTemporary: undefined, remedy: /add a/ })
  t.match(reasonAt('replaced'), { text: /being stopped/, isTemporary: true })
})

t.test('a unit preempts others instead of waiting for a displaced container', async (t) => {
  const needs = { memoryBytes: 3 * gib }
  const batch = unit('batch.service', {}, true, needs)
  const urgent = unit('urgent.service', { priority: 100 }, true, needs)
  const at = (displaced: Displacement) => {
    const { placements, leaving } = holdingMemory(displaced)
    const units = [web, batch, urgent]
    return decisionsOf({ units, placements: [...placements, on(2, batch)], leaving })
  }
  t.same(at('begun'), ['unplace batch.service 2', 'place urgent.service 2'])
  t.ok(at('replacing').includes('place urgent.service 2'))
  t.notOk(at('stopped').includes('place urgent.service 2'), 'the capacity will soon be free')
})

t.test('a fenced unit returns only to the machine of its displaced container', async (t) => {
  const writer = unit('writer.service', { fencing: 'stop' })
  const fence = { isLeaving: false, hasStopped: false }
  const placements = [{ ...on(2, writer), displaced: 'unchanged', fence } as const]
  const snapshot = { machines, units: [writer], placements }
  t.same(decisionsOf(snapshot), ['place writer.service 2'])
  const refused = [{ rule: 'old-copy' }]
  t.match(checkPlan(snapshot, [{ kind: 'place', ...on(1, writer) }]), refused)
  const stop = { kind: 'stopFirst', ...on(2, writer), reason: { kind: 'moved' } } as const
  t.match(checkPlan(snapshot, [stop, { kind: 'place', ...on(2, writer) }]), refused)
})
