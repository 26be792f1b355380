import t from 'tap'
import { capacityOf, findCapacityLabelProblem } from '../../../src/core/units/capacity.ts'

const gib = 2 ** 30
const capacityWith = (metadata: Record<string, string>) =>
  capacityOf({ cpus: 8, memoryBytes: 16 * gib, metadata })

t.test('labels set how much of a machine may be reserved', async (t) => {
  t.same(capacityWith({ disk: 'ssd' }), { memoryBytes: 16 * gib, nanoCpus: 8e9 })
  const less = capacityWith({ 'capacity.memory': '12g', 'capacity.cpus': '6.5' })
  t.same(less, { memoryBytes: 12 * gib, nanoCpus: 6.5e9 })
  const more = capacityWith({ 'capacity.memory': '150%', 'capacity.cpus': '400%' })
  t.same(
    more,
    { memoryBytes: 24 * gib, nanoCpus: 32e9 },
    'labels can set more capacity than the machine has',
  )
  t.same(capacityWith({ 'capacity.memory': '0', 'capacity.cpus': '0%' }), {
    memoryBytes: 0,
    nanoCpus: 0,
  })
})

t.test('an unreadable capacity label is refused, and has no effect if stored', async (t) => {
  for (const value of ['', 'much', '-1g', '99999%', '1e3%', '%']) {
    t.match(
      findCapacityLabelProblem('capacity.memory', value),
      /expected a size, such as 48g/,
      value,
    )
    t.equal(capacityWith({ 'capacity.memory': value }).memoryBytes, 16 * gib)
  }
  t.match(findCapacityLabelProblem('capacity.cpus', 'x'), /expected a number of processors/)
  t.equal(findCapacityLabelProblem('capacity.cpus', '12.5'), undefined)
  t.equal(findCapacityLabelProblem('disk', 'much'), undefined)
})
