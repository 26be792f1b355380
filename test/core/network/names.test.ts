import t from 'tap'
import { NameTable } from '../../../src/core/network/names.ts'

const endpoint = (address: string, isReady: boolean, network = 'shop') => ({
  address,
  isReady,
  networks: [{ name: network, aliases: ['db'] }],
})

t.test('a name resolves to the ready containers on the client’s networks', async (t) => {
  const names = new NameTable([
    endpoint('a', true),
    endpoint('b', false),
    endpoint('c', true, 'blog'),
  ])
  t.same(names.resolve('DB', ['shop']), ['a'])
  t.same(names.resolve('db.blog', ['shop', 'blog']), ['c'])
  t.equal(names.resolve('db.blog', ['shop']), undefined)
  t.equal(names.resolve('db', []), undefined)
})

t.test('containers find each other before the first of them is ready', async (t) => {
  t.same(new NameTable([endpoint('a', false), endpoint('b', false)]).resolve('db', ['shop']), [
    'a',
    'b',
  ])
})
