/** The lifecycle of units on one machine. */
import t from 'tap'
import type { UnitName } from '../../../src/base/ids.ts'
import { engineNameOf, readLabels, writeLabels } from '../../../src/core/reconcile/labels.ts'
import type { Generation } from '../../../src/base/ids.ts'
import { runs } from '../../support/unit-state.ts'
import { summarize, TestMachine } from './helpers.ts'

t.test('a placed unit is started once and reported as running', async (t) => {
  const machine = new TestMachine()
  machine.place('web.service')
  const [start] = machine.reconcile()
  t.match(start, { kind: 'start', unit: 'web.service', generation: 5, restarts: 0, leftovers: [] })
  t.equal(machine.state('web.service'), 'activating/start-pre')
  machine.work.set('web.service' as UnitName, {
    kind: 'start',
    hash: 'hash-1',
    run: runs.pulling,
    message: 'busybox',
  })
  t.same(machine.reconcile(), [], 'no second action starts while one is running')
  t.equal(machine.state('web.service'), 'activating/pulling')
  machine.work.clear()
  machine.run('web.service', {})
  t.same(machine.reconcile(), [])
  t.equal(machine.state('web.service'), 'active/running')
  t.match(machine.lastResult?.unitStates.get('web.service' as UnitName), {
    image: 'busybox:jangada',
  })
})

t.test('a new agent adopts running containers', async (t) => {
  const machine = new TestMachine()
  machine.place('web.service', { generation: 9 })
  const id = machine.run('web.service', { generation: 5, restarts: 3 })
  t.same(
    machine.settle(),
    [],
    'the container is from an older placement with the same hash, so it keeps running',
  )
  t.equal(machine.state('web.service'), 'active/running')
  t.match(machine.lastResult?.unitStates.get('web.service' as UnitName), {
    containerId: id,
    restarts: 3,
  })
  t.equal(machine.history.get('web.service' as UnitName)?.generation, 9)
})

t.test(
  'an outdated container is stopped with its own signal and grace period, then replaced',
  async (t) => {
    const machine = new TestMachine()
    machine.place('web.service', { hash: 'hash-2' })
    const old = machine.run('web.service', {})
    const [pullAction] = machine.reconcile()
    t.match(pullAction, { kind: 'pull-images', hash: 'hash-2' }, 'the new image is pulled first')
    t.equal(machine.state('web.service'), 'activating/pulling')
    machine.carryOut(pullAction as NonNullable<typeof pullAction>)
    const [removal] = machine.reconcile()
    t.match(removal, {
      kind: 'remove',
      containers: [
        { id: old, running: true, stop: { before: [], signal: 'SIGINT', graceMs: 1234 } },
      ],
    })
    machine.carryOut(removal as NonNullable<typeof removal>)
    t.same(summarize(machine.settle()), ['start web.service'])
  },
)

t.test('an outdated container keeps running while the new image is missing', async (t) => {
  const machine = new TestMachine()
  machine.place('web.service', { hash: 'hash-2', rules: { restartDelayMs: 1000 } })
  const old = machine.run('web.service', {})
  t.match(machine.reconcile(), [{ kind: 'pull-images' }])
  machine.recordPull('web.service', 'no such image')
  t.same(machine.reconcile(), [])
  t.match(machine.message('web.service'), /old container.*no such image/)
  t.equal(machine.lastResult?.nextReconcileMs, machine.nowMs + 1000)
  machine.nowMs += 1000
  t.match(machine.reconcile(), [{ kind: 'pull-images' }])
  machine.recordPull('web.service', 'no such image')
  t.same(machine.reconcile(), [])
  t.equal(machine.lastResult?.nextReconcileMs, machine.nowMs + 2000, 'the retries back off')
  t.equal(machine.idOf('web.service'), old)
  machine.exit(old, 1)
  t.same(
    summarize(machine.reconcile()),
    ['start web.service'],
    'once the old container has exited, a start is attempted',
  )
})

t.test('a placement is refused if the agent has already seen a newer one', async (t) => {
  const machine = new TestMachine()
  machine.place('web.service', { generation: 5, hash: 'hash-1' })
  machine.run('web.service', { generation: 8, hash: 'hash-2' })
  t.same(machine.reconcile(), [], 'nothing is stopped or started')
  t.match(machine.message('web.service'), /has seen a newer one/)
})

t.test('a container whose unit is not placed here is stopped and forgotten', async (t) => {
  const machine = new TestMachine()
  const id = machine.run('gone.service', {})
  t.match(machine.reconcile(), [{ kind: 'remove', unit: 'gone.service', containers: [{ id }] }])
  t.equal(machine.state('gone.service'), 'deactivating/stop')
  machine.settle()
  t.equal(machine.state('gone.service'), undefined)
  t.equal(machine.history.size, 0)
})

