/** Volumes move, and are imported and exported. `test/sim/invariants/volume-data.ts` checks the data at every start. */
import t from 'tap'
import { JangadaError } from '../../../src/base/errors.ts'
import { serviceStatuses } from '../../../src/core/records/keyspace.ts'
import type { VolumeOperation } from '../../../src/core/records/schemas/volume.ts'
import type { VolumesResponse } from '../../../src/node/api/response-schemas.ts'
import { listRecords } from '../../../src/node/cluster-state/follow.ts'
import { provenAfterMs } from '../../../src/core/volumes/next-step.ts'
import { cancelOperation } from '../../../src/node/volumes/client.ts'
import type { SimulatedCluster } from '../../sim/cluster.ts'
import { eventMessages } from '../../sim/helpers/cluster-helpers.ts'
import {
  explainPlacement,
  machinesRunning,
  request,
  runningContainers,
  setMetadata,
  startUnit,
  unitFile,
  waitUntilUnitsRunExactlyOnce,
} from '../../sim/helpers/unit-helpers.ts'
import {
  begin,
  deployWriter,
  machineWithId,
  ownerOf,
  setDrain,
  setOf,
  settled,
  startVolumeCluster,
  startWriter,
  storeContextOf,
  until,
  untilCopied,
  untilLost,
  untilPhase,
  untilWritten,
  writerFile,
} from '../../sim/helpers/volume-helpers.ts'
import { archiveOf } from '../../sim/ports/engine/volume-store.ts'

const move = { kind: 'move', volume: 'data' } as const
const cancel = (cluster: SimulatedCluster, { id }: VolumeOperation) =>
  settled(cluster, cancelOperation(storeContextOf(cluster).store, id))

function upload(cluster: SimulatedCluster, { id, to }: VolumeOperation, archive: Uint8Array) {
  async function* chunks(): AsyncGenerator<Uint8Array> {
    yield archive
  }
  return settled(cluster, machineWithId(cluster, to)!.process!.volumes.upload(id, 'data', chunks()))
}

t.test('a plain volume moves, and its old data stays until the service has run', async (t) => {
  const cluster = await startVolumeCluster()
  const from = await startWriter(cluster)
  const to = cluster.machines.find((machine) => machine !== from)!
  await cluster.runFor(2000)
  const moving = await begin(cluster, { ...move, to: to.id })
  t.match(await untilPhase(cluster, moving, 'starting'), { phase: 'starting' })
  t.equal((await untilWritten(cluster)).name, to.name)
  const old = from.engine.volumes
  await until(cluster, 'the old data is set aside', () => old.read('data') === undefined)
  const [aside = []] = old.readAside('data')
  t.ok(aside.length > 10)
  t.same(to.engine.volumes.read('data')?.slice(0, aside.length), aside)
  t.match(await untilPhase(cluster, moving, 'done'), { phase: 'done', deletesOldData: true })
  await until(cluster, 'the old data is deleted', () => old.aside.size === 0)
  t.same([...to.engine.volumes.trees.keys()], [])
  t.match(await eventMessages(cluster, 'volume.finished'), [/move of volume data from m\d to m\d/])
})

t.test('an update that waits long for its volume to enter the pool has not failed', async (t) => {
  const cluster = await startVolumeCluster()
  const owner = await startWriter(cluster)
  await cluster.runFor(5000)
  owner.engine.volumeTools.measureMs = 20_000
  await deployWriter(cluster, 'VolumeCopies=1')
  await cluster.runFor(15_000)
  const statuses = listRecords(storeContextOf(cluster).store, serviceStatuses, 'local')
  t.match(await settled(cluster, statuses), [{ value: { phase: 'progressing' } }])
  await until(cluster, 'the volume is in the pool', () => setOf(cluster))
})

