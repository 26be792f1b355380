/** A restricted worker can own and copy volumes, and gets no data that the records do not give it. */
import t from 'tap'
import { volumeSets, volumeStores } from '../../../src/core/records/keyspace.ts'
import { writeThrough } from '../../sim/helpers/cluster-helpers.ts'
import {
  begin,
  ownerOf,
  setOf,
  settled,
  startVolumeCluster,
  startWriter,
  untilCopied,
  untilPhase,
  untilWritten,
} from '../../sim/helpers/volume-helpers.ts'
import { anyCall, anyStreamingCall } from '../../support/calls.ts'

t.test('a volume moves to a worker, and fails over to another one', async (t) => {
  const cluster = await startVolumeCluster(5, 2)
  const [first, second] = cluster.machines.slice(3)
  await startWriter(cluster)
  for (const to of [second!, first!].filter((each, at) => at > 0 || each !== ownerOf(cluster)))
    await untilPhase(
      cluster,
      await begin(cluster, { kind: 'move', volume: 'data', to: to.id }),
      'starting',
    )
  await startWriter(cluster, 'VolumeCopies=5\nFencing=stop')
  await untilCopied(cluster)
  t.equal((await untilWritten(cluster)).name, first?.name)
  first!.losePower()
  await cluster.runFor(3000)
  await untilPhase(
    cluster,
    await begin(cluster, { kind: 'failover', volume: 'data', to: second!.id }),
  )
  t.equal((await untilWritten(cluster)).name, second?.name)
  first!.restorePower()
  await untilCopied(cluster)
})

t.test(
  'a worker reads no volume of others, and changes no set and no report of theirs',
  async (t) => {
    const cluster = await startVolumeCluster(4, 1)
    const owner = cluster.machines[0]!
    const worker = cluster.machines[3]!
    await startWriter(cluster, `VolumeCopies=1\nMachineID=${owner.id}`)
    const set = setOf(cluster)!
    const exporting = await begin(cluster, { kind: 'export', volume: 'data' })
    await untilPhase(cluster, exporting, 'ready')
    const calls = await settled(cluster, worker.process!.core!.connections.openTransferTo(owner.id))
    const stream = (method: string, body: unknown) =>
      calls.streamingCall(anyStreamingCall(method), body, new AbortController().signal).next()
    const archive = { volume: 'data', operation: exporting.id }
    const attempts = [
      stream('volume.send', {
        set: set.id,
        epoch: set.epoch,
        has: [],
        isFull: false,
        streamVersion: 1,
      }),
      stream('volume.read', archive),
      stream('volume.upload', archive),
      calls.call(anyCall('volume.describe'), { ...archive, measures: true }, 10_000),
    ]
    const reason = { code: 'JGD_FORBIDDEN' }
    t.match(
      await settled(cluster, Promise.allSettled(attempts)),
      attempts.map(() => ({ reason })),
    )
    const report = { v: 1 as const, machine: owner.id, copies: [], steps: [], aside: [] }
    const forgeries = [
      volumeSets.put({ ...set, standbys: [worker.id] }, set.id),
      volumeStores.put(report, owner.id),
      volumeStores.put(report, worker.id),
    ]
    for (const forgery of forgeries)
      t.equal(await writeThrough(cluster, worker, forgery), 'JGD_FORBIDDEN')
  },
)
