import t from 'tap'
import { machineId } from '../../../../src/base/ids.ts'
import { admissions, bindingsByMachine, machines } from '../../../../src/core/records/keyspace.ts'
import { listRecords } from '../../../../src/node/cluster-state/follow.ts'
import { readRecord } from '../../../../src/node/cluster-state/record-access.ts'
import { createToken } from '../../../../src/node/enrol/tokens.ts'
import { machine, makeNode } from '../fixture.ts'

t.test('a machine is woken by a node on its link, even if no record shows that link', async (t) => {
  const mac = '52:54:00:00:00:05'
  const idOf = (number: number) => machineId(String(number).padStart(32, '0'))
  const onLink = idOf(40)
  const { ask, store } = await makeNode({
    sendWakeOnLanFrom: async (id) => (id === onLink ? ['eth1'] : []),
  })
  for (let number = 1; number <= 40; number += 1) {
    // The last node has a second network card on the link, but no record shows that card.
    store.put(machine(idOf(number), `n${number}`))
  }
  const times = { boundMs: 1, seenMs: 1 }
  const binding = { v: 1, mac, address: '10.88.0.150', subnet: '10.88.0.0/24', ...times } as const
  store.put(bindingsByMachine.put(binding, mac, '10.88.0.0-24'))
  const { value } = await ask('POST', `/v1/machines/${mac}/power-on`, {})
  t.match(value, { sender: 'n40', links: ['eth1'] })
})

t.test('only an administrator may cancel a power-off that an administrator ordered', async (t) => {
  const { ask, store, context, init } = await makeNode()
  const [admission] = await listRecords(store, admissions, 'local')
  const id = machineId(admission!.value.machineId)
  store.put(machine(id, 'spare'))
  const power = { state: 'draining', cause: 'operator', sinceMs: 1 } as const
  store.put(machines.put({ ...(await readRecord(store, machines, id))!.value, power }, id))
  const powerOnAs = async (scope: 'deploy' | 'admin'): Promise<number> => {
    const request = { scope, roleCeiling: 'worker', uses: 1, lifetimeMs: 60_000 } as const
    const { text } = await createToken(context, init.files.caCertificatePem, request)
    return (await ask('POST', `/v1/machines/${id}/power-on`, {}, { listener: 'tls', bearer: text }))
      .status
  }
  t.equal(await powerOnAs('deploy'), 403)
  t.equal(await powerOnAs('admin'), 200)
  t.equal((await readRecord(store, machines, id))!.value.power, undefined)
})
