import t from 'tap'
import { ids, machine, makeNode, placement, putUnitState, unitFile } from '../fixture.ts'
import { newTokenOptions } from '../jobs/fixture.ts'
import { rollOut } from '../rollouts.ts'

t.test('a monitor token sees no reasons, and a limited token no other services', async (t) => {
  const node = await makeNode()
  node.store.put(machine(ids.n2, 'n2'))
  for (const name of ['db.service', 'web.service']) {
    const body = { file: unitFile(), desired: 'launched' }
    const { hash } = (await node.ask('PUT', `/v1/units/${name}`, body)).value
    const failed = { hash, active: 'failed', sub: 'failed', message: 'hunter2 is wrong' } as const
    node.store.put(placement(name, ids.n2, { hash }))
    node.store.put(putUnitState(node, name, ids.n2, failed))
  }
  await rollOut(node)
  const listWith = async (token: Parameters<typeof newTokenOptions>[1]) =>
    node.ask('GET', '/v1/services', undefined, await newTokenOptions(node, token))
  const monitor = await listWith({ scope: 'monitor' })
  t.has(monitor.value.services, [{ name: 'db.service' }, { waitsFor: { kind: 'failure' } }])
  t.notMatch(monitor.text, 'hunter2')
  const limited = await listWith({ scope: 'read', units: ['web*'] })
  t.match(limited.value.services, [{ name: 'web.service', waitsFor: { reason: /hunter2/ } }])
  t.notMatch(limited.text, 'db.service')
})
