/** The bug: a full pool had no room to set old data aside, so nothing named the data that filled it. */
import t from 'tap'
import { destroyUnit } from '../../sim/helpers/unit-helpers.ts'
import * as volumes from '../../sim/helpers/volume-helpers.ts'
import { jangada } from '../../tools/cli/simulated-environment.ts'

t.setTimeout(300_000)

await t.test('old data is listed where it is, until there is room', async (t) => {
  const cluster = await volumes.startVolumeCluster()
  const owner = await volumes.startWriter(cluster, 'VolumeCopies=2')
  const holders = [owner, ...(await volumes.untilCopied(cluster))]
  await destroyUnit(cluster, 'db.service')
  await cluster.runFor(15_000)
  for (const { engine } of holders) engine.volumes.capacityBytes = 0
  t.match(await jangada(cluster, 'volume forget data --force'), { code: 0 })
  const listedPlaces = async () => {
    await cluster.runFor(20_000)
    const { out, err } = await jangada(cluster, 'volumes')
    return new Set((out + err).match(/(?<=\/volumes\/)(?:trees|snapshots|aside)/g))
  }
  t.same(await listedPlaces(), new Set(['trees', 'snapshots']))
  for (const { engine } of holders) engine.volumes.capacityBytes = 2 ** 40
  t.same(await listedPlaces(), new Set(['aside']))
})
