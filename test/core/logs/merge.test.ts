import t from 'tap'
import { mergeByTime } from '../../../src/core/logs/merge.ts'
import { fc } from '../../support/fast-check.ts'

const timeOf = ({ time }: { readonly time: number }): number => time
const sequences = fc
  .array(fc.array(fc.nat(20)), { maxLength: 12 })
  .map((all) => all.map((times, sequence) => times.map((time, at) => ({ time, sequence, at }))))

t.test('sequences that are in order are merged like a stable sort', async (t) => {
  await fc.assert(
    fc.property(sequences, (all) => {
      const sorted = all.map((items) => items.toSorted((a, b) => a.time - b.time))
      const expected = sorted.flat().toSorted((a, b) => a.time - b.time)
      return JSON.stringify([...mergeByTime(sorted, timeOf)]) === JSON.stringify(expected)
    }),
  )
  t.pass()
})

t.test('each sequence keeps its order, whatever its times are', async (t) => {
  await fc.assert(
    fc.property(sequences, (all) => {
      const merged = [...mergeByTime(all, timeOf)]
      const bySequence = merged.toSorted((a, b) => a.sequence - b.sequence)
      return JSON.stringify(bySequence) === JSON.stringify(all.flat())
    }),
  )
  t.pass()
})
