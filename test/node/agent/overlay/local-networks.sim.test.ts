/** Boundaries, virtual addresses and names in a whole cluster, and what is left of them without a quorum. */
import t from 'tap'
import { utf8 } from '../../../../src/base/encoding/bytes.ts'
import { readLabels } from '../../../../src/core/reconcile/labels.ts'
import { replaceFile } from '../../../../src/ports/files/disk.ts'
import { SimulatedCluster } from '../../../sim/cluster.ts'
import { timeoutMs } from '../../../sim/helpers/cluster-helpers.ts'
import { request, setDesiredState, startUnit, unitFile } from '../../../sim/helpers/unit-helpers.ts'
import { clusterInvariants } from '../../../sim/invariants/all.ts'
import type { SimulatedMachine } from '../../../sim/machine.ts'

const containerOf = ({ engine }: SimulatedMachine, unit: string) =>
  engine.running.find(({ labels }) => readLabels(labels)?.unit === `${unit}.service`)
const addressOf = (machine: SimulatedMachine, unit: string): string =>
  readLabels(containerOf(machine, unit)?.labels ?? {})?.overlay?.address ?? 'none'

/** The worker runs `app` and `db@1`, and the only voter `db@2` and `stranger`, which is on another network. */
async function startShop() {
  const shape = { machines: 2, voters: 3, workers: 1 } as const
  const cluster = new SimulatedCluster({ seed: 2, shape, invariants: clusterInvariants })
  if (!(await cluster.start())) throw new Error('the cluster did not start')
  const [voter, worker] = cluster.machines as [SimulatedMachine, SimulatedMachine]
  const start = (unit: string, { id }: SimulatedMachine, lines: string, flags = '') =>
    startUnit(
      cluster,
      `${unit}.service`,
      unitFile(`MachineID=${id}\n${lines}`, { service: 'Restart=always', flags }),
    )
  const db = 'OverlayNetwork=shop:db,db-slot-%i\nEndpointMode=vip\nServicePort=5432:5432'
  await start('db@1', worker, db)
  await start('db@2', voter, db, '--hostname vault-%i')
  await start('app', worker, 'OverlayNetwork=shop')
  await start('stranger', voter, 'OverlayNetwork=blog:db')
  const shop = () => worker.overlay.networks?.networks[0]
  const backends = () => shop()?.services[0]?.backends ?? []
  const runUntil = (condition: () => boolean) => cluster.runUntil(condition, 4 * timeoutMs)
  await runUntil(() => backends().length === 2 && containerOf(voter, 'stranger') !== undefined)
  await cluster.runFor(2000)
  const resolve = (name: string) => worker.overlay.resolve(name, addressOf(worker, 'app'))
  return { cluster, voter, worker, shop, backends, runUntil, resolve }
}

t.test('a machine knows only its own networks, and all their names', async (t) => {
  const { voter, worker, shop, resolve } = await startShop()
  const near = addressOf(worker, 'db@1')
  const far = addressOf(voter, 'db@2')
  t.equal(worker.overlay.networks?.networks.length, 1)
  t.same(shop()?.destinations, [near, far, addressOf(worker, 'app')].toSorted())
  t.same(resolve('db'), [shop()?.services[0]?.address])
  t.same(resolve('tasks.db')?.toSorted(), [near, far].toSorted())
  for (const name of ['db-2', 'db-slot-2', 'vault-2', containerOf(voter, 'db@2')!.id.slice(0, 12)])
    t.same(resolve(name), [far], name)
  t.equal(resolve('stranger'), undefined)
})

t.test('a virtual address stays while its containers and the leader come and go', async (t) => {
  const { cluster, voter, backends, runUntil, resolve } = await startShop()
  const before = resolve('db')
  for (const unit of ['db@1', 'db@2']) await setDesiredState(cluster, `${unit}.service`, 'loaded')
  t.ok(await runUntil(() => backends().length === 0))
  voter.crash()
  voter.start()
  await cluster.runFor(5000)
  await setDesiredState(cluster, 'db@2.service', 'launched')
  t.ok(await runUntil(() => backends().length === 1))
  t.same(resolve('db'), before)
})

