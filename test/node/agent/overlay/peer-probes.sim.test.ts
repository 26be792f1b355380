/** What machines do when the overlay between them fails, or overlaps another network. */
import t from 'tap'
import { parseSubnet } from '../../../../src/base/network/ipv4.ts'
import type { MachinesResponse } from '../../../../src/node/api/response-schemas.ts'
import { SimulatedCluster } from '../../../sim/cluster.ts'
import { eventMessages, startCluster } from '../../../sim/helpers/cluster-helpers.ts'
import { Stack } from '../../../sim/helpers/stack-story.ts'
import { request, startUnit, unitFile } from '../../../sim/helpers/unit-helpers.ts'
import { clusterInvariants } from '../../../sim/invariants/all.ts'
import type { SimulatedMachine } from '../../../sim/machine.ts'

const portBackends = ({ overlay }: SimulatedMachine) => overlay.tables?.ports[0]?.backends.length
const virtualBackends = ({ overlay }: SimulatedMachine) =>
  overlay.networks?.networks[0]?.services[0]?.backends.length

async function conditionsOf(cluster: SimulatedCluster) {
  const { machines } = await request<MachinesResponse>(cluster, 'GET', '/v1/machines')
  return machines.flatMap(({ conditions }) => conditions)
}

/** The first machine is the only voter. Each machine runs a container of the service. */
async function startPair() {
  const shape = { machines: 2, voters: 3, workers: 1 } as const
  const cluster = new SimulatedCluster({ seed: 3, shape, invariants: clusterInvariants })
  if (!(await cluster.start())) throw new Error('the cluster did not start')
  const [voter, worker] = cluster.machines as [SimulatedMachine, SimulatedMachine]
  const lines = 'OverlayNetwork=shop:web\nEndpointMode=vip\nServicePort=80:80'
  for (const { id, name } of cluster.machines) {
    const file = unitFile(`MachineID=${id}\n${lines}`, { service: 'Restart=always' })
    await startUnit(cluster, `web@${name}.service`, file)
  }
  const uses = (count: number, limitMs: number) =>
    cluster.runUntil(
      () => portBackends(worker) === count && virtualBackends(worker) === count,
      limitMs,
    )
  if (!(await uses(2, 30_000))) throw new Error('the service did not start')
  return { cluster, voter, worker, uses }
}

t.test('without a quorum, a machine skips a dead peer, but not a stopped node', async (t) => {
  const { cluster, voter, uses } = await startPair()
  voter.crash()
  t.notOk(await uses(1, 30_000))
  voter.losePower()
  t.ok(await uses(1, 6000))
  await cluster.runFor(60_000)
  voter.restorePower()
  t.ok(await uses(2, 60_000))
  await cluster.runFor(30_000)
  t.same(await eventMessages(cluster, 'machine.condition'), [], 'no firewall is blamed')
})

t.test(
  'a peer that has rebooted without a quorum is skipped until it has registered',
  async (t) => {
    const cluster = await startCluster(5, 5)
    const [client, peer, ...others] = cluster.machines as [
      SimulatedMachine,
      SimulatedMachine,
      ...SimulatedMachine[],
    ]
    for (const { id, name } of [client, peer]) {
      const file = unitFile(`MachineID=${id}\nOverlayNetwork=shop:web\nServicePort=80:80`)
      await startUnit(cluster, `web@${name}.service`, file)
    }
    const uses = (count: number) => cluster.runUntil(() => portBackends(client) === count, 15_000)
    t.ok(await uses(2))
    await startUnit(cluster, 'later.service', unitFile(''))
    await cluster.runFor(2000)
    for (const each of [client, ...others]) each.crash()
    peer.losePower()
    client.start()
    t.ok(await uses(1), 'a node that has only restarted keeps its tables up to date')
    peer.restorePower()
    t.notOk(await uses(2))
    for (const each of others) each.start()
    t.ok(await uses(2))
    t.match(peer.engine.running.map(({ name }) => name).join(), 'web')
  },
)

