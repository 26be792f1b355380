import t from 'tap'
import { gib, id, machine, applyPlan, unit, placementReasons } from '../fixture.ts'

t.test('no unit is placed on a machine whose container engine does not answer', async (t) => {
  const silent = { ...machine(1), engineDown: true as const }
  const units = [unit('a.service'), unit('b.service')]
  const snapshot = { machines: [silent, machine(2)], units, placements: [] }
  t.same(applyPlan(snapshot).where, { 'a.service': [2], 'b.service': [2] })
  t.same(
    applyPlan({ ...snapshot, machines: [silent] }).where,
    {},
    'the units wait if there is no other machine',
  )
  t.match(placementReasons(snapshot, unit('a.service')), [
    { verdict: 'refused', text: 'the container engine of the machine does not answer' },
    { verdict: 'possible' },
  ])
})

t.test('no unit is preempted on a machine that cannot start containers', async (t) => {
  const low = unit('low.service', { priority: 10 }, true, { memoryBytes: 4 * gib })
  const [full, high] = ['full.service', 'high.service'].map((name) =>
    unit(name, { priority: 90 }, true, { memoryBytes: 4 * gib }),
  )
  const placements = [
    { unit: low.name, machine: id(1) },
    { unit: full!.name, machine: id(2) },
  ]
  for (const condition of [{ engineDown: true as const }, { readonlyFilesystem: true as const }]) {
    const machines = [{ ...machine(1), ...condition }, machine(2)]
    const { where } = applyPlan({ machines, units: [low, full!, high!], placements })
    t.same(where, { 'low.service': [1], 'full.service': [2] })
  }
})

t.test('if the engine is down, running units stay and waiting units move', async (t) => {
  const silent = { ...machine(1), engineDown: true as const }
  const units = [unit('runs.service'), unit('waits.service')]
  const placements = [
    { unit: units[0]!.name, machine: id(1) },
    { unit: units[1]!.name, machine: id(1), isMoving: true },
  ]
  const snapshot = { machines: [silent, machine(2)], units, placements }
  t.same(applyPlan(snapshot).where, { 'runs.service': [1], 'waits.service': [1, 2] })
  const currentMachine = placementReasons(snapshot, units[0]!).find(
    ({ verdict }) => verdict === 'placed',
  )
  t.match(currentMachine?.text, /it is placed here, although the container engine/)
})
