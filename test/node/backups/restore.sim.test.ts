/** Restores in a simulated cluster: into a new cluster, and over existing data. */
import t from 'tap'
import { fromUtf8 } from '../../../src/base/encoding/bytes.ts'
import { errorCodes } from '../../../src/base/errors.ts'
import { maxKeyLength } from '../../../src/core/store/types.ts'
import * as keyspace from '../../../src/core/records/keyspace.ts'
import { openReceiver } from '../../../src/node/alerts/receivers.ts'
import { listRecords } from '../../../src/node/cluster-state/follow.ts'
import { parseCalendar } from '../../../src/node/workloads/schedules/calendar.ts'
import type { SimulatedCluster } from '../../sim/cluster.ts'
import { putKey, settingsOf, write } from '../../sim/helpers/cluster-helpers.ts'
import * as units from '../../sim/helpers/unit-helpers.ts'
import * as volumes from '../../sim/helpers/volume-helpers.ts'
import * as f from './fixture.ts'

const { request, machinesRunning, unitFile } = units
t.setTimeout(300_000)

// Load the cron library now: the import takes real time, and the simulation would not wait for it.
await parseCalendar({ cron: '@daily', timeZone: 'UTC' })

/** `web` depends on `db`, and needs a secret. */
async function deployShop(cluster: SimulatedCluster, rules = '', names = ['data']) {
  await request(cluster, 'PUT', '/v1/secrets/password', { value: 'sesame' })
  const web = unitFile('OrderScope=cluster\nDependsOn=shop-db@.service:started', {
    flags: '--secret password',
  })
  const services = Object.entries({ db: volumes.writerFile(rules, names), web }).map(
    ([name, file]) => ({ name, file, replicas: 1, ports: [] }),
  )
  await request(cluster, 'PUT', '/v1/projects/shop', { services, start: ['db', 'web'], basedOn: 0 })
  const owner = await volumes.untilWritten(cluster)
  await cluster.runFor(2000)
  return { owner, lines: [...owner.engine.volumes.read('data')!] }
}

/** The new cluster has the machines 1 to 3, with the ids that they had in the old one. */
async function newCluster({ repositories }: SimulatedCluster): Promise<SimulatedCluster> {
  const cluster = await volumes.startVolumeCluster(3, 0, 2)
  cluster.repositories.all.set(f.url, repositories.all.get(f.url)!)
  return cluster
}

const isRunning = (cluster: SimulatedCluster, name: string): boolean =>
  machinesRunning(cluster, `shop-${name}@1.service`).length > 0

async function addTokens(cluster: SimulatedCluster): Promise<{ id: string }[]> {
  const add = (body: object) => request<{ id: string }>(cluster, 'POST', '/v1/tokens', body)
  return [
    await add({ name: 'alice', role: 'read' }),
    await add({ name: 'bob', role: 'admin' }),
    await add({ role: 'machine' }),
  ]
}

