import t from 'tap'
import { utf8 } from '../../../src/base/encoding/bytes.ts'
import { decodeValue, generationCharactersMax } from '../../../src/core/records/decode.ts'
import type { KeyValue } from '../../../src/core/store/types.ts'

const itemOf = (key: string, text: string) =>
  ({ key, value: utf8(text), modRevision: 1 }) as KeyValue
const isList = (value: unknown): value is unknown[][] => Array.isArray(value)
const isText = (value: unknown): value is string => typeof value === 'string'
const decode = (key: string, text: string) => decodeValue(itemOf(key, text), isList)

t.test('readers share a value, and cannot change it', async (t) => {
  const value = decode('a', '[[1]]')!
  t.equal(decode('a', '[[1]]'), value)
  t.throws(() => value[0]!.push(2), TypeError)
  t.equal(decodeValue(itemOf('a', '[[1]]'), isText), undefined, 'each schema checks it')
  t.same(decode('a', '[[2]]'), [[2]], 'another store may have the same revision')
  t.ok(decode('deep', '['.repeat(50_000) + ']'.repeat(50_000)) !== undefined)
})

t.test('only recent values are kept', async (t) => {
  const value = decode('a', '[]')
  for (const key of ['b', 'c', 'd']) decode(key, '[]'.padEnd(generationCharactersMax))
  t.not(decode('a', '[]'), value)
})