t.test('a move to a full disk stops nothing, and a cancelled move changes nothing', async (t) => {
  const cluster = await startVolumeCluster()
  const from = await startWriter(cluster)
  const to = cluster.machines.find((machine) => machine !== from)!
  const before = runningContainers(cluster.machines)
  to.engine.volumes.capacityBytes = 0
  const refused = await begin(cluster, { ...move, to: to.id })
  t.match(await untilPhase(cluster, refused), { error: { code: 'JGD_VOLUME_NO_SPACE' } })
  t.same(runningContainers(cluster.machines), before)
  to.engine.volumes.capacityBytes = 2 ** 40
  to.engine.volumeTools.stepMsMax = 1000
  const slow = await begin(cluster, { ...move, to: to.id })
  await untilPhase(cluster, slow, 'copying')
  await t.rejects(begin(cluster, move), { code: 'JGD_CONFLICT' })
  t.match(
    JSON.stringify(await explainPlacement(cluster, 'db.service')),
    'its volume data is copied',
  )
  await untilPhase(cluster, slow, 'installing')
  await cancel(cluster, slow)
  t.match(await untilPhase(cluster, slow), { error: { message: 'it was cancelled' } })
  t.equal((await untilWritten(cluster)).name, from.name)
  const { volumes, trees } = to.engine.volumes
  await cluster.runFor(2000)
  await until(cluster, 'the target has cleaned up', () => volumes.size + trees.size === 0)
})

t.test(
  'a drain moves a volume that has a standby, and a plain one only if it says so',
  async (t) => {
    const cluster = await startVolumeCluster()
    const from = await startWriter(cluster, 'VolumeCopies=2')
    await startUnit(cluster, 'files.service', writerFile('', ['files']))
    if ((await untilWritten(cluster, 'files')) !== from)
      await untilPhase(
        cluster,
        await begin(cluster, { kind: 'move', volume: 'files', to: from.id }),
        'starting',
      )
    const [standby] = await untilCopied(cluster)
    await settled(cluster, setDrain(storeContextOf(cluster), from.id, { sinceMs: 0 }))
    await until(cluster, 'data has moved', () => ownerOf(cluster) === standby)
    t.equal((await untilWritten(cluster)).name, standby?.name)
    t.not((await untilCopied(cluster))[0]?.name, from.name, 'a drained machine is no standby')
    t.equal((await untilWritten(cluster, 'files')).name, from.name)
    await settled(
      cluster,
      setDrain(storeContextOf(cluster), from.id, { sinceMs: 0, volumes: 'all' }),
    )
    await until(cluster, 'files has moved', () => ownerOf(cluster, 'files') !== from)
    t.not((await untilWritten(cluster, 'files')).name, from.name)
  },
)

t.test('the end of a drain cancels its move, and the next drain begins anew', async (t) => {
  const cluster = await startVolumeCluster()
  const from = await startWriter(cluster)
  const drain = (volumes?: 'all') =>
    settled(cluster, setDrain(storeContextOf(cluster), from.id, volumes && { sinceMs: 0, volumes }))
  for (const { engine } of cluster.machines) engine.volumeTools.stepMsMax = 1000
  await drain('all')
  const moving = await until(cluster, 'it moves', () => cluster.records.volumeOperations.values[0])
  await untilPhase(cluster, moving, 'copying')
  await drain()
  t.equal((await untilWritten(cluster)).name, from.name)
  await drain('all')
  await until(cluster, 'data has moved', () => ownerOf(cluster) !== from)
})

t.test('the old data of a move stays while the service keeps crashing', async (t) => {
  const cluster = await startVolumeCluster()
  const from = await startWriter(cluster)
  for (const { engine } of cluster.machines)
    engine.programOf = () => [
      { kind: 'sleep', ms: 5000 },
      { kind: 'exit', code: 1 },
    ]
  await untilPhase(cluster, await begin(cluster, move), 'starting')
  await cluster.runFor(2 * provenAfterMs)
  t.equal(from.engine.volumes.readAside('data').length, 1)
})

t.test('an export or import of a plain volume needs no other volume of its unit', async (t) => {
  const cluster = await startVolumeCluster()
  const { volumes } = (await startWriter(cluster, '', ['cache', 'data'])).engine
  const exporting = await begin(cluster, { kind: 'export', volume: 'data' })
  await untilPhase(cluster, exporting, 'ready')
  t.same([...volumes.trees.get(exporting.id)!.directories.keys()], ['data'])
  const importing = await begin(cluster, { kind: 'import', volume: 'data', imported: ['data'] })
  await upload(cluster, importing, archiveOf(['imported']))
  await untilPhase(cluster, importing)
  await untilWritten(cluster)
  t.equal(volumes.read('data')?.[0], 'imported')
  t.same(volumes.readAside('cache'), [])
})

