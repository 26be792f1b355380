import t from 'tap'
import { runWithoutYielding } from '../../../src/base/concurrency/parts.ts'
import { findRow, rowBytesOf, RowsBuilder } from '../../../src/core/metrics/frame.ts'
import { type TableName, tables } from '../../../src/core/metrics/series.ts'
import { fc } from '../../support/fast-check.ts'

function stored(table: TableName, value: number | null): number | null | undefined {
  const builder = new RowsBuilder(table, 'sum')
  builder.add(7, [value])
  return findRow(table, runWithoutYielding(builder.build()), 7)?.[0]
}

t.test(
  'usage is stored with an error below 0.05 %, from a ten-thousandth of a core to 256 TiB',
  async (t) => {
    const values = fc.double({ min: 1e-4, max: 2 ** 48, noNaN: true })
    await t.resolves(
      fc.assert(
        fc.property(values, (value) => Math.abs(stored('units', value)! / value - 1) < 5e-4),
      ),
    )
    t.strictSame(
      [0, 1e-9, null].map((value) => stored('units', value)),
      [0, 0, null],
    )
    t.ok(
      stored('units', 1e30)! > 2 ** 48,
      'a value above the range is not stored as null or as a small number',
    )
  },
)

t.test('cluster-wide counts are stored exactly', async (t) => {
  t.strictSame([stored('cluster', 49_999), stored('cluster', null)], [49_999, null])
})

t.test('rows with the same key are combined, and null values are ignored', async (t) => {
  for (const [combine, expected] of [
    ['sum', [4, 8, null]],
    ['mean', [2, 8, null]],
  ] as const) {
    const builder = new RowsBuilder('units', combine)
    builder.add(2 ** 51, [1, null, null])
    builder.add(5, [100])
    builder.add(2 ** 51, [3, 8, null])
    const rows = runWithoutYielding(builder.build())
    t.strictSame(findRow('units', rows, 2 ** 51)?.slice(0, 3), expected)
    t.equal(findRow('units', rows, 5)?.[0], 100)
    t.equal(findRow('units', rows, 6), undefined)
  }
})

t.test('a frame has no more rows than its table allows', async (t) => {
  const builder = new RowsBuilder('machines', 'sum')
  for (let key = 0; key < 5000; key += 1) builder.add(key, [1])
  t.equal(
    runWithoutYielding(builder.build()).length,
    tables.machines.rowsMax * rowBytesOf('machines'),
  )
})
