import t from 'tap'
import { volumes } from '../../../../src/core/records/keyspace.ts'
import { ids, machine, makeNode } from '../fixture.ts'

t.test('an error says that a machine is unknown only if it does not exist', async (t) => {
  const { ask, store } = await makeNode()
  const volume = { v: 1, name: 'data', driver: 'local', unit: '', sinceMs: 1 } as const
  store.put(
    machine(ids.n1, 'n1'),
    machine(ids.n2, 'n2'),
    volumes.put({ ...volume, machine: ids.n2 }, ids.n2, 'data'),
  )
  const messageOf = async (method: string, path: string): Promise<unknown> => {
    const { status, value } = await ask(method, path, {})
    t.equal(status, 404)
    return value.error.message
  }
  t.equal(
    await messageOf('DELETE', '/v1/volumes/data?machine=n1'),
    'volume data is not on machine n1',
  )
  t.equal(await messageOf('POST', '/v1/machines/n2/admit'), 'no machine n2 waits for admission')
  t.equal(await messageOf('POST', '/v1/machines/n3/drain'), 'the cluster has no machine n3')
})
