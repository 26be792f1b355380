/**
 * A rolling update normally replaces one instance after the other. But if the settings of their Docker network have
 * changed, the old containers stop together, so that the agent can recreate the network.
 */
import t from 'tap'
import type { UnitRules } from '../../../src/core/reconcile/types.ts'
import { summarize, TestMachine } from './helpers.ts'

const names = ['web@1.service', 'web@2.service', 'web@3.service']
const update = { startsFirst: false, parallelism: 1, delayMs: 5000 }
const networksWith = (settings: string) => new Map([['shop', settings]])

/** Three instances and a database run on the network `shop`. */
class Shop extends TestMachine {
  constructor() {
    super()
    this.deploy('a', 'old')
    this.place('db.service', { hash: 'a', rules: { networks: networksWith('old') } })
    this.settle()
  }

  /** Places the instances with a new file, and marks their images as pulled. */
  deploy(hash: string, settings: string, more: Partial<UnitRules> = {}): void {
    const rules = { update, networks: networksWith(settings), ...more }
    for (const name of names) this.place(name, { hash, rules })
    this.reconcile()
    for (const name of names) this.recordPull(name, undefined)
  }

  get removals(): readonly string[] {
    return summarize(this.reconcile()).filter((each) => each.startsWith('remove web'))
  }
}

t.test('all instances stop when every container on the network has its new image', async (t) => {
  const shop = new Shop()
  shop.place('db.service', { hash: 'b', rules: { networks: networksWith('new') } })
  shop.deploy('b', 'new')
  t.same(shop.removals, ['remove web@1.service'])
  shop.recordPull('db.service', undefined)
  t.equal(shop.removals.length, 3)
})

t.test(
  'instances are still replaced one by one while an unchanged unit uses the network',
  async (t) => {
    const shop = new Shop()
    shop.deploy('b', 'new')
    t.same(shop.removals, ['remove web@1.service'])
  },
)

t.test(
  'instances do not stop together just because another unit wants new network settings',
  async (t) => {
    const shop = new Shop()
    shop.unplace('db.service')
    shop.place('other.service', { rules: { networks: networksWith('new') } })
    shop.deploy('b', 'old')
    t.same(shop.removals, ['remove web@1.service'])
  },
)

t.test('no instance stops until the leader gives one of them its turn', async (t) => {
  const shop = new Shop()
  shop.unplace('db.service')
  shop.deploy('b', 'new', { orderScope: 'cluster' })
  t.same(shop.removals, [])
})

t.test('instances stop one by one while a second changed network stays in use', async (t) => {
  const shop = new Shop()
  const both = (settings: string) => new Map([...networksWith(settings), ['front', settings]])
  const front = (settings: string) => ({ networks: new Map([['front', settings]]) })
  shop.place('run.service', { rules: front('old') })
  for (const name of names) shop.place(name, { hash: 'b', rules: { networks: both('old') } })
  shop.settle()

  shop.place('db.service', { hash: 'c', rules: { networks: networksWith('new') } })
  shop.deploy('c', 'new', { networks: both('new') })
  shop.recordPull('db.service', undefined)
  t.same(shop.removals, ['remove web@1.service'])
  shop.unplace('run.service')
  t.equal(shop.removals.length, 3)
})
