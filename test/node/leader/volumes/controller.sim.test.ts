/** Volumes get standby copies, and fail over to them. `test/sim/invariants/volume-data.ts` checks the data at every start. */
import t from 'tap'
import { provenAfterMs } from '../../../../src/core/volumes/next-step.ts'
import { replaceStandbyAfterMs } from '../../../../src/core/volumes/standbys.ts'
import type { SimulatedCluster } from '../../../sim/cluster.ts'
import { eventMessages } from '../../../sim/helpers/cluster-helpers.ts'
import {
  machinesRunning,
  request,
  setMetadata,
  startUnit,
  unitFile,
} from '../../../sim/helpers/unit-helpers.ts'
import {
  begin,
  deployWriter,
  isolate,
  ownerOf,
  setOf,
  startVolumeCluster,
  startWriter,
  until,
  untilCopied,
  untilLost,
  untilPhase,
  untilWritten,
  writerFile,
} from '../../../sim/helpers/volume-helpers.ts'

const copies = 'VolumeCopyInterval=1s'
const byPolicy = `${copies}\nVolumeFailoverAfter=2s\nVolumeFailoverMaxLoss=10s`
const failover = { kind: 'failover', volume: 'data' } as const

const fullCopies = ({ machines }: SimulatedCluster): number =>
  machines.flatMap(({ engine }) => engine.volumeTools.sent).filter((each) => !each.isIncremental)
    .length

t.test('a new service starts once, in the pool, and only changes go to its standbys', async (t) => {
  const cluster = await startVolumeCluster()
  const owner = await startWriter(cluster, `${copies}\nVolumeCopies=3`)
  t.equal((await untilCopied(cluster)).length, 2)
  await cluster.runFor(15_000)
  t.equal(owner.engine.starts, 1)
  t.equal(fullCopies(cluster), 2)
  t.ok(owner.engine.volumeTools.sent.every(({ lines }) => lines <= 7))
  for (const { engine } of cluster.machines)
    t.ok(engine.volumes.snapshots.size <= 4, 'few snapshots')
})

t.test('a running plain volume gets copies, and then a second volume joins it', async (t) => {
  const cluster = await startVolumeCluster()
  const owner = await startWriter(cluster)
  const [firstLine] = owner.engine.volumes.read('data')!
  await startWriter(cluster, copies)
  const [standby] = await untilCopied(cluster)
  const first = setOf(cluster)!
  await startWriter(cluster, copies, ['data', 'log'])
  await untilCopied(cluster, 'log')
  t.same(
    cluster.records.volumeSets.values.map(({ volumes }) => volumes),
    [['data', 'log']],
  )
  t.equal(owner.engine.volumes.read('data')?.[0], firstLine)
  const hasOldCopy = () =>
    standby!.engine.volumes.snapshots.values().some(({ set }) => set === first.id)
  t.ok(hasOldCopy())
  await until(
    cluster,
    'the old data is deleted',
    () => !hasOldCopy() && owner.engine.volumes.aside.size === 0,
  )
})

t.test('a service soon runs again if its way into the pool fails after its stop', async (t) => {
  const cluster = await startVolumeCluster()
  const { volumes, volumeTools } = (await startWriter(cluster)).engine
  volumeTools.onStep = (step) => {
    if (step === 'add volume') volumes.capacityBytes = 0
  }
  await deployWriter(cluster, copies)
  await until(cluster, 'it has failed', () =>
    cluster.records.volumeOperations.values.some(({ error }) => error),
  )
  volumeTools.onStep = () => undefined
  volumes.capacityBytes = 2 ** 40
  await untilCopied(cluster)
  t.ok(await untilWritten(cluster))
})