t.test('without a quorum, a machine serves from its own restarted container', async (t) => {
  const { cluster, voter, worker, backends, runUntil, resolve } = await startShop()
  const address = addressOf(worker, 'db@1')
  const isServed = () => [
    backends().includes(address),
    worker.overlay.tables?.ports[0]?.backends.some((each) => each.address === address),
    resolve('db-1')?.includes(address) === true,
  ]
  voter.losePower()
  await cluster.runFor(10_000)
  worker.engine.killContainer(containerOf(worker, 'db@1')!.id)
  t.ok(await runUntil(() => !isServed().includes(true)), 'but not while it is down')
  t.ok(await runUntil(() => !isServed().includes(false)))
})

t.test('a worker that restarts without a voter answers from what it last knew', async (t) => {
  const { cluster, voter, worker, runUntil, resolve } = await startShop()
  const reverse = `${addressOf(voter, 'db@2').split('.').toReversed().join('.')}.in-addr.arpa`
  const answers = () => ['db', 'tasks.db', reverse].map((name) => resolve(name)?.toSorted())
  const before = answers()
  const tables = worker.overlay.networks
  t.same(before[2], ['db-2.shop'])
  voter.losePower()
  for (const round of ['first', 'second']) {
    worker.crash()
    worker.start()
    await runUntil(() => worker.overlay.query !== undefined)
    t.same(answers(), before, `at once after the ${round} restart`)
    await cluster.runFor(10_000)
    t.same(answers(), before)
  }
  t.equal(worker.overlay.query?.('example.org', addressOf(worker, 'app')), 'elsewhere')
  t.equal(worker.overlay.networks, tables, "the kernel's tables are untouched")
  voter.restorePower()
  await cluster.runFor(10_000)
  await setDesiredState(cluster, 'db@2.service', 'loaded')
  t.ok(await runUntil(() => resolve('tasks.db')?.length === 1), 'the store takes over again')
})

t.test('a node that has saved nothing gives no answer until it knows the right one', async (t) => {
  const { worker, runUntil } = await startShop()
  const from = addressOf(worker, 'app')
  worker.crash()
  const saved = JSON.parse(worker.overlay.savedNames ?? '') as object
  worker.overlay.savedNames = JSON.stringify({ ...saved, clients: [], networks: [] })
  worker.start()
  const results = new Set<unknown>()
  await runUntil(() => {
    const result = worker.overlay.query?.('db', from) ?? 'not-yet'
    results.add(typeof result === 'string' ? result : 'found')
    return results.has('found')
  })
  t.same([...results], ['not-yet', 'found'])
})

t.test('an internal container learns at once that another name does not exist', async (t) => {
  const { cluster, worker, runUntil } = await startShop()
  const lines = `MachineID=${worker.id}\nOverlayNetwork=shop\nOverlayInternal=true`
  await startUnit(cluster, 'vault.service', unitFile(lines))
  await runUntil(() => containerOf(worker, 'vault') !== undefined)
  t.equal(worker.overlay.query?.('example.org', addressOf(worker, 'vault')), 'missing')
})

t.test('a node that restarts while its engine hangs withdraws no container', async (t) => {
  const { cluster, voter, worker, backends, resolve } = await startShop()
  const served = () => [voter.overlay.tables?.ports, worker.overlay.tables?.ports, backends()]
  const before = [served(), resolve('db')]
  worker.engine.hang()
  worker.crash()
  worker.start()
  await cluster.runFor(20_000)
  t.same([served(), resolve('db')], before)
  worker.engine.resume()
  await cluster.runFor(10_000)
  t.same([served(), resolve('db')], before)
})

t.test('a machine refuses more networks than its connection can watch', async (t) => {
  const { cluster, worker, runUntil } = await startShop()
  for (const name of ['a', 'b', 'c', 'd']) {
    const networks = Array.from({ length: 256 }, (_, at) => `OverlayNetwork=net-${name}-${at}`)
    const file = unitFile(`MachineID=${worker.id}\n${networks.join('\n')}`)
    await startUnit(cluster, `wide-${name}.service`, file)
  }
  const isRefused = (): boolean =>
    worker.process!.agent!.unitStates().some(({ message }) => /1024 networks/.test(message))
  t.ok(await cluster.runUntil(isRefused, 10_000))
  await startUnit(cluster, 'late.service', unitFile(`MachineID=${worker.id}\nOverlayNetwork=shop`))
  t.ok(await runUntil(() => containerOf(worker, 'late') !== undefined))
})

