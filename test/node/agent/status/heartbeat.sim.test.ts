import t from 'tap'
import { deadlines } from '../../../../src/core/liveness/deadlines.ts'
import { admissions, machines } from '../../../../src/core/records/keyspace.ts'
import { SimulatedCluster } from '../../../sim/cluster.ts'
import { stateMachineSafety } from '../../../sim/invariants/state-machine-safety.ts'
import { eventMessages, votersOf, write } from '../../../sim/helpers/cluster-helpers.ts'

async function startWithWorkers(voters: 3 | 5 = 3, settleMs = 15_000) {
  const shape = { machines: 2 * voters, voters, workers: voters }
  const cluster = new SimulatedCluster({ seed: 1, shape, invariants: [stateMachineSafety] })
  t.ok(await cluster.start())
  await cluster.runFor(settleMs)
  return { cluster, workers: cluster.machines.slice(voters) }
}

const lostNames = async (cluster: SimulatedCluster) =>
  (await eventMessages(cluster, 'machine.lost')).map((each) => each.split(' ')[0]!).toSorted()

t.test('each voter gets the heartbeats of its own share of the workers', async (t) => {
  const { cluster, workers } = await startWithWorkers()
  const calls = votersOf(cluster).map(({ process }) => {
    const { relay } = process!.core!
    return t.capture(relay, 'receive', relay.receive.bind(relay)).args
  })
  await cluster.runFor(20_000)
  for (const senders of calls.map((args) => args().map(([machine]) => machine))) {
    const counts = workers.map(({ id }) => senders.filter((each) => each === id).length)
    const [none, rare = 0, usual = 0] = counts.toSorted((a, b) => a - b)
    t.ok(none === 0 && rare >= 1 && rare <= 2 && Math.abs(usual - 80) <= 2, String(counts))
  }
})

for (const at of [0, 1, 2]) {
  t.test(
    `no worker comes near its fencing deadline when voter ${at + 1} loses power`,
    async (t) => {
      const { cluster, workers } = await startWithWorkers()
      votersOf(cluster)[at]!.losePower()
      const isNear = (): boolean =>
        workers.some(
          ({ process }) =>
            process!.clock.monotonicMs() - process!.agent!.lastAckedSentAtMs! >
            0.6 * deadlines(6).fenceMsMin,
        )
      t.notOk(await cluster.runUntil(isNear, 15_000))
      t.equal((await eventMessages(cluster, 'machine.lost')).length, 1)
    },
  )
}

t.test('no worker is lost when two of five voters are cut off from the others', async (t) => {
  const { cluster } = await startWithWorkers(5, 2000)
  const hostsOf = (...names: string[]) => names.map((name) => cluster.machineNamed(name)!.host)
  cluster.network.partition(hostsOf('m2', 'm3'), hostsOf('m1', 'm4', 'm5'))
  await cluster.runFor(10_000)
  t.same(await lostNames(cluster), ['m2', 'm3'])
})

t.test('an agent that is killed just as its voter dies has time to restart', async (t) => {
  const { cluster, workers } = await startWithWorkers(3, 4000)
  cluster.machineNamed('m2')!.losePower()
  for (const worker of workers) worker.crash()
  await cluster.runFor(9000)
  t.same(await lostNames(cluster), ['m2'])
})

t.test('machines that are late together are not lost as soon as a single one', async (t) => {
  const { cluster } = await startWithWorkers(3, 0)
  const record = cluster.records.machines.values.at(-1)!
  const ids = Array.from({ length: 25 }, (_, at) => String(at).padStart(32, 'e'))
  await write(cluster, ...ids.map((id) => machines.put({ ...record, id, name: id }, id)))
  await cluster.runFor(1.5 * deadlines(31).hungMs)
  t.same(await lostNames(cluster), [])
})

t.test('a worker whose voter is cut off from the leader still drops a removed key', async (t) => {
  const { cluster, workers } = await startWithWorkers(3, 1000)
  // After a restart, each worker watches through its own voter.
  for (const worker of workers) worker.crash()
  for (const worker of workers) worker.start()
  await cluster.runFor(1000)
  const [leader, cutOff, other] = cluster.machines.map(({ host }) => host)
  const { id: machineId } = workers.pop()!
  const key = admissions.key(machineId)
  const { keyHash } = admissions.read(cluster.records.get(key)!)!.value
  const isEverywhere = (status: string) => () =>
    workers.every(({ process }) => process!.core!.keyStatusOf({ machineId, keyHash }) === status)
  t.ok(isEverywhere('listed')())
  cluster.network.partition([cutOff!], [leader!, other!])
  await write(cluster, { kind: 'delete', key })
  t.ok(await cluster.runUntil(isEverywhere('refused'), 5000))
})

t.test('a copy does not start between the rare heartbeats of 5,000 machines', async (t) => {
  const { cluster, workers } = await startWithWorkers(3, 0)
  for (const { process } of cluster.machines)
    Object.defineProperty(process!.core!.machines, 'readyCount', { value: 5000 })
  const original = workers[0]!
  const copy = workers[1]!
  copy.losePower()
  copy.cloneDisk(original)
  await cluster.runFor(3000)
  const { clock, agent } = original.process!
  t.ok(await cluster.runUntil(() => clock.monotonicMs() - agent!.lastAckedSentAtMs! > 800, 3000))
  copy.restorePower()
  t.notOk(await cluster.runUntil(() => copy.process?.agent !== undefined, 4000))
})