t.test('a group moves and fails over with its sidecar and its ended init container', async (t) => {
  const cluster = await startVolumeCluster()
  const init = { service: 'Restart=no', command: 'sleep 0.1', flags: '-v data:/data' }
  const rules = 'Group=shop\nVolumeCopyInterval=1s\nVolumeFailoverAfter=1s'
  await startUnit(cluster, 'init.service', unitFile(rules, init))
  await startUnit(cluster, 'sidecar.service', unitFile('Group=shop'))
  const first = await startWriter(cluster, `${rules}\nDependsOn=init.service:completed`)
  await untilCopied(cluster)
  await untilPhase(cluster, await begin(cluster, move), 'starting')
  const second = await untilWritten(cluster)
  t.not(second.name, first.name)
  const sidecar = (): string => machinesRunning(cluster, 'sidecar.service').join()
  await until(cluster, 'the sidecar has followed', () => sidecar() === second.name)
  await untilCopied(cluster)
  second.losePower()
  const third = await untilWritten(cluster)
  await until(cluster, 'the sidecar has followed again', () => sidecar() === third.name)
})

t.test(
  'an export of a set stops nothing, and that of a plain volume only while it is copied',
  async (t) => {
    for (const rules of ['VolumeCopies=1', '']) {
      const cluster = await startVolumeCluster()
      const { volumes } = (await startWriter(cluster, rules)).engine
      const before = runningContainers(cluster.machines).join()
      const exporting = await begin(cluster, { kind: 'export', volume: 'data' })
      t.match(await untilPhase(cluster, exporting, 'ready'), { phase: 'ready' })
      const frozen = volumes.trees.get(exporting.id)!.directories.get('data')!.lines
      await untilWritten(cluster)
      t.ok(frozen.length > 0 && frozen.length < volumes.read('data')!.length)
      t.equal(runningContainers(cluster.machines).join() === before, rules !== '')
      await cancel(cluster, exporting)
      await until(cluster, 'the export is deleted', () => !volumes.trees.has(exporting.id))
    }
  },
)

t.test('an import replaces one volume of a set, and a cut archive replaces nothing', async (t) => {
  const cluster = await startVolumeCluster()
  const { volumes } = (await startWriter(cluster, 'VolumeCopies=2', ['data', 'log'])).engine
  await untilCopied(cluster)
  const oldData = volumes.read('data')!
  const oldLog = volumes.read('log')!
  const wanted = { kind: 'import', volume: 'data', imported: ['data'] } as const
  const cut = await begin(cluster, wanted)
  await t.rejects(upload(cluster, cut, archiveOf(['imported']).subarray(0, 5)))
  t.match(await untilPhase(cluster, cut), { phase: 'failed', stoppedMs: undefined })
  const whole = await begin(cluster, wanted)
  await upload(cluster, whole, archiveOf(['imported']))
  await untilPhase(cluster, whole)
  await untilWritten(cluster)
  t.equal(volumes.read('data')?.[0], 'imported')
  t.same(volumes.read('log')?.slice(0, oldLog.length), oldLog)
  t.same(volumes.readAside('data'), [oldData])
  await untilCopied(cluster)
  t.equal(setOf(cluster)?.tree, whole.id)
})

t.test('a service waits for the import of its new volume', async (t) => {
  const cluster = await startVolumeCluster()
  const importing = await begin(cluster, { kind: 'import', volume: 'data', imported: ['data'] })
  await startUnit(cluster, 'db.service', writerFile())
  await cluster.runFor(2000)
  t.same(machinesRunning(cluster, 'db.service'), [])
  await upload(cluster, importing, archiveOf(['imported']))
  t.equal((await untilWritten(cluster)).engine.volumes.read('data')?.[0], 'imported')
})

