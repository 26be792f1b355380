import t from 'tap'
import { SeededRandom } from '../../support/random.ts'
import { OrderedMap } from '../../../src/core/store/ordered-map.ts'
import { fc } from '../../support/fast-check.ts'

const entriesOf = <V>(map: OrderedMap<V>, from = '', end?: string): [string, V][] => {
  const found: [string, V][] = []
  map.scan(from, end, (key, value) => found.push([key, value]) > 0)
  return found
}

const sorted = <V>(model: Map<string, V>): [string, V][] =>
  [...model].toSorted(([a], [b]) => (a < b ? -1 : 1))

t.test('an ordered map behaves like a Map, in key order', async () => {
  const key = fc.string({ minLength: 0, maxLength: 3, unit: fc.constantFrom('a', 'b', 'é', '𝒳') })
  const step = fc.record({ key, remove: fc.boolean(), value: fc.nat() })
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 200, size: 'max' }), key, key, (steps, from, end) => {
      const map = new OrderedMap<number>()
      const model = new Map<string, number>()
      for (const { key: name, remove, value } of steps) {
        if (remove) {
          if (map.delete(name) !== model.delete(name)) return false
        } else {
          map.set(name, value)
          model.set(name, value)
        }
        if (map.get(name) !== model.get(name) || map.size !== model.size) return false
      }
      const expected = sorted(model).filter(([name]) => name >= from && name < end)
      return JSON.stringify(entriesOf(map, from, end)) === JSON.stringify(expected)
    }),
  )
})

t.test('chunks split and merge: 50,000 keys in any order, then almost none', async (t) => {
  const random = new SeededRandom(4)
  const names = random.shuffle(Array.from({ length: 50_000 }, (_, i) => `k${i}`))
  const map = new OrderedMap<number>()
  for (const [at, name] of names.entries()) map.set(name, at)
  const model = new Map(names.map((name, at) => [name, at]))
  t.same(entriesOf(map), sorted(model))
  for (const name of random.shuffle(names).slice(10)) {
    map.delete(name)
    model.delete(name)
  }
  t.same(entriesOf(map), sorted(model))
  t.equal(map.size, 10)
})

t.test('keys can be added in order', async (t) => {
  const map = new OrderedMap<number>()
  const name = (at: number): string => String(at).padStart(6, '0')
  for (let at = 0; at < 3000; at += 1) map.set(name(at), at)
  t.equal(map.get(name(2999)), 2999)
  t.same(
    entriesOf(map, name(510), name(514)).map(([, value]) => value),
    [510, 511, 512, 513],
  )
  const visitedKeys: string[] = []
  map.scan(name(5), undefined, (key) => visitedKeys.push(key) < 2)
  t.same(visitedKeys, [name(5), name(6)], 'the visitor ends the scan')
})
