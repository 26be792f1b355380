import assert from 'node:assert/strict'
import t from 'tap'
import { UnitTable } from '../../../src/base/units/unit-table.ts'
import { fc } from '../../support/fast-check.ts'

interface Row {
  readonly unit: string
  readonly value: number
}

const isEven = ({ value }: Row): boolean => value % 2 === 0
const valueOf = ({ value }: Row): number => value

t.test('after each change, a query gives the same result as a scan of all rows', async (t) => {
  const change = fc.tuple(fc.nat(20), fc.array(fc.nat(9), { maxLength: 3 }))
  const property = fc.property(fc.array(change, { minLength: 50 }), (changes) => {
    const table = new UnitTable<Row>(({ unit }) => unit)
    const byNumber: Row[][] = []
    for (const [number, values] of changes) {
      const unit = `web@${number}.service`
      byNumber[number] = values.map((value) => ({ unit, value }))
      table.set(unit, byNumber[number])
      const all = byNumber.flat()
      assert.deepEqual(table.all, all)
      assert.deepEqual(table.of(unit), byNumber[number])
      assert.deepEqual(table.where(isEven), all.filter(isEven))
      assert.deepEqual(table.groupedBy(valueOf), Map.groupBy(all, valueOf))
      assert.equal(table.lowest(valueOf), all.toSorted((a, b) => a.value - b.value)[0])
    }
  })
  await fc.assert(property, { numRuns: 20 })
  t.pass()
})
