import t from 'tap'
import { Pairs } from '../../../src/base/collections/pairs.ts'

t.test('the names paired with a name are listed in insertion order', async (t) => {
  const pairs = new Pairs()
  for (const second of ['b', 'b', 'a', 'c']) pairs.set('x', second, true)
  t.same([...pairs.secondsOf('x')], ['b', 'a', 'c'])
  t.same([...pairs.firstsOf('b')], ['x'])
})

t.test('removing a pair does not remove other pairs that share a name with it', async (t) => {
  const pairs = new Pairs()
  pairs.set('x', 'a', true)
  pairs.set('x', 'b', false)
  t.same([...pairs.secondsOf('x')], ['a'])
  pairs.set('x', 'b', true)
  pairs.set('x', 'a', false)
  t.same([...pairs.secondsOf('x')], ['b'])
  t.same([...pairs.firstsOf('a')], [])
  pairs.set('x', 'b', false)
  t.same([...pairs.secondsOf('x')], [])
})
