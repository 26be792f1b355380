/** A volume fails over by its policy. `test/sim/invariants/volume-data.ts` checks the data at every start. */
import t from 'tap'
import { eventMessages } from '../../../sim/helpers/cluster-helpers.ts'
import { machinesRunning, startUnit, unitFile } from '../../../sim/helpers/unit-helpers.ts'
import {
  begin,
  isolate,
  ownerOf,
  startVolumeCluster,
  startWriter,
  until,
  untilCopied,
  untilPhase,
  untilWritten,
  writerFile,
} from '../../../sim/helpers/volume-helpers.ts'
import { byPolicy, copies, failover, onTwo } from './fixture.ts'

t.test('the policy fails over, but not to a copy that is too old', async (t) => {
  const cluster = await startVolumeCluster()
  const first = await startWriter(cluster, `${byPolicy}\n${onTwo}`)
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

t.test('a reader without fencing does not switch the failover off', async (t) => {
  const cluster = await startVolumeCluster()
  const owner = await startWriter(cluster, `${byPolicy}\n${onTwo}`)
  await startUnit(cluster, 'reader.service', unitFile('', { flags: '-v data:/data:ro' }))
  await until(cluster, 'both run', () => owner.engine.running.length === 2)
  const [standby] = await untilCopied(cluster)
  isolate(cluster, owner)
  await until(cluster, 'both have moved', () => standby?.engine.running.length === 2, 20_000)
  cluster.network.healAll()
  t.equal((await untilCopied(cluster))[0]?.name, owner.name)
  await until(cluster, 'the old reader has stopped', () => owner.engine.running.length === 0)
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