t.test(
  'an operator fails over from a machine that is cut off, and it returns as a standby',
  async (t) => {
    const cluster = await startVolumeCluster()
    const owner = await startWriter(cluster, `${copies}\nFencing=stop`, ['log', 'data'])
    const [standby] = await untilCopied(cluster)
    await t.rejects(begin(cluster, failover), /is ready/)
    await cluster.runFor(3000)
    isolate(cluster, owner)
    await untilLost(cluster, owner)
    const { loss } = await untilPhase(cluster, await begin(cluster, failover))
    t.ok(loss !== undefined && loss.lossMs > 0 && loss.lossMs < 20_000)
    t.equal((await untilWritten(cluster)).name, standby?.name)
    t.match(await eventMessages(cluster, 'volume.failed-over'), [
      /has lost the writes after .*: at most \d+ s/,
    ])
    const old = owner.engine.volumes.read('data')
    cluster.network.healAll()
    t.equal((await untilCopied(cluster))[0]?.name, owner.name)
    await until(cluster, 'its data is set aside', () => owner.engine.volumes.aside.size > 0)
    t.same(owner.engine.volumes.readAside('data'), [old])
    t.equal(fullCopies(cluster), 1, 'it gets only the changes')
    await cluster.runFor(500)
    t.match(await eventMessages(cluster, 'volume.set-aside'), [/is set aside in \//])
  },
)

t.test('without fencing, a failover needs the word that the owner is off', async (t) => {
  const cluster = await startVolumeCluster()
  const owner = await startWriter(cluster, copies)
  const [standby] = await untilCopied(cluster)
  isolate(cluster, owner)
  await cluster.runFor(10_000)
  await t.rejects(begin(cluster, failover), /has no fencing/)
  owner.losePower()
  const { loss } = await untilPhase(
    cluster,
    await begin(cluster, { ...failover, isOwnerOff: true }),
  )
  t.ok(loss !== undefined && loss.lossMs >= 10_000, 'it has written while it was cut off')
  await untilWritten(cluster)
  owner.restorePower()
  await cluster.runFor(3000)
  cluster.network.healAll()
  await untilCopied(cluster)
  t.same(machinesRunning(cluster, 'db.service'), [standby?.name])
})

t.test('the policy fails over, but not to a copy that is too old', async (t) => {
  const cluster = await startVolumeCluster()
  const first = await startWriter(cluster, byPolicy)
  await untilCopied(cluster)
  first.losePower()
  const second = await untilWritten(cluster)
  first.restorePower()
  await untilCopied(cluster)
  first.engine.volumes.capacityBytes = 0
  await cluster.runFor(10_000)
  second.losePower()
  first.engine.volumes.capacityBytes = 2 ** 40
  await cluster.runFor(15_000)
  t.same(machinesRunning(cluster, 'db.service'), [])
  t.match(await eventMessages(cluster, 'volume.failed'), { length: 1, 0: /its limit is 10 s/ })
  await untilPhase(cluster, await begin(cluster, failover))
  t.equal((await untilWritten(cluster)).name, first.name)
})

t.test('a move keeps its old data if a failover follows before the service has run', async (t) => {
  const cluster = await startVolumeCluster()
  const first = await startWriter(cluster, `${byPolicy}\nVolumeCopies=3`)
  await untilCopied(cluster)
  const moving = await begin(cluster, { kind: 'move', volume: 'data' })
  await untilPhase(cluster, moving, 'starting')
  ownerOf(cluster)?.losePower()
  await untilWritten(cluster)
  t.match(await untilPhase(cluster, moving), { phase: 'done', deletesOldData: undefined })
  t.equal(first.engine.volumes.aside.size, 1)
})

t.test('an owner that returns at once with an empty disk is replaced by its standby', async (t) => {
  const cluster = await startVolumeCluster()
  const owner = await startWriter(cluster, `${copies}\nVolumeFailoverAfter=1h`)
  await cluster.runFor(3000)
  const [standby] = await untilCopied(cluster)
  owner.losePower()
  for (const { id } of owner.engine.all) owner.engine.removeContainer(id)
  owner.engine.wipeVolumes()
  owner.restorePower()
  t.equal((await untilWritten(cluster)).name, standby?.name)
  t.equal((await untilCopied(cluster))[0]?.name, owner.name)
})

t.test('a standby is in another failure domain, and is replaced when it stays away', async (t) => {
  const cluster = await startVolumeCluster(4, 1)
  const owner = await startWriter(cluster)
  const [near, , far] = cluster.machines.filter((machine) => machine !== owner)
  for (const machine of cluster.machines)
    await setMetadata(cluster, machine, { 'failure-domain': machine === far ? 'two' : 'one' })
  await startWriter(cluster, 'VolumeCopies=2')
  t.same(
    (await untilCopied(cluster)).map(({ name }) => name),
    [far?.name],
  )
  far!.losePower()
  near!.engine.volumeTools.hasBtrfs = false
  await cluster.runFor(replaceStandbyAfterMs - 1000)
  t.same(setOf(cluster)?.standbys, [far?.id])
  await until(cluster, 'it is replaced', () => !setOf(cluster)?.standbys.includes(far!.id))
  t.not((await untilCopied(cluster))[0]?.name, near?.name)
  far!.restorePower()
  await until(cluster, 'it has deleted its copy', () => far!.engine.volumes.snapshots.size === 0)
})

t.test('fencing does not count if it was added after the owner was cut off', async (t) => {
  const cluster = await startVolumeCluster()
  await startWriter(cluster, copies)
  await untilCopied(cluster)
  const owner = cluster.machines.at(-1)!
  if (ownerOf(cluster) !== owner)
    await untilPhase(
      cluster,
      await begin(cluster, { kind: 'move', volume: 'data', to: owner.id }),
      'starting',
    )
  await untilWritten(cluster)
  await untilCopied(cluster)
  isolate(cluster, owner)
  await untilLost(cluster, owner)
  await cluster.runFor(1000)
  await deployWriter(cluster, `${copies}\nFencing=stop`)
  await cluster.runFor(1000)
  await t.rejects(begin(cluster, failover), /may still write/)
})

t.test('later operations do not delete what a failover has set aside', async (t) => {
  const cluster = await startVolumeCluster()
  const first = await startWriter(cluster, byPolicy)
  const operations = cluster.records.volumeOperations
  const untilAllDone = () =>
    until(cluster, 'all is done', () => operations.values.every(({ phase }) => phase === 'done'))
  await untilAllDone()
  const lostData = first.engine.volumes.read('data')
  first.losePower()
  await untilWritten(cluster)
  first.restorePower()
  await until(cluster, 'its data is set aside', () => first.engine.volumes.aside.size > 0)
  await untilCopied(cluster)
  await untilPhase(cluster, await begin(cluster, { kind: 'move', volume: 'data' }), 'starting')
  t.equal((await startWriter(cluster, byPolicy, ['data', 'log'])).name, first.name)
  await untilAllDone()
  await cluster.runFor(1000)
  t.ok(first.engine.volumes.readAside('data').includes(lostData!))
})

t.test('the policy does not fail over while a unit without fencing may write', async (t) => {
  const cluster = await startVolumeCluster()
  const owner = await startWriter(cluster, byPolicy)
  await startUnit(cluster, 'helper.service', writerFile())
  await until(cluster, 'both run', () => owner.engine.running.length === 2)
  await untilCopied(cluster)
  isolate(cluster, owner)
  await t.resolves(cluster.runFor(20_000))
  t.equal(ownerOf(cluster), owner)
})

t.test('a unit that joins the volumes of two machines stops no failover and no move', async (t) => {
  const cluster = await startVolumeCluster(4)
  const first = await startWriter(cluster, byPolicy)
  const [standby] = await untilCopied(cluster)
  const other = cluster.machines.findLast((each) => each !== first && each !== standby)!
  await startUnit(cluster, 'files.service', writerFile(`MachineID=${other.id}`, ['files']))
  await untilWritten(cluster, 'files')
  const both = unitFile('Fencing=stop', { flags: '-v data:/data -v files:/files' })
  await startUnit(cluster, 'dump.service', both)
  await cluster.runFor(2000)
  t.equal(other.engine.starts, 1, 'the other volume is left alone')
  first.losePower()
  t.equal((await untilWritten(cluster)).name, standby?.name)
  first.restorePower()
  await untilCopied(cluster)
  t.equal((await begin(cluster, { kind: 'move', volume: 'data' })).to, other.id)
  await until(cluster, 'the unit runs', () => machinesRunning(cluster, 'dump.service').length > 0)
  await until(cluster, 'both are in one set', () => setOf(cluster)?.volumes.includes('files'))
})

t.test('a volume that is forgotten leaves its set, and the old tree is set aside', async (t) => {
  const cluster = await startVolumeCluster()
  const { volumes } = (await startWriter(cluster, copies, ['data', 'log'])).engine
  await untilCopied(cluster)
  const log = volumes.read('log')
  await startWriter(cluster, copies)
  await cluster.runFor(3000)
  await request(cluster, 'DELETE', '/v1/volumes/log')
  await until(cluster, 'data is alone', () => setOf(cluster)?.volumes.length === 1)
  await untilCopied(cluster)
  await until(cluster, 'only one tree is left', () => volumes.trees.size === 1)
  t.ok(volumes.readAside('log').includes(log!))
})

t.test('the copies of a set stay while no later set has one', async (t) => {
  const cluster = await startVolumeCluster()
  const owner = await startWriter(cluster, copies)
  const [standby] = await untilCopied(cluster)
  const { id } = setOf(cluster)!
  for (const { engine } of cluster.machines)
    if (engine !== owner.engine) engine.volumes.capacityBytes = 0
  await startWriter(cluster, copies, ['data', 'log'])
  await startWriter(cluster, copies, ['data', 'log', 'more'])
  await cluster.runFor(provenAfterMs + 10_000)
  t.ok(standby!.engine.volumes.snapshots.values().some(({ set }) => set === id))
})

t.test('a volume in the pool is back after a prune, without a failover', async (t) => {
  const cluster = await startVolumeCluster()
  const owner = await startWriter(cluster, byPolicy)
  await untilCopied(cluster)
  await cluster.runFor(3000)
  for (const { id } of owner.engine.all) owner.engine.removeContainer(id)
  owner.engine.volumes.remove('data')
  t.equal((await untilWritten(cluster)).name, owner.name)
  t.same(await eventMessages(cluster, 'volume.missing'), [])
})

t.test('a move back waits until the old container is gone', async (t) => {
  const cluster = await startVolumeCluster()
  const first = await startWriter(cluster, byPolicy)
  await untilCopied(cluster)
  first.engine.unremovable.add(first.engine.running[0]!.id)
  isolate(cluster, first)
  await until(cluster, 'it has failed over', () => ownerOf(cluster) !== first)
  cluster.network.healAll()
  await cluster.runFor(5000)
  const moving = await begin(cluster, { kind: 'move', volume: 'data', to: first.id })
  await cluster.runFor(2000)
  first.engine.unremovable.clear()
  t.match(await untilPhase(cluster, moving, 'starting'), { phase: 'starting' })
})
