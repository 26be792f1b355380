/** Moves and other operations around a failover. `test/sim/invariants/volume-data.ts` checks the data at every start. */
import t from 'tap'
import { machinesRunning, startUnit, unitFile } from '../../../sim/helpers/unit-helpers.ts'
import {
  begin,
  isolate,
  ownerOf,
  setOf,
  startVolumeCluster,
  startWriter,
  until,
  untilCopied,
  untilPhase,
  untilWritten,
  writerFile,
} from '../../../sim/helpers/volume-helpers.ts'
import { byPolicy, onTwo } from './fixture.ts'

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

t.test('later operations do not delete what a failover has set aside', async (t) => {
  const cluster = await startVolumeCluster()
  const first = await startWriter(cluster, `${byPolicy}\n${onTwo}`)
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

t.test('a unit that joins the volumes of two machines stops no failover and no move', async (t) => {
  const cluster = await startVolumeCluster(4)
  const first = await startWriter(cluster, byPolicy)
  const [standby] = await untilCopied(cluster)
  const other = cluster.machines.findLast((each) => each !== first && each !== standby)!
  await startUnit(cluster, 'files.service', writerFile(`MachineID=${other.id}`, ['files']))
  await untilWritten(cluster, 'files')
  const both = unitFile('Fencing=stop\nFencingTimeout=2s', {
    flags: '-v data:/data -v files:/files',
  })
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
