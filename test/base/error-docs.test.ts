/** Compares the table of error codes in docs/operations.md with the registry in the code. */
import { readFileSync } from 'node:fs'
import t from 'tap'
import { errorCodes } from '../../src/base/errors.ts'

const text = readFileSync(new URL('../../docs/operations.md', import.meta.url), 'utf8')
const rows = [...text.matchAll(/^\| `(JGD_[A-Z_]+)` \| (\d+) \| (.+) \| (.+) \|$/gm)]

t.test('the table has each error code once, and no other code', async (t) => {
  t.same(
    rows.map(([, code]) => code),
    Object.keys(errorCodes),
    'the codes are in the order of the registry',
  )
})

t.test('the table has the HTTP status of each code', async (t) => {
  const documented = rows.map(([, code, status]) => [code, Number(status)])
  const registered = Object.entries(errorCodes).map(([code, { status }]) => [code, status])
  t.same(documented, registered)
})

t.test('the table has a meaning and a remedy for each code', async (t) => {
  for (const [, code, , meaning = '', remedy = ''] of rows) {
    t.ok(meaning.trim().length >= 10 && remedy.trim().length >= 3, `${code} is explained`)
  }
})
