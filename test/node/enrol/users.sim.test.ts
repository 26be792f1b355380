/** Users with certificates, in a cluster where only some machines have the CA's key. */
import t from 'tap'
import type { UserCreated } from '../../../src/node/api/response-schemas.ts'
import type { ApiClient } from '../../../src/node/api/route.ts'
import { callApi } from '../../support/call-api.ts'
import { timeoutMs } from '../../sim/helpers/cluster-helpers.ts'
import { SimulatedCluster } from '../../sim/cluster.ts'
import { clusterInvariants } from '../../sim/invariants/all.ts'
import { requestFrom } from '../../sim/helpers/unit-helpers.ts'

const shape = { machines: 5, voters: 3, workers: 1 } as const

t.test(
  'a user can be added through any machine, and every machine except a worker accepts the user',
  async (t) => {
    const cluster = new SimulatedCluster({ seed: 5, shape, invariants: clusterInvariants })
    t.ok(await cluster.start())
    const { crypto } = cluster.leader!.machine.process!.core!.enrol
    const clients: Pick<ApiClient, 'listener' | 'user'>[] = []
    for (const machine of cluster.machines) {
      const key = await crypto.generateKey()
      const name = `added-on-${machine.name}`
      const csrPem = await crypto.createCsr(key, name)
      const body = { name, scope: 'read', csrPem }
      const { status, value } = await requestFrom(cluster, machine, 'POST', '/v1/users', body)
      t.equal(status, 201, machine.name)
      t.equal(crypto.keyHashOf((value as UserCreated).certificatePem), key.keyHash)
      clients.push({ listener: 'tls', user: { name, keyHash: key.keyHash } })
    }
    await cluster.runFor(1000)
    for (const machine of cluster.machines) {
      const isWorker = machine.spec.roleCeiling === 'worker'
      for (const client of clients) {
        const { api } = machine.process!.server!
        const response = callApi(api, { method: 'GET', url: '/v1/units', client })
        const { status, value } = await cluster.time.runUntilSettled(response, timeoutMs)
        t.equal(status, isWorker ? 401 : 200, `${client.user?.name} on ${machine.name}`)
        if (isWorker) t.match(value, { error: { hint: /may vote, such as https:/ } })
      }
    }
  },
)