t.test(
  'when a volume is forgotten, its service starts empty, and no old data is deleted',
  async (t) => {
    const cluster = await startVolumeCluster()
    const first = await startWriter(cluster, 'VolumeCopies=2')
    const moving = await begin(cluster, move)
    await untilPhase(cluster, moving, 'starting')
    const second = await untilWritten(cluster)
    await untilCopied(cluster)
    second.losePower()
    await untilLost(cluster, second)
    await request(cluster, 'DELETE', '/v1/volumes/data?force=true')
    t.equal((await untilWritten(cluster)).engine.volumes.read('data')?.length, 1)
    t.match(await untilPhase(cluster, moving), { deletesOldData: undefined })
    await until(
      cluster,
      'the old tree and the last copy are aside',
      () => first.engine.volumes.readAside('data').length === 2,
    )
  },
)

t.test('a forgotten volume starts empty on a machine that has lost its pool', async (t) => {
  const cluster = await startVolumeCluster()
  const owner = await startWriter(cluster, 'VolumeCopies=1')
  owner.losePower()
  for (const { id } of owner.engine.all) owner.engine.removeContainer(id)
  owner.engine.wipeVolumes()
  owner.restorePower()
  await until(
    cluster,
    'it is missing',
    () => cluster.records.volumes.values[0]?.state === 'missing',
  )
  await cluster.runFor(5000)
  await request(cluster, 'DELETE', '/v1/volumes/data')
  t.equal(setOf(cluster), undefined, 'the set ends with the record')
  t.equal((await untilWritten(cluster)).engine.volumes.read('data')?.length, 1)
})

t.test(
  'a service keeps running while a foreign container keeps its volume out of the pool',
  async (t) => {
    const cluster = await startVolumeCluster()
    const { engine } = await startWriter(cluster)
    const running = engine.all.find(({ state }) => state === 'running')!.id
    const spec = { Image: 'busybox:jangada', HostConfig: { Binds: ['data:/d:ro'] } }
    const foreign = await settled(cluster, engine.create('peek', spec))
    await deployWriter(cluster, 'VolumeCopies=1')
    await cluster.runFor(60_000)
    t.match(await eventMessages(cluster, 'volume.failed'), [/peek still uses volume data/])
    t.match(
      engine.all.find(({ id }) => id === running),
      { state: 'running' },
    )
    engine.removeContainer(foreign)
    await until(cluster, 'it is in the pool', () => setOf(cluster))
    await untilWritten(cluster)
  },
)

t.test('an update whose volume fails to enter the pool is blocked, and says why', async (t) => {
  const cluster = await startVolumeCluster()
  const { engine } = await startWriter(cluster)
  engine.volumeTools.onStep = (step) => {
    if (step === 'add volume') throw new JangadaError('JGD_VOLUME_INCOMPLETE', 'a bad file')
  }
  await deployWriter(cluster, 'VolumeCopies=1')
  await cluster.runFor(25_000)
  const statuses = listRecords(storeContextOf(cluster).store, serviceStatuses, 'local')
  t.match(await settled(cluster, statuses), [
    { value: { phase: 'blocked', waitsFor: { reason: /a bad file/ } } },
  ])
  engine.volumeTools.onStep = () => {}
  await until(cluster, 'it is in the pool', () => setOf(cluster))
  await untilWritten(cluster)
})

t.test(
  'a rollback does not wait for the copy into the pool that it has made needless',
  async (t) => {
    const cluster = await startVolumeCluster()
    const { engine } = await startWriter(cluster)
    await deployWriter(cluster, 'VolumeCopies=1')
    const pooling = await until(
      cluster,
      'it begins',
      () => cluster.records.volumeOperations.values[0],
    )
    await untilPhase(cluster, pooling, 'stopping')
    engine.volumeTools.stepMsMax = 3_600_000
    await untilPhase(cluster, pooling, 'copying')
    await deployWriter(cluster)
    await untilWritten(cluster)
    t.equal(setOf(cluster), undefined)
  },
)

t.test('the controller goes on when a volume is removed just after an operation', async (t) => {
  const cluster = await startVolumeCluster()
  await startWriter(cluster, 'VolumeCopies=2')
  await untilCopied(cluster)
  await request(cluster, 'DELETE', '/v1/units/db.service')
  await cluster.runFor(5000)
  await request(cluster, 'DELETE', '/v1/volumes/data?force=true')
  await until(cluster, 'the set is gone', () => setOf(cluster) === undefined)
  await startWriter(cluster, 'VolumeCopies=2', ['other'])
  t.equal((await untilCopied(cluster, 'other')).length, 1)
})

