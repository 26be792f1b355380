import t from 'tap'
import { deltaOf, type JsonDelta, withDelta } from '../../../src/base/encoding/json-delta.ts'
import { fc } from '../../support/fast-check.ts'

const viaJson = <T>(value: T): T => JSON.parse(JSON.stringify(value))

t.test('a delta turns the old value into the new one, even after a JSON round trip', async (t) => {
  const { value } = fc.letrec((tie) => ({
    value: fc.oneof(
      { maxDepth: 3 },
      fc.constantFrom(null, 0, '', 'a', true),
      fc.array(tie('value'), { maxLength: 2 }),
      fc.dictionary(fc.constantFrom('a', '0', 'length', '__proto__'), tie('value')),
    ),
  }))
  const property = fc.property(value.map(viaJson), value.map(viaJson), (before, after) => {
    const delta = deltaOf(before, after)
    const result = delta === undefined ? before : withDelta(before, viaJson(delta))
    return (
      deltaOf(result, after) === undefined &&
      JSON.stringify(result).length === JSON.stringify(after).length
    )
  })
  await t.resolves(fc.assert(property, { numRuns: 3000 }))
})

t.test(
  'a delta contains only the changes, and applying it reuses the unchanged objects',
  async (t) => {
    const before = { racks: [{ cpu: 1 }, { cpu: 2 }], note: 'old' }
    const delta = deltaOf(before, {
      racks: [{ cpu: 1 }, { cpu: null }],
      note: undefined,
    }) as JsonDelta
    t.strictSame(delta, { racks: { 1: { cpu: [null] } }, note: [] })
    const after = withDelta(before, delta) as typeof before
    t.strictSame(after, { racks: [{ cpu: 1 }, { cpu: null }] })
    t.equal(after.racks[0], before.racks[0])
    t.equal(before.racks[1]?.cpu, 2)
  },
)
