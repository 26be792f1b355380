/**
 * Machines with late heartbeats, and lost machines. The leader tells them apart with probes. A probe is a TCP
 * connection attempt, which the kernel answers even if the agent is stalled.
 */
import t from 'tap'
import { upgrades } from '../../../../src/core/records/keyspace.ts'
import { readEvents } from '../../../../src/node/cluster-state/events.ts'
import { trialMs } from '../../../../src/node/upgrade/trial.ts'
import { SimulatedCluster } from '../../../sim/cluster.ts'
import { startCluster, eventMessages, write } from '../../../sim/helpers/cluster-helpers.ts'
import {
  nonLeaders,
  machinesRunning,
  waitUntilUnitsRunExactlyOnce,
  startUnit,
  unitFile,
} from '../../../sim/helpers/unit-helpers.ts'
import { clusterInvariants } from '../../../sim/invariants/all.ts'
import { shapeWithOneVoter } from '../../../sim/shape.ts'

t.setTimeout(240_000)

const names = [1, 2, 3, 4, 5, 6].map((number) => `job-${number}.service`)

/** Starts three machines with two units on each, and waits until nothing changes any more. */
async function startSettledCluster() {
  const cluster = await startCluster(3)
  for (const name of names) await startUnit(cluster, name, unitFile(''))
  await waitUntilUnitsRunExactlyOnce(cluster, ...names)
  await cluster.runFor(5000)
  const [target] = nonLeaders(cluster)
  const lostEvents = async (): Promise<string> =>
    (await eventMessages(cluster, 'machine.lost')).join('\n')
  return { cluster, target: target!, lostEvents }
}

t.test('a machine whose agent is paused for three seconds is not declared lost', async (t) => {
  const { cluster, target, lostEvents } = await startSettledCluster()
  target.pause()
  await cluster.runFor(3000)
  target.resume()
  await cluster.runFor(10_000)
  t.equal(await lostEvents(), '')
})

t.test('a machine whose agent hangs is declared lost after four seconds', async (t) => {
  const { cluster, target, lostEvents } = await startSettledCluster()
  target.pause()
  await cluster.runFor(3000)
  t.equal(await lostEvents(), '')
  await cluster.runFor(2000)
  t.match(
    await lostEvents(),
    /no heartbeat for 4\d\d\d ms. Its operating system still answers.*systemctl status/,
  )
})

t.test(
  'a machine whose agent repeatedly hangs for five seconds is declared lost only once',
  async (t) => {
    const { cluster, target, lostEvents } = await startSettledCluster()
    for (const _ of [1, 2, 3]) {
      target.pause()
      await cluster.runFor(5000)
      target.resume()
      await cluster.runFor(5000)
    }
    t.equal((await lostEvents()).split('\n').length, 1)
  },
)

t.test('a machine without power is declared lost after one second', async (t) => {
  const { cluster, target, lostEvents } = await startSettledCluster()
  target.losePower()
  await cluster.runFor(1200)
  t.match(
    await lostEvents(),
    /no heartbeat for 1\d\d\d ms, and its operating system does not answer/,
  )
  t.notOk(names.some((name) => machinesRunning(cluster, name).includes(target.name)))
})

t.test('a machine that is cut off only from the leader is not declared lost', async (t) => {
  const { cluster, target, lostEvents } = await startSettledCluster()
  cluster.network.partition([cluster.leader!.machine.host], [target.host])
  await cluster.runFor(10_000)
  t.equal(await lostEvents(), '')
})

t.test(
  'a virtual machine that was paused once gets more time before it is declared lost',
  async (t) => {
    const { cluster, target, lostEvents } = await startSettledCluster()
    const others = cluster.machines.filter((machine) => machine !== target).map(({ host }) => host)
    const pause = async (): Promise<void> => {
      target.pause()
      cluster.network.partition(others, [target.host])
      await cluster.runFor(1500)
      cluster.network.healAll()
      target.resume()
      await cluster.runFor(10_000)
    }
    await pause()
    const afterFirstPause = await lostEvents()
    t.match(afterFirstPause, /no heartbeat for 1\d\d\d ms/)
    await pause()
    t.equal(await lostEvents(), afterFirstPause, 'it is not declared lost again')
  },
)

