/** Machines change their IP addresses in simulated clusters, with all invariants checked. */
import t from 'tap'
import {
  startCluster,
  memberIdOf,
  hasAllVoters,
  putKey,
  timeoutMs,
  eventMessages,
  votersOf,
  writeThrough,
} from '../../sim/helpers/cluster-helpers.ts'
import type { SimulatedMachine } from '../../sim/machine.ts'
import { requestFrom } from '../../sim/helpers/unit-helpers.ts'
import type { SimulatedCluster } from '../../sim/cluster.ts'

const statusOf = (cluster: SimulatedCluster, machine: SimulatedMachine): string | undefined =>
  cluster.records.machines.values.find(({ id }) => id === machine.id)?.status
const recordedAddress = (
  cluster: SimulatedCluster,
  machine: SimulatedMachine,
): string | undefined =>
  cluster.records.machines.values.find(({ id }) => id === machine.id)?.address

/**
 * True when every machine is ready, its record has its current address, and the cluster has all its
 * voters.
 */
const hasRecovered = (cluster: SimulatedCluster, voters: number): boolean =>
  hasAllVoters(cluster, voters) &&
  cluster.machines.every(
    (each) =>
      statusOf(cluster, each) === 'ready' && recordedAddress(cluster, each) === each.address,
  )

/**
 * Makes each voter the leader once, to check that it and the other machines can reach each other.
 */
async function makeEachVoterLead(t: Tap, cluster: SimulatedCluster): Promise<void> {
  for (const machine of votersOf(cluster)) {
    const isLeader = (): boolean => cluster.leader?.machine === machine
    if (!isLeader()) cluster.leader?.machine.process?.core?.transferTo(memberIdOf(machine))
    t.ok(await cluster.runUntil(isLeader, timeoutMs), `${machine.name} leads`)
    await cluster.runFor(3000)
    t.ok(isLeader(), `${machine.name} stays leader`)
    t.ok(hasRecovered(cluster, cluster.voterTarget), 'all machines are ready')
  }
}
type Tap = Pick<typeof t, 'ok'>

for (const restarts of [false, true]) {
  const circumstance = restarts ? 'and its agent restarts' : 'while its agent runs'
  t.test(
    `a voter gets a new address ${circumstance}: the others reach it there, and it can lead`,
    async (t) => {
      const cluster = await startCluster(4)
      const voters = votersOf(cluster)
      for (const [at, machine] of voters.entries()) {
        machine.changeAddress(`10.0.0.${101 + at}`)
        if (restarts) {
          machine.crash()
          machine.start()
        }
        t.ok(
          await cluster.runUntil(() => hasRecovered(cluster, 3), timeoutMs),
          `${machine.name} is ready at its new address`,
        )
      }
      await makeEachVoterLead(t, cluster)
    },
  )
}

t.test('a machine that changes its address does not become lost', async (t) => {
  const cluster = await startCluster(5)
  await cluster.runFor(3000)
  const [follower] = votersOf(cluster).filter((each) => each !== cluster.leader?.machine)
  follower!.changeAddress('10.0.0.101')
  let wasLost = false
  await cluster.runUntil(() => {
    wasLost ||= statusOf(cluster, follower!) === 'lost'
    return false
  }, 5000)
  t.notOk(wasLost)
  t.ok(hasRecovered(cluster, 3))
})

t.test('large entries reach a voter that has a new address', async (t) => {
  const cluster = await startCluster(3)
  const leader = cluster.leader!.machine
  const [moved, other] = votersOf(cluster).filter((each) => each !== leader)
  const large = putKey('/large', 'x'.repeat(100_000))
  t.equal(await writeThrough(cluster, leader, large), undefined)
  await cluster.runFor(1000)
  moved!.changeAddress('10.0.0.101')
  await cluster.runFor(1000)
  other!.losePower()
  t.equal(await writeThrough(cluster, leader, large), undefined)
})

t.test(
  'a machine whose agent restarts during an address change does not become lost',
  async (t) => {
    const cluster = await startCluster(5)
    await cluster.runFor(3000)
    const [follower] = votersOf(cluster).filter((each) => each !== cluster.leader?.machine)
    follower!.changeAddress('10.0.0.101')
    await cluster.time.runUntilSettled(follower!.stop(), 5000)
    await cluster.runFor(3000)
    t.equal(statusOf(cluster, follower!), 'ready')
    follower!.startIfStopped()
    await cluster.runFor(5000)
    t.ok(hasRecovered(cluster, 3))
  },
)

