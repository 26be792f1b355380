import t from 'tap'
import {
  machines,
  units,
  volumeOperations,
  volumes,
  volumeSets,
} from '../../../../src/core/records/keyspace.ts'
import { readRecord, type RecordReader } from '../../../../src/node/cluster-state/record-access.ts'
import { PowerFactsReader } from '../../../../src/node/leader/power/facts.ts'
import { ids, machine, makeNode, unitFile } from '../../api/fixture.ts'
import { operation, set } from '../../../core/volumes/fixture.ts'

t.test('all units and volumes are read only on demand, and only once', async (t) => {
  const { ask, store } = await makeNode()
  const id = Object.values(ids)[1]!
  store.put(machine(id, 'spare'))
  store.put(
    volumes.put(
      { v: 1, name: 'data', machine: id, driver: 'local', unit: 'db.service', sinceMs: 1 },
      id,
      'data',
    ),
  )
  await ask('PUT', '/v1/units/db.service', {
    file: unitFile('-v data:/data busybox'),
    desired: 'loaded',
  })
  const spare = (await readRecord(store, machines, id))!.value
  let lists = 0
  const range: RecordReader['range'] = (request, ...rest) => {
    if (request.rangeEnd && [units.prefix, volumes.prefix].includes(request.key)) lists += 1
    return store.range(request, ...rest)
  }
  const reader = new PowerFactsReader({ range })
  await reader.readWithoutVolumes(spare)
  t.equal(lists, 0)
  const facts = await Promise.all([reader.readWithVolumes(spare), reader.readWithVolumes(spare)])
  t.match(facts, [{ usedVolume: 'data' }, { usedVolume: 'data' }])
  t.equal(lists, 2)
})

t.test(
  'a standby and the target of a move have a copy, although no record names them',
  async (t) => {
    const { store } = await makeNode()
    const id = Object.values(ids)[1]!
    store.put(machine(id, 'spare'))
    const spare = (await readRecord(store, machines, id))!.value
    const copied = async () =>
      (await new PowerFactsReader(store).readWithVolumes(spare)).copiedVolume
    const move = operation({ to: id, phase: 'failed', volumes: ['files'] })
    store.put(volumeOperations.put(move, move.id))
    t.equal(await copied(), undefined)
    store.put(volumeSets.put(set({ standbys: [id] }), set().id))
    t.equal(await copied(), 'data')
    store.put(volumeOperations.put({ ...move, phase: 'preparing' }, move.id))
    t.equal(await copied(), 'files')
  },
)