t.test('containers that do not belong to this cluster are left alone and reported', async (t) => {
  const machine = new TestMachine()
  const id = machine.run('web.service', {})
  const [container] = machine.containers
  const labels = { ...container?.labels, 'jangada.cluster': 'f'.repeat(32) }
  machine.containers = [
    { ...(container as NonNullable<typeof container>), labels },
    { ...(container as NonNullable<typeof container>), id: 'odd', labels: { a: 'b' } },
  ]
  t.same(machine.reconcile(), [])
  t.same(machine.lastResult?.foreignContainerIds, [id, 'odd'])
})

t.test('while the engine is down, states are unknown, and nothing is done or lost', async (t) => {
  const machine = new TestMachine()
  machine.place('web.service', { rules: { restart: 'always' } })
  machine.settle()
  machine.engineUp = false
  t.same(machine.reconcile(), [])
  t.equal(machine.state('web.service'), 'unknown/unknown')
  machine.engineUp = true
  t.same(machine.settle(), [], 'the container kept running')
  t.equal(machine.state('web.service'), 'active/running')
})

t.test('a loaded unit is not started; a stopped unit starts again when launched', async (t) => {
  const machine = new TestMachine()
  machine.place('web.service', { desired: 'loaded' })
  t.same(machine.settle(), [])
  t.equal(machine.state('web.service'), 'inactive/dead')
  machine.place('web.service')
  t.same(summarize(machine.settle()), ['start web.service'])
  machine.place('web.service', { desired: 'loaded' })
  t.same(summarize(machine.settle()), ['remove web.service'])
  machine.place('web.service')
  t.same(
    summarize(machine.settle()),
    ['start web.service'],
    'the result of the earlier run does not prevent a new start',
  )
})

t.test(
  'a unit that leaves the machine is reported as released only after its container is removed',
  async (t) => {
    const machine = new TestMachine()
    const isReleased = (): boolean =>
      machine.lastResult?.unitStates.get('db.service' as UnitName)?.released === true
    machine.place('db.service')
    machine.settle()
    machine.place('db.service', { desired: 'loaded', isLeaving: true })
    const [removal] = machine.reconcile()
    t.equal(removal?.kind, 'remove')
    t.notOk(isReleased())
    machine.exit(machine.idOf('db.service'), 0)
    machine.work.set('db.service' as UnitName, { kind: 'remove' })
    machine.reconcile()
    t.notOk(isReleased(), 'its container is still being removed')
    machine.engineUp = false
    machine.work.clear()
    machine.reconcile()
    t.notOk(isReleased(), 'the engine does not answer')
    machine.engineUp = true
    machine.settle()
    t.ok(isReleased())
    machine.place('db.service', { desired: 'loaded' })
    machine.reconcile()
    t.notOk(isReleased(), 'a loaded unit that is not leaving is not released')
  },
)

t.test('a start that is no longer wanted is cancelled', async (t) => {
  const machine = new TestMachine()
  const work = { kind: 'start', hash: 'hash-1', run: runs.pulling, message: '' } as const
  machine.work.set('web.service' as UnitName, work)
  t.same(
    machine.reconcile(),
    [{ kind: 'cancel', unit: 'web.service' }],
    'the unit is no longer placed here',
  )
  machine.place('web.service', { hash: 'hash-2' })
  t.same(machine.reconcile(), [{ kind: 'cancel', unit: 'web.service' }], 'the file has changed')
  machine.place('web.service')
  t.same(machine.reconcile(), [])
})

t.test('an unusable unit file is reported, and the unit’s container keeps running', async (t) => {
  const machine = new TestMachine()
  machine.placeWith('web.service', { kind: 'refused', load: 'error', message: 'line 3: no' })
  t.same(machine.reconcile(), [])
  t.match(machine.lastResult?.unitStates.get('web.service' as UnitName), {
    fileError: 'error',
    run: runs.none,
    message: 'line 3: no',
  })
  machine.run('web.service', {})
  t.same(machine.reconcile(), [])
  t.equal(machine.state('web.service'), 'active/running')
  t.match(machine.lastResult?.unitStates.get('web.service' as UnitName), {
    fileError: 'error',
    message: 'it keeps running, but could not start again: line 3: no',
  })
  machine.placeWith('new.service', { kind: 'reading' })
  t.same(machine.reconcile(), [], 'no unit starts before its file is read')
})

t.test('a container is kept if a hung engine starts it late', async (t) => {
  const machine = new TestMachine()
  machine.place('web.service')
  machine.run('web.service', {})
  const [container] = machine.containers
  t.ok(container)
  machine.containers = [{ ...container!, state: 'created' }]
  machine.restartAgent()
  t.match(machine.reconcile(), [{ kind: 'start', leftovers: [container!.id] }])
  // The engine answers neither the start nor the removal, and the agent gives up.
  machine.containers = [{ ...container!, state: 'running' }]
  t.same(machine.reconcile(), [])
  t.equal(machine.lastResult?.unitStates.get('web.service' as UnitName)?.containerId, container!.id)
})

t.test('of two running containers, the newest is kept', async (t) => {
  const machine = new TestMachine()
  machine.place('web.service', { generation: 9 })
  const old = machine.run('web.service', { generation: 5 })
  const kept = machine.run('web.service', { generation: 9 })
  t.match(machine.reconcile(), [{ kind: 'remove', containers: [{ id: old }] }])
  machine.settle()
  t.same(
    machine.containers.map(({ id }) => id),
    [kept],
  )
})

