import t from 'tap'
import { runWithoutYielding } from '../../../src/base/concurrency/parts.ts'
import type { SchedulerMachine, Snapshot } from '../../../src/core/placement/types.ts'
import {
  type WakeInput,
  wakePlanYielding,
  wakesMax,
} from '../../../src/core/placement/wake-plan.ts'
import { gib, id, machine, unit } from './fixture.ts'

const off = (n: number, changes: Partial<SchedulerMachine> = {}): SchedulerMachine => ({
  ...machine(n, {}, 'lost'),
  power: 'off',
  ...changes,
})
const range = (count: number): number[] => Array.from({ length: count }, (_, at) => at + 1)
const unitsNeedingGib = (gibs: number, count: number) =>
  range(count).map((n) => unit(`app@${n}.service`, {}, true, { memoryBytes: gibs * gib }))

const planOf = (snapshot: Partial<Snapshot>, input: Partial<WakeInput> = {}) =>
  runWithoutYielding(
    wakePlanYielding(
      { machines: [], units: [], placements: [], ...snapshot },
      { starting: new Set(), unreachable: new Set(), heldBack: [], ...input },
    ),
  )
const woken = (...args: Parameters<typeof planOf>): number[] =>
  planOf(...args).wakes.map((wake) => Number.parseInt(wake.machine, 16))

t.test('only as many machines are woken as the waiting units need', async (t) => {
  const machines = [machine(1), off(2), off(3), off(4)]
  t.same(woken({ machines, units: unitsNeedingGib(2, 2) }), [])
  t.same(woken({ machines, units: unitsNeedingGib(2, 4) }), [2])
  t.same(woken({ machines, units: unitsNeedingGib(2, 5) }), [2, 3])
  t.same(woken({ machines, units: unitsNeedingGib(5, 1) }), [], 'an oversized unit wakes nothing')
  const large = off(5, { capacity: { memoryBytes: 16 * gib, nanoCpus: 2e9 } })
  t.same(woken({ machines: [...machines, large], units: unitsNeedingGib(2, 7) }), [5])
  const farm = range(2 * wakesMax).map((n) => off(n))
  t.equal(woken({ machines: farm, units: unitsNeedingGib(4, 100) }).length, wakesMax)
})

t.test(
  'held-back job instances wake machines as if they were copies of the waiting instance',
  async (t) => {
    const machines = range(4).map((n) => off(n))
    const [like, ...names] = unitsNeedingGib(4, 3).map(({ name }) => name)
    const heldBack = [{ job: 'app', like: like!, names }]
    t.same(woken({ machines, units: unitsNeedingGib(4, 1) }, { heldBack }), [1, 2, 3])
    t.same(
      woken({ machines, units: unitsNeedingGib(5, 1) }, { heldBack }),
      [],
      'oversized instances wake no machine',
    )
    t.same(woken({ machines }, { heldBack }), [], 'the instance was deleted meanwhile')
    const inGroup = unit(like!, { group: 'row-1' }, true, { memoryBytes: 4 * gib })
    t.same(woken({ machines, units: [inGroup] }, { heldBack }), [1], 'a group member is not copied')
  },
)

t.test('the placement rules of the waiting units decide which machines are woken', async (t) => {
  const machines = [off(1), off(2), off(3, { metadata: { gpu: 'yes' } })]
  const gpu = unit('gpu.service', { metadata: { gpu: ['yes'] } })
  t.same(woken({ machines, units: [unit('any.service'), gpu] }), [3], 'one machine takes both')
  const rivals = ['a', 'b'].map((name) => unit(`db-${name}.service`, { conflicts: ['db-*'] }))
  t.same(woken({ machines, units: rivals }), [1, 2])
  const withVolume = unit('db.service', {}, true, { volumes: ['data'] })
  const volumes = [{ name: 'data', machine: id(2) }]
  t.same(woken({ machines, units: [withVolume], volumes }), [2])
  const placements = [{ unit: withVolume.name, machine: id(2) }]
  t.same(
    woken({ machines, units: [withVolume], volumes, placements }),
    [2],
    'the machine is also woken if the unit is still placed there',
  )
})

t.test('a global unit wakes no machine, but takes capacity on a woken one', async (t) => {
  const everywhere = unit('agent.service', { global: true, priority: 90 }, true, {
    memoryBytes: 2 * gib,
  })
  const machines = [off(1), off(2)]
  t.same(woken({ machines, units: [everywhere] }), [])
  t.same(woken({ machines, units: [everywhere, ...unitsNeedingGib(2, 2)] }), [1, 2])
})

t.test('lost, drained and unreachable machines are not woken', async (t) => {
  const machines = [machine(1, {}, 'lost'), off(2, { drain: 'replacing' }), off(3), off(4)]
  t.same(woken({ machines, units: unitsNeedingGib(4, 4) }, { unreachable: new Set([id(3)]) }), [4])
})

t.test('no machine is woken if capacity will be free soon', async (t) => {
  const units = unitsNeedingGib(4, 1)
  t.same(woken({ machines: [off(1), off(2, { power: 'waking' })], units }), [])
  const machines = [off(1), { ...machine(2), engineDown: true } as const]
  t.same(woken({ machines, units }), [1])
  const whileStarting = planOf({ machines, units }, { starting: new Set([id(2)]) })
  t.same(whileStarting, { wakes: [], reserved: new Set([id(2)]) }, 'a starting engine is awaited')
  const { name, needs } = unitsNeedingGib(4, 2)[1]!
  const leaving = [{ unit: name, machine: id(2), needs }]
  t.same(
    woken({ machines: [off(1), machine(2)], units, leaving }),
    [],
    'a stopping unit is awaited',
  )
})

t.test('a machine is woken for a fenced unit that must leave its machine', async (t) => {
  const alone = unit('alone.service', { fencing: 'stop' })
  const fence = { isLeaving: false, hasStopped: false }
  const placements = [{ unit: alone.name, machine: id(1), fence }]
  const machines = [machine(1, {}, 'ready', 'replacing'), off(2), off(3)]
  t.same(woken({ machines, units: [alone], placements }), [2])
})

t.test('a machine is woken for capacity that a displaced container still holds', async (t) => {
  const tooLarge = unit('web.service', {}, true, { memoryBytes: 512 * gib })
  const place = { unit: tooLarge.name, machine: id(1) }
  const snapshot = {
    machines: [machine(1), off(2)],
    units: [tooLarge, ...unitsNeedingGib(2, 1)],
    leaving: [{ ...place, needs: { ...tooLarge.needs, memoryBytes: 3 * gib } }],
  }
  t.same(woken({ ...snapshot, placements: [{ ...place, displaced: 'replacing' }] }), [2])
  t.same(woken(snapshot), [], 'a container that is being stopped frees its capacity soon')
})

t.test('a machine is not woken for instances whose job excludes it', async (t) => {
  const excluded = { ...unit('a@1.service'), excludedByJob: [id(1)] }
  t.same(woken({ machines: [off(1)], units: [excluded] }), [])
  t.same(woken({ machines: [off(1)], units: [excluded, unit('a@2.service')] }), [1])
})
