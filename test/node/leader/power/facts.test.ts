import t from 'tap'
import { machines, units, volumes } from '../../../../src/core/records/keyspace.ts'
import { readRecord, type RecordReader } from '../../../../src/node/cluster-state/record-access.ts'
import { PowerFactsReader } from '../../../../src/node/leader/power/facts.ts'
import { ids, machine, makeNode, unitFile } from '../../api/fixture.ts'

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