for (const at of [1, 3]) {
  const which = at === 3 ? 'is gone' : 'returns with an empty disk'
  void t.test(`a new cluster gets everything, when the volume's machine ${which}`, async (t) => {
    const old = await volumes.startVolumeCluster(4)
    await units.setMetadata(old, old.machines[at]!, { db: 'yes' })
    const { lines } = await deployShop(old, 'MachineMetadata=db=yes')
    const receiver = { kind: 'webhook', url: 'https://pager.test/key' }
    await request(old, 'PUT', '/v1/receivers/pager', receiver)
    await request(old, 'PATCH', '/v1/settings', { settings: { status: 'off', 'host-units': 'on' } })
    const userKeys = ['\0\x80', 'colour', '\xff'.repeat(maxKeyLength)]
    for (const key of userKeys) await write(old, putKey(key, 'blue'))
    const oldTokens = await addTokens(old)
    await f.addTarget(old)
    await f.backUp(old)

    const cluster = await newCluster(old)
    await request(cluster, 'POST', '/v1/tokens', { name: 'bob', role: 'read' })
    const wrong = await f.runTask(cluster, { kind: 'restore' }, { ...f.source, passphrase: 'no' })
    t.equal(wrong.error?.code, 'JGD_BACKUP_PASSPHRASE')
    if (at === 3) {
      const { error } = await f.runTask(cluster, { kind: 'restore' })
      t.match(error, { message: /^cannot restore data: .*db=yes/ })
      await cluster.runFor(5000)
      t.notOk(isRunning(cluster, 'db') || isRunning(cluster, 'web'), 'the units wait')
    }
    await units.setMetadata(cluster, cluster.machines[1]!, { db: 'yes' })
    cluster.repositories.callMs = 2000
    await f.startTask(cluster, { kind: 'restore' })
    await volumes.until(cluster, 'an import runs', () => f.openOperations(cluster).length > 0)
    t.notOk(isRunning(cluster, 'db') || isRunning(cluster, 'web'), 'nothing starts before its data')
    const worker = volumes.machineWithId(cluster, (await f.statusOf(cluster)).task?.machine)!
    worker.crash()
    await cluster.runFor(3000)
    worker.startIfStopped()
    t.match(await f.untilTask(cluster), { attempts: 2, error: undefined, restored: ['data'] })

    const owner = await volumes.untilWritten(cluster, 'data').then(async (machine) => {
      await volumes.until(cluster, 'web runs, with its secret', () => isRunning(cluster, 'web'))
      return machine
    })
    t.same(owner.engine.volumes.read('data')?.slice(0, lines.length), lines)
    const { enrol, store } = cluster.leader!.machine.process!.core!
    const [pager] = await listRecords(store, keyspace.receivers, 'local')
    t.same(await volumes.settled(cluster, openReceiver(enrol, pager!.value)), receiver)
    for (const key of userKeys)
      t.equal(fromUtf8((await store.range({ key }, 'local')).items[0]!.value), 'blue')
    t.match(settingsOf(cluster), { status: 'off', hostUnits: true, clusterId: enrol.clusterId })
    const tokens = (await listRecords(store, keyspace.tokens, 'local')).map(({ value }) => value)
    const ofOld = tokens.filter(({ id }) => oldTokens.some((each) => each.id === id))
    t.same(
      ofOld.map(({ name, scope }) => `${name} ${scope}`),
      ['alice read'],
      'API tokens come back unless their name is taken, and join tokens do not',
    )

    t.same((await f.statusOf(cluster)).targets, [], 'it does not write to the repository unasked')
    cluster.repositories.callMs = 20
    await f.addTarget(cluster, { keep: { ...f.settings.keep, last: 1 } })
    for (const _ of [1, 2]) await f.backUp(cluster)
    const clusters = f.backupsIn(cluster).map(({ clusterId }) => clusterId === enrol.clusterId)
    t.same(clusters.map(String).toSorted(), ['false', 'true'], 'it removes only its own backups')
  })
}

void t.test('a restore names the services whose rules refer to unknown machines', async (t) => {
  const old = await volumes.startVolumeCluster(4)
  const kept = old.machines[1]!.id
  const gone = old.machines[3]!.id
  await units.startUnit(old, 'kept.service', unitFile(`MachineID=${kept}`))
  await units.startUnit(old, 'pinned.service', unitFile(`MachineID=${gone}`))
  await units.startUnit(old, 'shy.service', unitFile(`ExcludeMachineID=${gone}`))
  await f.addTarget(old)
  await f.backUp(old)
  const notes = (await f.runTask(await newCluster(old), { kind: 'restore' })).notes.join('\n')
  t.match(notes, /pinned\.service.*shy\.service/)
  t.notMatch(notes, 'kept.service')
})

