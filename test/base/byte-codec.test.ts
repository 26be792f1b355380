import { deepStrictEqual } from 'node:assert'
import t from 'tap'
import { ByteReader, MalformedBytesError, readWhole } from '../../src/base/encoding/byte-reader.ts'
import { ByteWriter } from '../../src/base/encoding/byte-writer.ts'
import { anyCodePoint, fc } from '../support/fast-check.ts'

t.test('values are read back as they were written', async () => {
  const field = fc.record({
    number: fc.maxSafeNat(),
    word: fc.nat(0xffff_ffff),
    text: fc.string({ unit: anyCodePoint, maxLength: 200 }).filter((text) => text.isWellFormed()),
    bytes: fc.uint8Array({ maxLength: 300 }),
  })
  await fc.assert(
    fc.property(fc.array(field), (fields) => {
      const writer = new ByteWriter(1)
      for (const { number, word, text, bytes } of fields) {
        writer.varint(number)
        writer.uint32(word)
        writer.text(text)
        writer.bytes(bytes)
      }
      const result = readWhole(writer.toBytes(), (reader) =>
        fields.map(() => ({
          number: reader.varint(),
          word: reader.uint32(),
          text: reader.text(800),
          bytes: reader.bytes(300).slice(),
        })),
      )
      deepStrictEqual(result, { kind: 'read', value: fields.map((each) => ({ ...each })) })
    }),
  )
})

t.test('bytes that ByteWriter never writes are rejected as malformed', async (t) => {
  const read = (...bytes: number[]): ByteReader => new ByteReader(Uint8Array.of(...bytes))
  const expectMalformed = (work: () => unknown, message: string): void => {
    t.throws(work, new MalformedBytesError(message))
  }
  expectMalformed(() => read().uint8(), 'the bytes end too early')
  expectMalformed(() => read(1, 2, 3).uint32(), 'the bytes end too early')
  expectMalformed(() => read(0x80, 0).varint(), 'an integer has superfluous bytes')
  expectMalformed(
    () => read(255, 255, 255, 255, 255, 255, 255, 127).varint(),
    'an integer is too large',
  )
  expectMalformed(
    () => read(255, 255, 255, 255, 255, 255, 255, 255, 1).varint(),
    'an integer is too long',
  )
  expectMalformed(() => read(5, 1).bytes(10), 'the bytes end too early')
  expectMalformed(() => read(11).bytes(10), 'a count is 11; the limit is 10')
  expectMalformed(() => read(1, 0xff).text(10), 'text is not valid UTF-8')
  t.same(
    readWhole(Uint8Array.of(1, 2), (reader) => reader.uint8()),
    { kind: 'malformed', reason: '1 bytes follow the end' },
  )
  t.equal(read(4, 0xef, 0xbb, 0xbf, 0x61).text(4), '\ufeffa', 'a byte order mark is kept')
})

t.test('text that UTF-8 cannot represent is refused', async (t) => {
  t.throws(() => new ByteWriter().text('\ud800'), { name: 'AssertionError' })
})
