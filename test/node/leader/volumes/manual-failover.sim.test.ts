/** An operator fails a volume over to its standby. `test/sim/invariants/volume-data.ts` checks the data at every start. */
import t from 'tap'
import { eventMessages } from '../../../sim/helpers/cluster-helpers.ts'
import { machinesRunning, request } from '../../../sim/helpers/unit-helpers.ts'
import {
  begin,
  deployWriter,
  isolate,
  ownerOf,
  startVolumeCluster,
  startWriter,
  until,
  untilCopied,
  untilLost,
  untilPhase,
  untilWritten,
} from '../../../sim/helpers/volume-helpers.ts'
import { copies, failover, fullCopies, onTwo } from './fixture.ts'

t.test(
  'an operator fails over from a machine that is cut off, and it returns as a standby',
  async (t) => {
    const cluster = await startVolumeCluster()
    const owner = await startWriter(cluster, `${copies}\nFencing=stop\n${onTwo}`, ['log', 'data'])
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

t.test('a failover does not wait for the fence of an owner that is said to be off', async (t) => {
  const cluster = await startVolumeCluster()
  const owner = await startWriter(cluster, `${copies}\nFencing=stop\nFencingTimeout=1h`)
  const [standby] = await untilCopied(cluster)
  owner.losePower()
  await untilLost(cluster, owner)
  const { loss } = await untilPhase(
    cluster,
    await request(cluster, 'POST', '/v1/volumes/data/operations?kind=failover&isOwnerOff=true'),
  )
  t.ok(loss !== undefined && loss.lossMs < 20_000)
  t.equal((await untilWritten(cluster)).name, standby?.name)
})
