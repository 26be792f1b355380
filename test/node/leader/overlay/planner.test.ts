import assert from 'node:assert'
import t from 'tap'
import { runWithoutYielding } from '../../../../src/base/concurrency/parts.ts'
import { serviceOf } from '../../../../src/base/units/services.ts'
import * as keyspace from '../../../../src/core/records/keyspace.ts'
import { listRecords } from '../../../../src/node/cluster-state/follow.ts'
import { OverlayRecords } from '../../../../src/node/leader/overlay/overlay-records.ts'
import { OverlayPlanner } from '../../../../src/node/leader/overlay/planner.ts'
import { SeededRandom } from '../../../support/random.ts'
import { machine, makeNode, placement, putUnitState } from '../../api/fixture.ts'
import { idOf, putUnit, startOverlay } from './fixture.ts'

type Overlay = Awaited<ReturnType<typeof startOverlay>>

const withPort = 'OverlayNetwork=a:web\nEndpointMode=vip\nServicePort=80:80'
const files: readonly (readonly [rules: string, flags?: string])[] = [
  [''],
  [withPort],
  ['OverlayNetwork=a:other\nOverlayNetwork=b\nServicePort=81:80'],
  ['OverlayNetwork=a\nGlobal=true'],
  ['OverlayNetwork=a\nClusterSocket=/docker.sock'],
  ['OverlayNetwork=b\nClusterSocket=/docker.sock'],
  ['ForwardPorts=true', '-p 80:80'],
]
const names = ['web@1.service', 'web@2.service', 'db.service', 'proxy.service']
const [settings] = await listRecords((await makeNode()).store, keyspace.clusterSettings, 'local')

function changeSomething({ store, run }: Overlay, random: SeededRandom): void {
  const unit = random.pick(names)
  const at = random.pick([1, 2, 3])
  const id = idOf(at)
  const remove = (key: string) => store.put({ kind: 'delete', key })
  const submit = () => store.put(...putUnit(unit, ...random.pick(files)))
  // Containers on different machines may get the same id.
  const start = () =>
    run(unit, at, names.indexOf(unit) + random.pick([10, 20]), random.pick([true, false]))
  const encryption = { publicKey: `${random.pick(['A', 'E']).repeat(43)}=` }
  const facts = random.pick([
    {},
    {},
    { status: 'lost' },
    { silent: true },
    { bootId: 'next' },
    { encryption },
  ] as const)
  const overlayRange = random.pick(['10.192.0.0/10', '10.100.0.0/21'])
  const service = {
    v: 1,
    kind: 'counted',
    name: serviceOf(unit),
    project: random.pick(['shop', 'blog']),
    replicas: 1,
    target: { revision: '' },
    desired: 'launched',
    request: 0,
    restartRequests: 0,
  } as const
  random.pick([
    submit,
    submit,
    start,
    start,
    start,
    () => remove(random.pick([keyspace.units.key(unit), keyspace.machines.key(id)])),
    () => remove(random.pick([keyspace.placements, keyspace.states]).key(id, unit)),
    () => store.put(machine(id, `n${at}`, facts)),
    () => store.put(keyspace.services.put(service, service.name)),
    () => store.put(keyspace.clusterSettings.put({ ...settings!.value, overlayRange }, 'cluster')),
  ])()
}

t.test('after any changes, a full pass finds nothing to write', async (t) => {
  const overlay = await startOverlay(3)
  const { store, model, context, leaderTerm, settle } = overlay
  const random = new SeededRandom(1)
  let described = 0
  for (let step = 0; step < 1500; step += 1) {
    for (let count = random.pick([1, 1, 4]); count > 0; count -= 1) changeSomething(overlay, random)
    store.isReachable = step % 50 !== 49
    await settle(10)
    store.isReachable = true
    // What a pass has released is given out at the next change of any unit.
    for (let pass = 0; pass < 3; pass += 1) {
      store.put(placement('other.service', idOf(1)))
      await settle()
    }
    const records = new OverlayRecords(context, leaderTerm)
    await records.load()
    const { revision } = store.store
    await records.write(
      runWithoutYielding(new OverlayPlanner(model, records, context.clock).plan()),
    )
    assert.equal(store.store.revision, revision, `step ${step}`)
    if (records.backends.size > 0 && records.descriptions.size > 2) described += 1
  }
  t.ok(described > 100, `${described} steps had backends and descriptions`)
})