t.test(
  'heartbeats of all machines reach a leader within 600 ms after the leader gets a new address',
  async (t) => {
    const cluster = await startCluster(5)
    await cluster.runFor(3000)
    const leader = cluster.leader!.machine
    const sinceMs = cluster.time.nowMs
    leader.changeAddress('10.0.0.101')
    for (const machine of cluster.machines) {
      if (machine === leader) continue
      // The voters may elect another leader meanwhile.
      const table = () => cluster.leader?.machine.process?.core?.relay.table
      // Heartbeats from before the change may still arrive in the first 100 ms. They do not count.
      const hasHeartbeat = (): boolean =>
        (table()?.lastHeartbeatMs(machine.id) ?? -Infinity) > sinceMs + 100
      t.ok(await cluster.runUntil(hasHeartbeat, 600), machine.name)
    }
  },
)

t.test('two machines that swap their addresses are not confused with each other', async (t) => {
  const cluster = await startCluster(4)
  const [first, other] = votersOf(cluster) as [SimulatedMachine, SimulatedMachine]
  const firstAddress = first.address
  const secondAddress = other.address
  first.changeAddress(secondAddress)
  other.changeAddress(firstAddress)
  t.ok(await cluster.runUntil(() => hasRecovered(cluster, 3), timeoutMs))
  await makeEachVoterLead(t, cluster)
})

t.test(
  'two voters with new addresses form a quorum after the third voter loses power',
  async (t) => {
    const cluster = await startCluster(3)
    const [first, other, third] = votersOf(cluster)
    first!.changeAddress('10.0.0.101')
    other!.changeAddress('10.0.0.102')
    t.ok(await cluster.runUntil(() => hasRecovered(cluster, 3), timeoutMs))
    third!.losePower()
    await cluster.runFor(5000)
    t.equal(
      await writeThrough(cluster, first!, putKey('a', '1')),
      undefined,
      'the two remaining voters accept writes',
    )
    t.equal(await writeThrough(cluster, other!, putKey('b', '1')), undefined)
  },
)

for (const restart of [false, true]) {
  const circumstance = restart ? 'and restart' : 'at the same time'
  t.test(`all machines move to another subnet ${circumstance}: they find each other`, async (t) => {
    const cluster = await startCluster(5)
    for (const [at, machine] of cluster.machines.entries()) {
      machine.changeAddress(`10.9.0.${at + 1}`)
      if (restart) machine.crash()
    }
    if (restart) for (const machine of cluster.machines) machine.start()
    t.ok(await cluster.runUntil(() => hasRecovered(cluster, 3), timeoutMs))
    await makeEachVoterLead(t, cluster)
  })
}

t.test(
  'machines in separate subnets find each other after an operator runs `jangada machine connect`',
  async (t) => {
    const cluster = await startCluster(5)
    for (const [at, machine] of cluster.machines.entries()) machine.changeAddress(`10.${at}.0.9`)
    await cluster.runFor(30_000)
    t.equal(cluster.leader, undefined, 'broadcasts do not reach another subnet')
    const [first, ...others] = cluster.machines as [SimulatedMachine, ...SimulatedMachine[]]
    const ownAddress = await requestFrom(cluster, first, 'POST', '/v1/connect', {
      address: first.address,
    })
    t.match(ownAddress, { status: 409, value: { error: { code: 'JGD_CONFLICT' } } })
    const unusedAddress = await requestFrom(cluster, first, 'POST', '/v1/connect', {
      address: '10.77.0.1',
    })
    t.match(unusedAddress, { status: 502, value: { error: { code: 'JGD_UNREACHABLE' } } })
    for (const { address, id } of others) {
      const response = await requestFrom(cluster, first, 'POST', '/v1/connect', {
        address,
      })
      t.match(response, { status: 200, value: { machine: id } })
    }
    t.ok(
      await cluster.runUntil(() => hasRecovered(cluster, 3), timeoutMs),
      'all machines have found each other',
    )
    await makeEachVoterLead(t, cluster)
  },
)

t.test('an event reports a machine that announces an unreachable address', async (t) => {
  const cluster = await startCluster(4)
  const [machine] = votersOf(cluster).filter((each) => each !== cluster.leader?.machine)
  machine!.configuredAddress = '192.168.50.3'
  machine!.floating.linkChanged()
  const lastEvent = async (): Promise<string | undefined> =>
    (await eventMessages(cluster, 'machine.unreachable')).at(-1)
  await cluster.runFor(20_000)
  t.match(
    await lastEvent(),
    new RegExp(`^the cluster cannot reach ${machine!.name} at .* 192.168.50.3: .*--address`),
  )
  t.ok(hasAllVoters(cluster, 3), 'the machine is still a voter')
  machine!.configuredAddress = undefined
  machine!.floating.linkChanged()
  t.ok(await cluster.runUntil(() => hasRecovered(cluster, 3), timeoutMs))
  await cluster.runFor(20_000)
  t.equal(
    (await eventMessages(cluster, 'machine.unreachable')).length,
    1,
    'there is only one event',
  )
})
