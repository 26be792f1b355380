/** The leader acknowledged heartbeats only after it had applied all committed entries, which waits for its own disk. */
import t from 'tap'
import { putKey, startCluster, writeThrough } from '../../sim/helpers/cluster-helpers.ts'
import {
  nonLeaders,
  runningContainers,
  startUnit,
  unitFile,
} from '../../sim/helpers/unit-helpers.ts'

for (const whose of ['the leader', 'all machines']) {
  t.test(`fenced units survive a hung disk on ${whose}`, async (t) => {
    const cluster = await startCluster(4, 3)
    await cluster.runFor(3000)
    for (const { name, id } of cluster.machines)
      await startUnit(
        cluster,
        `${name}.service`,
        unitFile(`Fencing=stop\nFencingTimeout=2s\nMachineID=${id}`),
      )
    t.ok(await cluster.runUntil(() => runningContainers(cluster.machines).length === 4, 60_000))
    const before = runningContainers(cluster.machines)
    const leader = cluster.leader!.machine
    const slow = whose === 'the leader' ? [leader] : cluster.machines
    for (const { disk } of slow) disk.syncDelayMs = 60_000
    await writeThrough(cluster, nonLeaders(cluster)[0]!, putKey('key', 'value'))
    await cluster.runFor(9000)
    t.same(runningContainers(cluster.machines), before)
    t.equal(cluster.leader?.machine === leader, slow.length > 1, 'only a working disk takes over')
  })
}