t.test(
  'a machine whose firewall blocks probes is not declared lost after a pause of three seconds',
  async (t) => {
    const { cluster, target, lostEvents } = await startSettledCluster()
    cluster.endpoints.firewalled.add(target.host)
    // A new leader tries to connect to each machine, and so learns that it cannot reach this one.
    const firstLeader = cluster.leader!.machine
    do {
      const { machine } = cluster.leader!
      machine.crash()
      await cluster.runUntil(() => cluster.leader !== undefined, 10_000)
      machine.startIfStopped()
      await cluster.runFor(30_000)
    } while (cluster.leader!.machine === firstLeader || cluster.leader!.machine === target)
    const eventsBeforePause = await lostEvents()
    target.pause()
    await cluster.runFor(3000)
    target.resume()
    await cluster.runFor(10_000)
    t.equal(await lostEvents(), eventsBeforePause)
  },
)

t.test(
  'a worker that loses power together with the leader is lost as soon as the leader',
  async (t) => {
    const shape = { ...shapeWithOneVoter(6), workers: 3 }
    const cluster = new SimulatedCluster({ seed: 1, shape, invariants: clusterInvariants })
    t.ok(await cluster.start())
    await cluster.runFor(10_000)
    cluster.machines.at(-1)!.losePower()
    cluster.leader!.machine.losePower()
    await cluster.runFor(2500)
    t.equal((await eventMessages(cluster, 'machine.lost')).length, 2)
  },
)

async function crashInUpgrade(state: 'paused' | 'done') {
  const { cluster, target, lostEvents } = await startSettledCluster()
  const release = { sha256: 'a'.repeat(64), version: '1', featureLevel: 1 }
  const upgrade = {
    v: 1,
    from: release,
    to: release,
    state,
    reason: '',
    attempt: 1,
    machine: target.id,
    source: target.id,
    startedMs: 0,
  } as const
  await write(cluster, upgrades.put({ ...upgrade, absent: [], intervalMs: 0 }, 'current'))
  target.crash()
  return { cluster, target, lostEvents }
}

t.test('a node that exits in its turn of an upgrade gets the time of its trial', async (t) => {
  const { cluster, target, lostEvents } = await crashInUpgrade('paused')
  await cluster.runFor(trialMs + 5000)
  t.equal(await lostEvents(), '')
  await cluster.runFor(20_000)
  t.match(await lostEvents(), target.name)
})

t.test('a node that has caught up with a complete upgrade gets no such time', async (t) => {
  const { cluster, target, lostEvents } = await crashInUpgrade('done')
  await cluster.runFor(15_000)
  t.match(await lostEvents(), target.name)
})

t.test('a reboot that resets an old connection does not delay the next loss', async (t) => {
  const { cluster, target } = await startSettledCluster()
  for (let cut = 1; cut <= 3; cut += 1) {
    // The answer to a heartbeat is under way, so the voter's kernel repeats it until the machine is back.
    const { table } = cluster.leader!.machine.process!.core!.relay
    const beforeMs = table.lastHeartbeatMs(target.id)
    await cluster.runUntil(() => table.lastHeartbeatMs(target.id) !== beforeMs, 1000)
    target.losePower()
    await cluster.runFor(2000)
    t.equal((await eventMessages(cluster, 'machine.lost')).length, cut)
    target.restorePower()
    // The kernel is up before the node.
    target.crash()
    await cluster.runFor(6000)
    target.startIfStopped()
    await cluster.runFor(5000)
  }
})

t.test('a shutdown raises no alarm, even of the leader, but a later power cut does', async (t) => {
  const { cluster } = await startSettledCluster()
  const { machine } = cluster.leader!
  const hasShutDown = () =>
    cluster.records.machines.values.find(({ id }) => id === machine.id)?.hasShutDown
  await cluster.time.runUntilSettled(machine.process!.stop({ isShuttingDown: true }), 5000)
  machine.losePower()
  await cluster.runFor(5000)
  t.ok(hasShutDown())
  machine.restorePower()
  await cluster.runFor(5000)
  machine.losePower()
  await cluster.runFor(5000)
  t.notOk(hasShutDown())
  const { events } = await readEvents(cluster.leader!.store, 1000)
  t.same(
    events.filter(({ kind }) => kind === 'machine.lost').map(({ severity }) => severity),
    ['warning', 'alarm'],
  )
})
