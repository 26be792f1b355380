/** A database that fails over after 30 s was killed after 2 s without an acknowledged heartbeat. */
import { startWriter } from '../../sim/helpers/volume-helpers.ts'
import t from 'tap'
import { startCluster } from '../../sim/helpers/cluster-helpers.ts'
import { runningContainers, unitsOn } from '../../sim/helpers/unit-helpers.ts'

t.setTimeout(300_000)

async function startDatabase() {
  const cluster = await startCluster(3)
  const owner = await startWriter(cluster, 'VolumeFailoverAfter=30s')
  await cluster.runFor(25_000)
  return { cluster, owner, others: cluster.machines.filter((each) => each !== owner) }
}

t.test('no pause of 20 s stops the database', async (t) => {
  const { cluster, owner, others } = await startDatabase()
  const before = runningContainers(cluster.machines)
  t.equal(before.length, 1)
  const choices = [
    () => [cluster.leader!.machine],
    () => [owner],
    () => others,
    () => cluster.machines,
  ]
  for (const choose of choices) {
    const paused = choose()
    for (const machine of paused) machine.pause()
    await cluster.runFor(20_000)
    for (const machine of paused) machine.resume()
    await cluster.runFor(15_000)
    t.same(runningContainers(cluster.machines), before, paused.map(({ name }) => name).join())
  }
})

for (const fault of ['nothing else', 'its fencer', 'its node', 'its fencer in the grace period']) {
  t.test(`a partitioned database stops just before its failover, if ${fault} dies`, async (t) => {
    const { cluster, owner, others } = await startDatabase()
    cluster.network.partition(
      [owner.host],
      others.map(({ host }) => host),
    )
    await cluster.runFor(10_000)
    if (fault === 'its fencer') owner.fencer.crash()
    if (fault === 'its node') owner.pause()
    await cluster.runFor(13_000)
    t.equal(unitsOn(owner).length, 1)
    if (fault === 'its fencer in the grace period') owner.engine.hang()
    await cluster.runFor(3500)
    if (fault === 'its fencer in the grace period') owner.fencer.crash()
    await cluster.runFor(4000)
    t.same(cluster.machines.flatMap(unitsOn), [])
    t.ok(await cluster.runUntil(() => others.flatMap(unitsOn).length === 1, 5000))
  })
}