const optionalLabels = [
  'jangada.kind',
  'jangada.boot',
  'jangada.pre-stop',
  'jangada.stop-before',
  'jangada.engine-instance',
  'jangada.overlay-address',
  'jangada.overlay-networks',
  'jangada.overlay-internal',
  'jangada.overlay-hostname',
  'jangada.networks',
  'jangada.fence-timeout-ms',
  'jangada.fence-grace-ms',
]

t.test('labels that `docker commit` copied from another unit are ignored', async (t) => {
  const owner = {
    clusterId: 'c'.repeat(32),
    unit: 'job.service' as UnitName,
    generation: 17 as Generation,
    hash: 'abc',
    bootId: '',
    restarts: 0,
    stop: { before: [], signal: undefined, graceMs: undefined },
  }
  const imageLabels = writeLabels({
    ...owner,
    unit: 'db.service' as UnitName,
    bootId: 'boot',
    engineInstance: 'engine',
    fence: { timeoutMs: 2000, graceMs: 500 },
    stop: { before: ['SIGHUP'], signal: 'SIGINT', graceMs: 1000 },
  })
  // As in Docker, the container's labels override the image's labels.
  t.same(readLabels({ ...imageLabels, ...writeLabels(owner) }), owner)
})

t.test('labels are read back as written, and incomplete labels identify no owner', async (t) => {
  const owner = {
    clusterId: 'c'.repeat(32),
    unit: 'web@3.service' as UnitName,
    generation: 17 as Generation,
    hash: 'abc',
    bootId: 'boot',
    restarts: 2,
    stop: { before: ['SIGHUP', 'SIGUSR1'], signal: undefined, graceMs: undefined },
  }
  t.same(readLabels(writeLabels(owner)), owner)
  const written = writeLabels(owner)
  for (const name of Object.keys(written)) {
    if (optionalLabels.includes(name)) continue
    const { [name]: _removed, ...rest } = written
    t.equal(readLabels(rest), undefined, `without ${name}`)
  }
  t.equal(readLabels({ ...written, 'jangada.generation': '1e3' }), undefined)
  t.match(engineNameOf('my_shop-web@3.service', owner.generation), /^my_shop-web-3\.\w+$/)
  const alike = ['a-b', 'a@b', 'a_b', 'a:b', '-a', 'x-a'].flatMap((unit) =>
    [1, 2].map((generation) => engineNameOf(`${unit}.service`, generation as Generation)),
  )
  t.equal(new Set(alike).size, alike.length)
  for (const name of alike) t.match(name, /^[A-Za-z0-9][\w.-]+$/, 'the engine accepts the name')
})

t.test('an update that waits for the pool is neither pulling nor blocked', async (t) => {
  const unit = 'web.service' as UnitName
  const machine = new TestMachine()
  machine.place(unit)
  machine.settle()
  machine.place(unit, { hash: 'hash-2' })
  machine.reconcile()
  const run = { state: 'waiting', reason: 'volume-pool' } as const
  for (let tries = 0; tries < 10; tries += 1) machine.recordPull(unit, 'any words', run)
  machine.work.set(unit, { kind: 'pull-images', hash: 'hash-2' })
  machine.reconcile()
  const state = machine.lastResult?.unitStates.get(unit)
  t.match(state, { run, oldRun: { hash: 'hash-1', isReady: true } })
  t.equal(state?.updateFault, undefined)
})

t.test('a retry repeats a failed start, but not a run that has ended since', async (t) => {
  const machine = new TestMachine()
  machine.place('task.service')
  machine.reconcile()
  machine.failStart('task.service', 'the port is in use')
  t.same(machine.settle(), [])
  machine.place('task.service', { retries: 1 })
  t.same(summarize(machine.settle()), ['start task.service'])
  machine.exit(machine.idOf('task.service'), 0)
  machine.settle()
  machine.place('task.service', { retries: 2 })
  t.same(machine.settle(), [])
})

t.test('a launch that has to wait does not get the earlier exit from the next agent', async (t) => {
  const machine = new TestMachine()
  machine.place('task.service')
  machine.settle()
  machine.exit(machine.idOf('task.service'), 1)
  machine.settle()
  machine.place('task.service', { launchRevision: 2, rules: { requires: ['db.service'] } })
  machine.settle()
  machine.restartAgent()
  machine.place('db.service')
  t.same(summarize(machine.settle()), ['start db.service', 'start task.service'])
})

t.test('a new revision does not inherit the wait of the start that it cancels', async (t) => {
  const machine = new TestMachine()
  machine.place('web.service', { hash: 'new' })
  machine.work.set('web.service' as UnitName, {
    kind: 'start',
    hash: 'old',
    run: { state: 'waiting', reason: 'preparation' },
    message: 'waits for its secrets',
  })
  t.match(machine.reconcile(), [{ kind: 'cancel' }])
  t.equal(machine.message('web.service'), '')
})