void t.test(
  'a unit waits for a volume that the backup lacks, and gets its pool again',
  async (t) => {
    const old = await volumes.startVolumeCluster(4)
    for (const machine of old.machines.slice(0, 3))
      await request(old, 'POST', `/v1/machines/${machine.id}/drain`, {})
    const { lines } = await deployShop(old, 'VolumeCopies=2', ['cache', 'data'])
    await units.startUnit(old, 'other.service', unitFile(''))
    await f.addTarget(old, { excluded: ['cache'] })
    await f.backUp(old)

    const cluster = await newCluster(old)
    const task = await f.runTask(cluster, { kind: 'restore', project: 'shop' })
    t.match(task, { error: undefined, notes: [/is restored/, /^The backup lacks cache\./] })
    await cluster.runFor(5000)
    t.same(units.runningContainers(cluster.machines), [])
    await request(cluster, 'DELETE', '/v1/volumes/cache')
    await volumes.until(cluster, 'web runs', () => isRunning(cluster, 'web'))
    await volumes.untilCopied(cluster)
    t.same(volumes.ownerOf(cluster)?.engine.volumes.read('data')?.slice(0, lines.length), lines)
    t.same(machinesRunning(cluster, 'other.service'), [], 'only the project is restored')
  },
)

void t.test('existing data is replaced only on request, and is set aside', async (t) => {
  const cluster = await volumes.startVolumeCluster()
  const { owner } = await deployShop(cluster)
  const { id } = await request<{ id: string }>(cluster, 'POST', '/v1/tokens', { role: 'admin' })
  await f.addTarget(cluster)
  await f.backUp(cluster)
  await request(cluster, 'DELETE', `/v1/tokens/${id}`)
  await volumes.untilWritten(cluster)
  const disk = owner.engine.volumes
  const late = disk.read('data')!.at(-1)!
  const restore = (asked: object) =>
    f.runTask(cluster, { kind: 'restore', ...asked }, { url: f.url })

  t.equal((await restore({ volume: 'data' })).error?.code, 'JGD_VOLUME_EXISTS')
  t.equal((await restore({ volume: 'other' })).error?.code, 'JGD_NOT_FOUND')
  t.match(await restore({ existing: 'keep' }), { error: undefined, restored: { length: 0 } })
  const { tokens } = await request<{ tokens: { id: string }[] }>(cluster, 'GET', '/v1/tokens')
  t.notOk(
    tokens.some((each) => each.id === id),
    'a revoked token stays revoked',
  )

  const { snapshot } = f.newestManifest(cluster).parts['data.tar']!
  const { chunks } = f.snapshotsIn(cluster).find((each) => each.id === snapshot)!
  const tail = chunks.pop()!
  t.equal((await f.runTask(cluster, { kind: 'verify' })).error?.code, 'JGD_BACKUP_DAMAGED')
  t.equal(
    (await restore({ volume: 'data', existing: 'replace' })).error?.code,
    'JGD_BACKUP_DAMAGED',
  )
  t.ok(disk.read('data')?.includes(late), 'so far, the data is unchanged')

  chunks.push(tail)
  t.equal((await restore({ volume: 'data', existing: 'replace' })).error, undefined)
  await volumes.untilWritten(cluster)
  t.notOk(disk.read('data')?.includes(late))
  t.ok(disk.readAside('data')[0]?.includes(late))
})

t.test('a volume gets the labels of its unit in the pool, and after a restore', async (t) => {
  const labelsOn = async (cluster: SimulatedCluster) =>
    (await volumes.untilWritten(cluster)).engine.volumes.volumes.get('data')?.directory.labels
  const old = await volumes.startVolumeCluster(3)
  const flags = '--mount source=data,target=/data,volume-label=team=red'
  const file = unitFile('VolumeCopies=1', { flags, command: 'append 0.2' })
  await request(old, 'PUT', '/v1/units/db.service', { file, desired: 'launched' })
  t.same(await labelsOn(old), { team: 'red' })
  await f.addTarget(old)
  await f.backUp(old)
  const cluster = await newCluster(old)
  await f.runTask(cluster, { kind: 'restore' })
  t.same(await labelsOn(cluster), { team: 'red' })
})

const replaceShop = { kind: 'restore', project: 'shop', existing: 'replace' }

