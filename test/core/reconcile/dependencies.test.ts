/** Order and requirements between units of one machine. */
import t from 'tap'
import { summarize, TestMachine } from './helpers.ts'

t.test('After= orders starts only when both units are on this machine', async (t) => {
  const machine = new TestMachine()
  machine.place('web.service', { rules: { after: ['db.service', 'elsewhere.service'] } })
  machine.place('db.service')
  t.same(summarize(machine.reconcile()), ['start db.service'])
  t.equal(machine.state('web.service'), 'activating/waiting')
  t.equal(machine.message('web.service'), 'starts after db.service')
  t.same(summarize(machine.settle()), ['start db.service', 'start web.service'])
})

t.test('After= is satisfied whatever the result of the other unit', async (t) => {
  const machine = new TestMachine()
  machine.place('setup.service')
  machine.settle()
  machine.exit(machine.idOf('setup.service'), 1)
  machine.place('web.service', { rules: { after: ['setup.service'] } })
  t.same(summarize(machine.settle()), ['start web.service'])
})

for (const need of ['requires', 'bindsTo'] as const) {
  t.test(`with ${need}, a unit waits until the other unit is active on this machine`, async (t) => {
    const machine = new TestMachine()
    machine.place('web.service', { rules: { [need]: ['db.service'] } })
    t.same(machine.settle(), [])
    t.match(
      machine.message('web.service'),
      /needs db.service, which is not launched on this machine/,
    )
    machine.place('db.service')
    t.same(summarize(machine.settle()), ['start db.service', 'start web.service'])
  })

  t.test(`with ${need}, a unit waits while the other unit has failed`, async (t) => {
    const machine = new TestMachine()
    machine.place('db.service')
    machine.settle()
    machine.exit(machine.idOf('db.service'), 1)
    machine.place('web.service', { rules: { [need]: ['db.service'] } })
    t.same(machine.settle(), [])
    t.equal(machine.message('web.service'), 'waits for db.service')
  })

  t.test(`units in a cycle of ${need} start together, even after both have ended`, async (t) => {
    const machine = new TestMachine()
    const rulesWithNeed = (other: string) => ({ restart: 'always', [need]: [other] }) as const
    machine.place('a.service', { rules: rulesWithNeed('b.service') })
    machine.place('b.service', { rules: rulesWithNeed('a.service') })
    t.same(summarize(machine.reconcile()), ['start a.service', 'start b.service'])
    machine.settle()
    machine.exit(machine.idOf('a.service'), 1)
    machine.exit(machine.idOf('b.service'), 1)
    machine.reconcile()
    machine.nowMs += 100
    machine.settle()
    t.equal(machine.state('a.service'), 'active/running')
    t.equal(machine.state('b.service'), 'active/running')
  })
}

t.test('only BindsTo= stops a unit when the other unit ends', async (t) => {
  const machine = new TestMachine()
  machine.place('db.service')
  machine.place('bound.service', { rules: { bindsTo: ['db.service'] } })
  machine.place('needs.service', { rules: { requires: ['db.service'] } })
  machine.settle()
  machine.exit(machine.idOf('db.service'), 0)
  t.same(summarize(machine.settle()), ['remove bound.service'])
  t.equal(machine.state('needs.service'), 'active/running')
  t.equal(machine.state('bound.service'), 'activating/waiting')
})

t.test('a cycle of After= is not a deadlock', async (t) => {
  const machine = new TestMachine()
  machine.place('a.service', { rules: { after: ['c.service'] } })
  machine.place('b.service', { rules: { after: ['a.service'] } })
  machine.place('c.service', { rules: { after: ['b.service'] } })
  t.equal(machine.settle().length, 3)
})

t.test('BindsTo= stops no unit while the engine is down', async (t) => {
  const machine = new TestMachine()
  machine.place('db.service')
  machine.place('web.service', { rules: { bindsTo: ['db.service'] } })
  machine.settle()
  machine.engineUp = false
  t.same(machine.reconcile(), [])
  machine.engineUp = true
  t.same(machine.settle(), [])
})

t.test('Before= on one unit is equivalent to After= on the other', async (t) => {
  const machine = new TestMachine()
  machine.place('db.service', { rules: { before: ['web.service', 'elsewhere.service'] } })
  machine.place('a-web.service', { rules: { after: ['web.service'] } })
  machine.place('web.service')
  t.same(summarize(machine.reconcile()), ['start db.service'])
  t.equal(machine.message('web.service'), 'starts after db.service')
  const started = summarize(machine.settle())
  t.same(started, ['start db.service', 'start web.service', 'start a-web.service'])
})

t.test(
  'Requires=etcd.service is assumed to be a host service, unless a unit has that name',
  async (t) => {
    const machine = new TestMachine()
    const rules = { requires: ['etcd.service'], mayBeAbsent: ['etcd.service'] }
    machine.place('web.service', { rules })
    t.same(summarize(machine.settle()), ['start web.service'])
    machine.place('bound.service', { rules: { ...rules, bindsTo: ['etcd.service'] } })
    t.same(summarize(machine.settle()), ['start bound.service'])
    machine.place('etcd.service')
    machine.place('late.service', { rules })
    t.same(summarize(machine.settle()), ['start etcd.service', 'start late.service'])
    machine.exit(machine.idOf('etcd.service'), 1)
    t.same(summarize(machine.settle()), ['remove bound.service'])
  },
)

t.test('RemainAfterExit: a unit that succeeded stays active and is not restarted', async (t) => {
  const machine = new TestMachine()
  const rules = { remainsAfterExit: true, restart: 'always' } as const
  machine.place('setup.service', { rules })
  machine.place('web.service', { rules: { bindsTo: ['setup.service'] } })
  machine.settle()
  machine.exit(machine.idOf('setup.service'), 0)
  t.same(summarize(machine.settle()), [])
  t.equal(machine.state('setup.service'), 'active/exited')
  t.equal(machine.state('web.service'), 'active/running')
  machine.place('fails.service', { rules: { remainsAfterExit: true } })
  machine.settle()
  machine.exit(machine.idOf('fails.service'), 3)
  machine.reconcile()
  t.equal(machine.state('fails.service'), 'failed/failed')
})

t.test('a unit with --link db waits for the unit whose container is named db', async (t) => {
  const machine = new TestMachine()
  machine.place('web.service', { rules: { links: ['db'] } })
  t.same(machine.settle(), [])
  t.match(
    machine.message('web.service'),
    /needs a container named db, which is not launched on this/,
  )
  machine.place('mysql.service', { rules: { containerName: 'db' } })
  t.same(summarize(machine.settle()), ['start mysql.service', 'start web.service'])
})