t.test('a restarted node skips a silent peer until it answers', async (t) => {
  const { cluster, voter, worker, uses } = await startPair()
  voter.overlay.isPortBlocked = true
  t.ok(await uses(1, 6000))
  await cluster.runFor(1000)
  worker.crash()
  worker.start()
  const usesPeer = () => portBackends(worker) === 2 || virtualBackends(worker) === 2
  t.notOk(await cluster.runUntil(usesPeer, 8000))
  worker.crash()
  voter.overlay.isPortBlocked = false
  worker.start()
  t.ok(await uses(2, 6000))
})

t.test('a silent peer is still used for what no other machine serves', async (t) => {
  const { cluster, voter, worker, uses } = await startPair()
  voter.overlay.isPortBlocked = true
  t.ok(await uses(1, 6000))
  await request(cluster, 'DELETE', '/v1/units/web@m2.service')
  await cluster.runFor(20_000)
  t.match(worker.overlay.tables?.ports[0]?.backends, [{ address: /^10\.192\.[0-3]\./ }])
})

t.test('a blocked port becomes a condition that names the machines and the port', async (t) => {
  const stack = await Stack.start(6)
  const { cluster } = stack
  const blocked = stack.machineOf('shop-web@1.service')
  const other = stack.machineOf('shop-web@2.service')
  blocked.overlay.isPortBlocked = true
  await cluster.runFor(45_000)
  t.same([portBackends(blocked), portBackends(other)], [1, 2])
  const conditions = await conditionsOf(cluster)
  t.equal(conditions.filter(({ reason }) => reason === 'NoPeerAnswers').length, 1)
  t.match(
    (await eventMessages(cluster, 'machine.condition')).join('\n'),
    new RegExp(`${other.name} cannot reach ${blocked.name} through .* Next: open UDP port 7384 `),
  )
  t.match((await stack.project())?.overlayProblem, 'the overlay network fails on m1')
  blocked.overlay.isPortBlocked = false
  await cluster.runFor(10_000)
  t.same([await conditionsOf(cluster), portBackends(other)], [[], 3])
  t.equal((await stack.project())?.overlayProblem, undefined)
})

t.test('a lost machine causes no condition on the others', async (t) => {
  const stack = await Stack.start(6)
  stack.losePower(stack.machineOf('shop-web@1.service'))
  await stack.cluster.runFor(60_000)
  t.same(await eventMessages(stack.cluster, 'machine.condition'), [])
})

t.test('a small MTU becomes a condition, and the peer stays in use', async (t) => {
  const { cluster, voter, worker } = await startPair()
  voter.overlay.packetBytesMax = 1300
  await cluster.runFor(50_000)
  t.match(await conditionsOf(cluster), [
    { message: /^packets of 1390 bytes from m2 do not reach m1 / },
  ])
  t.equal(portBackends(worker), 2)
  voter.overlay.packetBytesMax = Infinity
  await cluster.runFor(10_000)
  t.same(await conditionsOf(cluster), [])
})

t.test('a route that overlaps the overlay stops no running work', async (t) => {
  const { cluster, worker, uses } = await startPair()
  worker.overlay.routes = [parseSubnet('10.192.0.0/16')!]
  await cluster.runFor(10_000)
  t.match(await conditionsOf(cluster), [{ type: 'OverlayOverlap' }])
  worker.crash()
  worker.start()
  await cluster.runFor(10_000)
  worker.engine.killContainer(worker.engine.running[0]!.id)
  t.ok(await uses(1, 10_000), 'the tables follow the containers')
  t.ok(await uses(2, 30_000), 'and containers start')
})

t.test("a machine leaves out a peer's subnet that overlaps from the start", async (t) => {
  const { cluster, voter, worker, uses } = await startPair()
  worker.overlay.routes = [parseSubnet(voter.overlay.tables!.own.subnet)!]
  worker.losePower()
  worker.restorePower()
  t.ok(await uses(1, 60_000))
  await cluster.runFor(10_000)
  t.same([worker.overlay.tables?.peers, worker.engine.running.length], [[], 1])
  worker.overlay.flush()
  t.ok(await uses(1, 10_000), 'and restores its other rules')
})