t.test('a volume does not move to a machine that has room for only one of its units', async (t) => {
  const cluster = await startVolumeCluster()
  const file = unitFile('', { flags: '-v data:/data --memory 1g' })
  for (const name of ['a.service', 'b.service']) await startUnit(cluster, name, file)
  await waitUntilUnitsRunExactlyOnce(cluster, 'a.service', 'b.service')
  const [small, large] = cluster.machines.filter((machine) => machine !== ownerOf(cluster))
  await setMetadata(cluster, small!, { 'capacity.memory': '1500m' })
  await t.rejects(begin(cluster, { ...move, to: small!.id }), { code: 'JGD_VOLUME_TIED' })
  t.equal((await begin(cluster, move)).to, large?.id)
})

/** The owner comes back with an empty pool, as after the replacement of the pool's disk. Its engine keeps the volume. */
async function losePool(rules: string) {
  const cluster = await startVolumeCluster()
  const owner = await startWriter(cluster, rules)
  const [standby] = await untilCopied(cluster)
  await cluster.runFor(3000)
  owner.losePower()
  owner.engine.volumes.trees.clear()
  owner.engine.volumes.snapshots.clear()
  owner.restorePower()
  return { cluster, owner, standby: standby! }
}

const untilMissing = (cluster: SimulatedCluster) =>
  until(cluster, 'it is missing', () => cluster.records.volumes.values[0]?.state === 'missing')

t.test('a volume that its pool has lost fails over by its policy', async (t) => {
  const { cluster, standby } = await losePool('VolumeFailoverAfter=30s')
  t.equal((await untilWritten(cluster)).name, standby.name)
  await untilCopied(cluster)
})

t.test('a volume that its pool has lost is missing, and an operator can fail over', async (t) => {
  const { cluster, standby } = await losePool('VolumeCopies=2')
  await untilMissing(cluster)
  await begin(cluster, { kind: 'failover', volume: 'data' })
  t.equal((await untilWritten(cluster)).name, standby.name)
})

t.test('a volume that its pool has lost starts empty when it is forgotten', async (t) => {
  const { cluster, owner } = await losePool('VolumeCopies=2')
  await untilMissing(cluster)
  const forgottenMs = cluster.time.nowMs
  await request(cluster, 'DELETE', '/v1/volumes/data?force=true')
  t.equal((await untilWritten(cluster)).name, owner.name)
  t.ok(Number(owner.engine.volumes.read('data')?.[0]?.split(' ')[1]) > forgottenMs)
})

t.test('a volume and its copy are not ready while their pools cannot be written', async (t) => {
  const cluster = await startVolumeCluster()
  const owner = await startWriter(cluster, 'VolumeCopies=2')
  const [standby] = await untilCopied(cluster)
  const read = async () => (await request<VolumesResponse>(cluster, 'GET', '/v1/volumes')).volumes
  const setReadOnly = async (isReadOnly: boolean): Promise<void> => {
    for (const { engine } of [owner, standby!]) engine.volumes.isPoolReadOnly = isReadOnly
    await until(cluster, 'both machines have reported it', () => {
      const sick = cluster.records.machines.values.filter(({ conditions }) => conditions)
      return sick.length === (isReadOnly ? 2 : 0)
    })
    await cluster.runFor(1000)
  }
  await setReadOnly(true)
  const [row] = await read()
  t.equal(row?.status, 'unwritable')
  const { stores } = await request<VolumesResponse>(cluster, 'GET', '/v1/volumes')
  t.notOk(
    stores.some(({ pool }) => pool),
    'their free space is of no use',
  )
  t.equal(row?.copies?.standbys.find(({ machine }) => machine === standby?.id)?.isReady, false)
  await t.rejects(request(cluster, 'DELETE', '/v1/volumes/data?force=true'), /JGD_CONFLICT/)
  await request(cluster, 'DELETE', '/v1/units/db.service')
  await cluster.runFor(5000)
  await t.rejects(request(cluster, 'DELETE', '/v1/volumes/data'), /JGD_CONFLICT/, 'it has a copy')
  await setReadOnly(false)
  t.match(await read(), [{ status: 'ready', copies: { standbys: [{ isReady: true }] } }])
})
