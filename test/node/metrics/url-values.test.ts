import { createHash } from 'node:crypto'
import t from 'tap'
import { runWithoutYielding } from '../../../src/base/concurrency/parts.ts'
import { RowsBuilder } from '../../../src/core/metrics/frame.ts'
import { History } from '../../../src/core/metrics/history.ts'
import { parseUnitName } from '../../../src/core/units/names.ts'
import { urlRowName, urlRowOf, urlValueAt } from '../../../src/node/metrics/url-values.ts'

const crypto = { sha256: (bytes: Uint8Array) => createHash('sha256').update(bytes).digest() }
const nameOf = (address: string): string => urlRowName(crypto, { address })

t.test("a URL's row name is not a valid unit name, and ignores the password", async (t) => {
  const name = nameOf('http://ann:secret@queue/length')
  t.notOk(parseUnitName(name).ok)
  t.equal(nameOf('http://ann:other@queue/length'), name)
  t.not(nameOf('http://bob:secret@queue/length'), name)
})

t.test('failed reads do not lower the mean of a longer step', async (t) => {
  const history = new History()
  const key = 1
  for (let atMs = 0; atMs < 120_000; atMs += 10_000) {
    const builder = new RowsBuilder('units', 'sum')
    if (atMs < 30_000) builder.add(key, urlRowOf(40))
    const rows = runWithoutYielding(builder.build())
    history.add({ table: 'units', stepMs: 10_000, atMs, rows }, atMs)
  }
  runWithoutYielding(history.downsample(120_000))
  const day = history.read('units', key, 86_400_000, 10_000_000)
  t.equal(day.stepMs, 120_000)
  t.same([urlValueAt(day, 0), urlValueAt(day, 120_000)], [40, null])
})
