import t from 'tap'
import { utf8 } from '../../../../src/base/encoding/bytes.ts'
import { storeBlob, storeTable, TableReader } from '../../../../src/node/workloads/jobs/tables.ts'
import { memoryBlobs } from './memory-blobs.ts'

const { signal } = new AbortController()

t.test('a table is stored in blocks of bounded size, and any row can be read', async (t) => {
  const blobs = memoryBlobs()
  const rows = Array.from({ length: 2100 }, (_, at) => [
    `${at + 1}`,
    '語'.repeat(at < 2000 ? 1 : 5000),
  ])
  const table = await storeTable(blobs, ['N', 'TEXT'], rows)
  t.same(table.blocks.map((block) => block.rows).slice(0, 2), [1000, 1000])
  t.ok([...blobs.stored.values()].every(({ length }) => length < 300_000))
  const reader = new TableReader(blobs, { table })
  for (const row of [1, 1000, 1001, 2100, 2]) {
    t.has(await reader.read(row, signal), { row, values: { N: String(row) } })
  }
})

t.test('an invalid table is refused, and the error names the row or column', async (t) => {
  const cases: [string[], unknown[], RegExp][] = [
    [['first name'], [], /^the column "first name" cannot be a variable/],
    [['A', 'A'], [], /occurs twice/],
    [['JANGADA_ROW'], [], /reserved/],
    [['A'], [], /has no rows/],
    [['A'], [['1'], ['1', '2']], /^row 2 has 2 values, but the table has 1/],
    [['A'], [[1]], /^row 1 is not an array of texts/],
    [['A'], [['\0']], /^row 1 has a character/],
    [['A'], [['x'.repeat(20_000)]], /^row 1 has 20012 bytes/],
  ]
  for (const [columns, rows, message] of cases) {
    await t.rejects(storeTable(memoryBlobs(), columns, rows), { code: 'JGD_BAD_REQUEST', message })
  }
})

t.test('a blob that is not a table block is refused', async (t) => {
  const blobs = memoryBlobs()
  for (const text of ['not JSON', '[["1"],["2"]]', '[{}]', ' '.repeat(2 ** 21)]) {
    const { digest } = await storeBlob(blobs, utf8(text))
    const table = { kind: 'blocks' as const, columns: ['A'], blocks: [{ digest, rows: 1 }] }
    await t.rejects(new TableReader(blobs, { table }).read(1, signal), { name: 'JangadaError' })
  }
})
