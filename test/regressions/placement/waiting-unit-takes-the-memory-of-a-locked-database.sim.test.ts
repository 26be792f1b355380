/**
 * A database stopped for a moment while its volume entered the pool. A waiting unit took its memory, and the database
 * could start on no other machine.
 */
import t from 'tap'
import { machinesRunning, request, setMetadata, unitFile } from '../../sim/helpers/unit-helpers.ts'
import {
  begin,
  deployWriter,
  startVolumeCluster,
  startWriter,
  untilCopied,
  untilPhase,
} from '../../sim/helpers/volume-helpers.ts'

t.setTimeout(120_000)

const memory = 'Memory=900m'

/** `app.service` comes first by its name, and waits for the memory of `db.service`. */
async function startFullMachine() {
  const cluster = await startVolumeCluster()
  const owner = await startWriter(cluster, memory)
  await setMetadata(cluster, owner, { 'capacity.memory': '1g' })
  const file = unitFile(`${memory}\nMachineID=${owner.id}`)
  await request(cluster, 'PUT', '/v1/units/app.service', { file, desired: 'launched' })
  await cluster.runFor(1000)
  return { cluster, owner }
}

t.test('a database returns after its volume has entered the pool', async (t) => {
  const { cluster, owner } = await startFullMachine()
  await deployWriter(cluster, `${memory}\nVolumeCopies=2`)
  await untilCopied(cluster)
  await cluster.runFor(3000)
  t.same(machinesRunning(cluster, 'db.service'), [owner.name])
  t.same(machinesRunning(cluster, 'app.service'), [])
})

t.test('the memory is free once the volume has moved away', async (t) => {
  const { cluster, owner } = await startFullMachine()
  await untilPhase(cluster, await begin(cluster, { kind: 'move', volume: 'data' }), 'starting')
  await cluster.runFor(3000)
  t.same(machinesRunning(cluster, 'app.service'), [owner.name])
  t.equal(machinesRunning(cluster, 'db.service').length, 1)
})