async function startService(machines: number, replicas: number): Promise<Overlay> {
  const overlay = await startOverlay(machines)
  for (let at = 1; at <= replicas; at += 1)
    overlay.store.put(...putUnit(`web@${at}.service`, withPort))
  await overlay.settle()
  for (let at = 1; at <= replicas; at += 1) overlay.run(`web@${at}.service`, 1, at)
  await overlay.settle()
  return overlay
}

t.test('a pass visits only the units that have changed', async (t) => {
  const { store, run, countVisits } = await startService(3, 200)
  t.equal(await countVisits(() => run('web@7.service', 1, 7, false)), 1)
  t.equal(await countVisits(() => store.put(...putUnit('web@7.service', withPort, '--init'))), 2)
  t.equal(await countVisits(() => run('outside.service', 1, 300)), 0)
  t.equal(await countVisits(() => store.put(machine(idOf(1), 'n1', { cpus: 4 }))), 0)
  t.equal(await countVisits(() => store.put(machine(idOf(1), 'n1', { status: 'lost' }))), 200)
})

t.test(
  'the description of a service follows one replica without a visit to the others',
  async (t) => {
    const { store, model, run, settle } = await startOverlay(3)
    // The planner keeps the records that it has looked up, so count the reads of their fields.
    const visited = new Set<string>()
    const lookUp = model.units.get.bind(model.units)
    model.units.get = (name) => {
      const found = lookUp(name)
      const get = (unit: object, field: string): unknown => {
        visited.add(name)
        return Reflect.get(unit, field)
      }
      return found && { ...found, value: new Proxy<typeof found.value>(found.value, { get }) }
    }
    const visitsOf = async (work: () => unknown): Promise<string[]> => {
      await settle()
      visited.clear()
      work()
      await settle()
      return [...visited].toSorted()
    }
    for (const proxy of ['proxy@1.service', 'proxy@2.service'])
      store.put(...putUnit(proxy, 'OverlayNetwork=a\nClusterSocket=/docker.sock'))
    for (let at = 200; at >= 1; at -= 1) store.put(...putUnit(`web@${at}.service`, withPort))
    await settle()
    run('proxy@1.service', 1, 10)

    const update = () => store.put(...putUnit('web@2.service', withPort, '--label new=yes'))
    t.same(await visitsOf(update), ['web@1.service', 'web@2.service'])
    const remove = () => store.put({ kind: 'delete', key: keyspace.units.key('web@1.service') })
    t.same(await visitsOf(remove), ['web@1.service', 'web@2.service'])
    const report = () => store.put(putUnitState({ store }, 'proxy@1.service', idOf(1), {}))
    t.same(await visitsOf(report), ['proxy@1.service'])
    const under = [serviceOf('web@1.service')]
    t.match(await listRecords(store, keyspace.descriptions, 'local', { under }), [
      { value: { labels: { new: 'yes' }, service: { replicas: 199 } } },
    ])
  },
)

t.test('many machines get the changes of backends in few batches', async (t) => {
  const { store, run, settle } = await startService(250, 90)
  for (let at = 1; at <= 90; at += 1) {
    run(`web@${at}.service`, 1, at, false)
    await settle(10)
  }
  await settle()
  const backends = await listRecords(store, keyspace.backends, 'local')
  t.equal(backends.filter(({ value }) => !value.isReady).length, 90)
  t.equal(new Set(backends.map(({ modRevision }) => modRevision)).size, 5)
})
