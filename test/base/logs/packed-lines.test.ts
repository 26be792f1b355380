import t from 'tap'
import { packLines, unpackLines } from '../../../src/base/logs/packed-lines.ts'
import { anyCodePoint, fc } from '../../support/fast-check.ts'

const line = fc
  .record({
    timeUs: fc.integer({ min: 0, max: Date.UTC(2100, 0) * 1000 }),
    unit: fc.constantFrom('web.service', 'db.service'),
    machine: fc.constantFrom('a', 'b', 'c'),
    stream: fc.constantFrom('stdout' as const, 'stderr' as const),
    text: fc.string({ unit: anyCodePoint }),
  })
  .map(({ timeUs, unit, machine, stream, text }) => {
    const machineName = `name of ${machine}`
    return { kind: 'line' as const, atMs: timeUs / 1000, unit, machine, machineName, stream, text }
  })

t.test('packed lines come back unchanged, even if their times go backwards', async (t) => {
  const property = fc.property(fc.array(line), (lines) => {
    const sent = JSON.stringify(packLines(lines))
    return JSON.stringify(unpackLines(JSON.parse(sent))) === JSON.stringify(lines)
  })
  await t.resolves(fc.assert(property))
})