t.test('units get their addresses back after a reboot, and so need no new bridges', async (t) => {
  const { worker, runUntil } = await startShop()
  const addresses = () => ['app', 'db@1'].map((unit) => addressOf(worker, unit))
  const before = addresses()
  worker.losePower()
  // An orderly shutdown removes the containers.
  for (const { id } of worker.engine.all) worker.engine.removeContainer(id)
  worker.restorePower()
  t.ok(await runUntil(() => !addresses().includes('none')))
  t.same(addresses(), before)
})

t.test(
  'bridges whose owners are unknown after a reboot are removed after their quarantine',
  async (t) => {
    const { cluster, worker, backends, runUntil } = await startShop()
    const count = async () =>
      (await cluster.time.runUntilSettled(worker.networks.list(), timeoutMs)).length
    const before = await count()
    worker.crash()
    const disk = worker.disk.mount()
    await cluster.time.runUntilSettled(
      replaceFile(disk, 'overlay-addresses.json', utf8('damaged')),
      timeoutMs,
    )
    worker.losePower()
    worker.restorePower()
    await runUntil(() => containerOf(worker, 'app') !== undefined && backends().length === 2)
    t.ok((await count()) > before)
    await cluster.runFor(130_000)
    t.equal(await count(), before)
  },
)

t.test('no other service gets an address that a read-only disk keeps for its owner', async (t) => {
  const { cluster, worker, runUntil } = await startShop()
  const kept = addressOf(worker, 'app')
  worker.crash()
  const mount = worker.disk.mount.bind(worker.disk)
  worker.disk.mount = () => {
    const disk = mount()
    const remove = disk.remove.bind(disk)
    // A replacement begins with a removal too.
    disk.remove = (path) =>
      path.startsWith('overlay-addresses') ? Promise.reject(new Error('EROFS')) : remove(path)
    return disk
  }
  worker.start()
  await setDesiredState(cluster, 'app.service', 'loaded')
  await cluster.runFor(140_000)
  const others = ['a', 'b', 'c', 'd']
  for (const name of others)
    await startUnit(
      cluster,
      `${name}.service`,
      unitFile(`MachineID=${worker.id}\nOverlayNetwork=shop`),
    )
  const addresses = () => others.map((name) => addressOf(worker, name))
  t.ok(await runUntil(() => !addresses().includes('none')))
  t.notOk(addresses().includes(kept))
})

t.test('a container that restarts after a change of the range stays reachable', async (t) => {
  const { cluster, voter, worker, backends, runUntil } = await startShop()
  await setDesiredState(cluster, 'app.service', 'loaded')
  await request(cluster, 'PATCH', '/v1/settings', { settings: { 'overlay-range': '10.64.0.0/16' } })
  await cluster.runFor(10_000)
  worker.engine.killContainer(containerOf(worker, 'db@1')!.id)
  await cluster.runFor(10_000)
  const served = () => voter.overlay.tables?.ports[0]?.backends.map(({ address }) => address) ?? []
  t.ok(await runUntil(() => served().includes(addressOf(worker, 'db@1'))))
  t.equal(backends().length, 2)
})

t.test('a container that starts while its machine changes its subnet is replaced', async (t) => {
  const { cluster, voter, worker, runUntil } = await startShop()
  const others = voter.engine.running
  await request(cluster, 'PATCH', '/v1/settings', { settings: { 'overlay-range': '10.64.0.0/16' } })
  const create = worker.engine.create.bind(worker.engine)
  const slowEngine = Promise.withResolvers<void>()
  worker.engine.create = (...args) => slowEngine.promise.then(() => create(...args))
  worker.engine.killContainer(containerOf(worker, 'db@1')!.id)
  await cluster.runFor(1000)
  await setDesiredState(cluster, 'app.service', 'loaded')
  t.ok(await runUntil(() => worker.overlay.tables?.own.subnet.startsWith('10.64.') === true))
  slowEngine.resolve()
  const served = () => voter.overlay.tables?.ports[0]?.backends.map(({ address }) => address) ?? []
  t.ok(await runUntil(() => served().includes(addressOf(worker, 'db@1'))))
  t.same(voter.engine.running, others, 'a machine with containers keeps them in the old range')
})
