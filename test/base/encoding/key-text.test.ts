import t from 'tap'
import { keyOfText, textOfKey } from '../../../src/base/encoding/key-text.ts'
import { fc } from '../../support/fast-check.ts'

const cases = [
  ['app/db', 'app/db'],
  ['gr\xc3\xb6\xc3\x9fe', 'größe'],
  ['\xf6', String.raw`\xf6`],
  ['/dir\0\xc3\xb6', String.raw`/dir\x00\xc3\xb6`],
  ['\xef\xbb\xbfa', String.raw`\xef\xbb\xbfa`],
  [String.raw`C:\new\a\x2db.service`, String.raw`C:\new\a\x2db.service`],
  [String.raw`\xff`, String.raw`\x5cxff`],
  ['\\\xff', String.raw`\\xff`],
] as const

t.test('plain text stands for itself, and other keys have escapes', async (t) => {
  for (const [key, text] of cases) t.same([textOfKey(key), keyOfText(text)], [text, key])
  t.equal(keyOfText('a\nb'), 'a\nb', 'a request need not escape')
  t.throws(() => keyOfText('\ud800'), { code: 'JGD_BAD_REQUEST' })
})

t.test('the text of a key selects that key', async (t) => {
  const part = fc.oneof(
    fc.constantFrom('\\', 'x', '\\x', '5c', 'ff', '2f', '0', '\xc3\xb6', '\xef\xbf\xbd'),
    fc.nat(255).map((byte) => String.fromCharCode(byte)),
  )
  const selectsKey = fc.property(
    fc.string({ unit: part }),
    (key) => keyOfText(textOfKey(key)) === key,
  )
  await fc.assert(selectsKey, { numRuns: 3000 })
  t.pass()
})

t.test('no escape spells the prefix of the system keys', async (t) => {
  const escapes = Array.from(
    { length: 256 },
    (_, byte) => `\\x${byte.toString(16).padStart(2, '0')}`,
  )
  const bytes = escapes.map(keyOfText).filter(({ length }) => length === 1)
  t.same(
    bytes.filter((byte) => /[ -~]/.test(byte)),
    ['\\'],
  )
})
