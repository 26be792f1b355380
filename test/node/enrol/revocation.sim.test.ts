/** Every node that can reach a quorum accepts a new token at once, and refuses a revoked one within a second. */
import t from 'tap'
import { parseToken } from '../../../src/core/trust/token-text.ts'
import type { RouteResponse } from '../../../src/node/api/call-route.ts'
import { createToken, deleteToken } from '../../../src/node/enrol/tokens.ts'
import { callApi } from '../../support/call-api.ts'
import { timeoutMs } from '../../sim/helpers/cluster-helpers.ts'
import { SimulatedCluster } from '../../sim/cluster.ts'
import { clusterInvariants } from '../../sim/invariants/all.ts'
import type { SimulatedMachine } from '../../sim/machine.ts'

const shape = { machines: 4, voters: 3, workers: 1 } as const

async function start(seed: number): Promise<{ cluster: SimulatedCluster; bearer: string }> {
  const cluster = new SimulatedCluster({ seed, shape, invariants: clusterInvariants })
  if (!(await cluster.start())) throw new Error('the cluster did not start')
  return { cluster, bearer: await addToken(cluster) }
}

async function addToken(cluster: SimulatedCluster): Promise<string> {
  const { enrol } = cluster.leader!.machine.process!.core!
  const ca = await cluster.time.runUntilSettled(enrol.clusterKeys.requireCa(), timeoutMs)
  const request = { scope: 'read', roleCeiling: 'worker', uses: 1, lifetimeMs: 1e9 } as const
  const created = createToken(enrol, ca.certificatePem, request)
  return (await cluster.time.runUntilSettled(created, timeoutMs)).text
}

function ask(
  cluster: SimulatedCluster,
  { process }: SimulatedMachine,
  url: string,
  bearer: string,
): Promise<RouteResponse> {
  const client = { listener: 'tls', bearer } as const
  const response = callApi(process!.server!.api, { method: 'GET', url, client })
  return cluster.time.runUntilSettled(response, timeoutMs)
}

async function revoke(cluster: SimulatedCluster, bearer: string): Promise<void> {
  const { enrol } = cluster.leader!.machine.process!.core!
  const { id } = parseToken(bearer)!
  await cluster.time.runUntilSettled(deleteToken(enrol, id), timeoutMs)
}

t.test('watches with a revoked token end within a second, even on a worker', async (t) => {
  const { cluster, bearer } = await start(3)
  const ended = new Set<string>()
  for (const machine of cluster.machines) {
    const { chunks } = await ask(cluster, machine, '/v1/kv/watch?prefix=a', bearer)
    const read = async (): Promise<void> => {
      for await (const _ of chunks!);
    }
    read().then(
      () => ended.add(`${machine.name} without an error`),
      () => ended.add(machine.name),
    )
  }
  await cluster.runFor(5000)
  t.equal(ended.size, 0)
  await revoke(cluster, bearer)
  t.ok(await cluster.runUntil(() => ended.size === cluster.machines.length, 1000))
  t.same([...ended].toSorted(), cluster.machines.map(({ name }) => name).toSorted())
})

t.test(
  'a revoked token is refused a second later, except by a node without a quorum',
  async (t) => {
    const { cluster, bearer } = await start(4)
    const codeFrom = async (machine: SimulatedMachine): Promise<unknown> => {
      const { status, value } = await ask(cluster, machine, '/v1/units', bearer)
      return status === 200 ? 'accepted' : (value as { error: { code: string } }).error.code
    }
    for (const machine of cluster.machines) t.equal(await codeFrom(machine), 'accepted')
    const leader = cluster.leader!.machine
    const cutOff = cluster.machines.find(
      (machine) => machine !== leader && machine.spec.roleCeiling !== 'worker',
    )!
    const others = cluster.machines.filter((machine) => machine !== cutOff)
    cluster.network.partition(
      [cutOff.host],
      others.map(({ host }) => host),
    )
    await revoke(cluster, bearer)
    await cluster.runFor(1000)
    for (const machine of others)
      t.equal(await codeFrom(machine), 'JGD_TOKEN_INVALID', machine.name)
    t.equal(
      await codeFrom(cutOff),
      'accepted',
      'the local replica of the partitioned node still has the token',
    )
    cluster.network.healAll()
    await cluster.runFor(5000)
    t.equal(await codeFrom(cutOff), 'JGD_TOKEN_INVALID')
  },
)

t.test('a follower that is behind accepts a new token', async (t) => {
  const { cluster, bearer } = await start(3)
  const leader = cluster.leader!.machine
  const follower = cluster.machines.find(
    (machine) => machine !== leader && machine.spec.roleCeiling !== 'worker',
  )!
  cluster.network.setQuality(leader.host, follower.host, { delayMsMin: 40, delayMsMax: 40 })
  await cluster.runFor(500)
  t.equal((await ask(cluster, follower, '/v1/units', bearer)).status, 200)
  t.equal((await ask(cluster, follower, '/v1/units', await addToken(cluster))).status, 200)
})
