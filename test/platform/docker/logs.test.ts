/** The formats of Docker's logs and of the journal. `test/contract` reads the logs of a real engine. */
import t from 'tap'
import { lineLengthMax, type OutputLine } from '../../../src/base/logs/output-lines.ts'
import { LogDecoder } from '../../../src/platform/docker/logs.ts'
import { linesOfEntry } from '../../../src/platform/host-units/journal.ts'
import { fc } from '../../support/fast-check.ts'

const stamp = (nanoseconds: number): string =>
  `2026-05-01T12:00:00.${String(nanoseconds).padStart(9, '0')}Z `
const noonUs = Date.parse('2026-05-01T12:00:00Z') * 1000

function frame(stream: number, ...parts: readonly (string | Buffer)[]): Buffer {
  const body = Buffer.concat(parts.map((part) => Buffer.from(part)))
  const header = Buffer.from([stream, 0, 0, 0, 0, 0, 0, 0])
  header.writeUInt32BE(body.length, 4)
  return Buffer.concat([header, body])
}

function decode(hasTerminal: boolean, bytes: Buffer, chunkBytes: number): OutputLine[] {
  const decoder = new LogDecoder(hasTerminal)
  const lines: OutputLine[] = []
  for (let at = 0; at < bytes.length; at += chunkBytes) {
    lines.push(...decoder.push(bytes.subarray(at, at + chunkBytes)))
  }
  return [...lines, ...decoder.end()]
}

t.test('messages become lines, wherever the chunks end', async (t) => {
  const euro = Buffer.from('€')
  const bytes = Buffer.concat([
    frame(1, stamp(1_234), 'one\n'),
    frame(1, stamp(2000), 'costs 5 ', euro.subarray(0, 1)),
    frame(2, stamp(3000), '\n'),
    frame(1, stamp(2000), euro.subarray(1), '\n'),
    frame(3, 'Error grabbing logs: unexpected EOF\n'),
    frame(1, stamp(4000), 'no newline'),
  ])
  for (const chunkBytes of [1, 7, 1000]) {
    t.same(decode(false, bytes, chunkBytes), [
      { timeUs: noonUs + 1, serial: 234, stream: 'stdout', text: 'one' },
      { timeUs: noonUs + 3, serial: 0, stream: 'stderr', text: '' },
      { timeUs: noonUs + 2, serial: 0, stream: 'stdout', text: 'costs 5 €' },
      { timeUs: noonUs + 4, serial: 0, stream: 'stdout', text: 'no newline' },
    ])
  }
})

t.test('the parts of a long terminal line are joined, up to the maximum line length', async (t) => {
  const part = `${stamp(1000)}${'x'.repeat(16_384)}`
  const bytes = Buffer.from(`${part.repeat(17)}${stamp(1000)}end\r\n${stamp(2000)}next`)
  for (const chunkBytes of [1000, bytes.length]) {
    t.same(
      decode(true, bytes, chunkBytes).map(({ serial, text }) => [
        serial,
        text.length,
        text.slice(-5),
      ]),
      [
        [0, lineLengthMax, 'xxxxx'],
        [1000, 16_388, 'xend\r'],
        [0, 4, 'next'],
      ],
    )
  }
})

t.test('the output of a terminal is decoded, wherever the chunks end', async (t) => {
  const bytes = Buffer.from(`${stamp(1000)}one\r\n${stamp(2000)}\n`)
  for (const chunkBytes of [1, 7, bytes.length]) {
    t.match(decode(true, bytes, chunkBytes), [{ text: /^one\r$/ }, { text: /^$/ }])
  }
  t.same(new LogDecoder(true).push(Buffer.alloc(0)), [])
})

t.test('any bytes are decoded without an error or an endless loop', async (t) => {
  const piece = fc.oneof(fc.constantFrom(stamp(1), '\n', '\0\0\0\0', '\u0001\0\0\0'), fc.string())
  await fc.assert(
    fc.property(
      fc.boolean(),
      fc.array(piece),
      fc.integer({ min: 1, max: 50 }),
      (hasTerminal, pieces, size) => {
        decode(hasTerminal, Buffer.from(pieces.join('')), size)
      },
    ),
  )
  t.pass()
})

t.test('journal entries become lines with distinct serial numbers', async (t) => {
  const entry = (MESSAGE: unknown, i: string): string =>
    JSON.stringify({ __CURSOR: `s=ab;i=${i};b=cd`, __REALTIME_TIMESTAMP: '7', MESSAGE })
  const lines = [entry('a\nb', 'f'), entry([27, 99], '10'), entry(null, '11'), '{'].flatMap(
    linesOfEntry,
  )
  t.match(lines, [{ timeUs: 7, text: 'a' }, { text: 'b' }, { text: '\u001bc' }])
  t.equal(new Set(lines.map(({ serial }) => serial)).size, 3)
})