/** Backs up a project, lets it write on, and removes it. Its volume stays. */
async function backUpAndRemove(rules: string): Promise<SimulatedCluster> {
  const cluster = await volumes.startVolumeCluster()
  const services = [{ name: 'db', file: volumes.writerFile(rules), replicas: 1, ports: [] }]
  await request(cluster, 'PUT', '/v1/projects/shop', { services, start: ['db'], basedOn: 0 })
  await volumes.untilWritten(cluster)
  if (rules !== '') await volumes.untilCopied(cluster)
  await f.addTarget(cluster)
  await f.backUp(cluster)
  await volumes.untilWritten(cluster)
  await request(cluster, 'DELETE', '/v1/projects/shop')
  await volumes.until(
    cluster,
    'db stops',
    () => units.runningContainers(cluster.machines).length === 0,
  )
  await cluster.runFor(5000)
  return cluster
}

for (const rules of ['', 'VolumeCopies=2']) {
  void t.test(
    `a removed project writes nothing to the data that is replaced ${rules}`,
    async (t) => {
      const cluster = await backUpAndRemove(rules)
      const disk = volumes.ownerOf(cluster)!.engine.volumes
      const old = [...disk.read('data')!]
      cluster.repositories.callMs = 3000
      t.match(await f.runTask(cluster, replaceShop), { error: undefined, restored: ['data'] })
      await volumes.untilWritten(cluster)
      t.strictSame(disk.readAside('data').at(-1), old)
      t.notOk(disk.read('data')?.includes(old.at(-1)!), 'it runs with the data of the backup')
    },
  )
}

void t.test('a removed project stays removed if its data cannot be replaced', async (t) => {
  const cluster = await backUpAndRemove('')
  const { snapshot } = f.newestManifest(cluster).parts['data.tar']!
  const { chunks } = f.snapshotsIn(cluster).find((each) => each.id === snapshot)!
  const tail = chunks.pop()!
  const { error } = await f.runTask(cluster, replaceShop)
  t.match(error, { code: 'JGD_BACKUP_DAMAGED', hint: /--existing replace.*--existing keep/ })
  await cluster.runFor(10_000)
  t.same(units.runningContainers(cluster.machines), [])

  chunks.push(tail)
  await f.runTask(cluster, { kind: 'restore', volume: 'data', existing: 'replace' })
  await f.runTask(cluster, { ...replaceShop, existing: 'keep' })
  t.ok(await volumes.untilWritten(cluster), 'the steps of the hint bring it back')
})

// The same command would undo the writes to the volumes that are back.
void t.test('an interrupted restore does not advise to replace all volumes again', async (t) => {
  const cluster = await backUpAndRemove('')
  cluster.repositories.callMs = 3000
  await f.startTask(cluster, replaceShop)
  await volumes.until(cluster, 'the import begins', () => f.openOperations(cluster).length > 0)
  await request(
    cluster,
    'DELETE',
    `/v1/volumes/data/operations/${f.openOperations(cluster)[0]!.id}`,
  )
  const { error } = await f.untilTask(cluster)
  t.match(error, { code: 'JGD_VOLUME_INTERRUPTED', hint: /--volume NAME --existing replace/ })
  t.notMatch(error?.hint, errorCodes.JGD_VOLUME_INTERRUPTED.remedy)
})

void t.test('a restored schedule does not repeat a run', async (t) => {
  const cluster = await volumes.startVolumeCluster()
  const created: string[] = []
  cluster.records.onRevision(({ events }) => {
    for (const event of events) {
      if (
        event.kind === 'put' &&
        event.item.key.startsWith(keyspace.jobs.prefix) &&
        event.item.version === 1
      )
        created.push(event.item.key)
    }
  })
  await f.addTarget(cluster)
  const job = { file: unitFile('', { command: 'true' }) }
  await request(cluster, 'PUT', '/v1/schedules/bill', { cron: '* * * * *', job })
  await volumes.until(cluster, 'it runs', () => created.length > 0, 120_000)
  await f.backUp(cluster)
  await request(cluster, 'DELETE', '/v1/schedules/bill')
  await request(cluster, 'DELETE', `/v1/jobs/${keyspace.jobs.partsOf(created[0]!)[0]}`)
  await cluster.runFor(5000)
  t.equal((await f.runTask(cluster, { kind: 'restore' })).error, undefined)
  await volumes.until(cluster, 'it runs again', () => created.length > 1, 120_000)
  t.not(created[1], created[0])
})
