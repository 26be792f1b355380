/**
 * A machine gets a copy of another machine's disk. Unless `copyUuid` is false, the machine also gets the same hardware
 * UUID, like a cloned virtual machine. The tests run in simulated clusters and check all invariants.
 */
import t from 'tap'
import {
  startCluster,
  memberIdOf,
  hasAllVoters,
  timeoutMs,
  eventMessages,
  votersOf,
} from '../../sim/helpers/cluster-helpers.ts'
import type { SimulatedMachine } from '../../sim/machine.ts'
import type { SimulatedCluster } from '../../sim/cluster.ts'

const recordOf = (cluster: SimulatedCluster, { id }: SimulatedMachine) =>
  cluster.records.machines.values.find((record) => record.id === id)
const workersOf = (cluster: SimulatedCluster): SimulatedMachine[] =>
  cluster.machines.filter(({ process }) => process?.core?.memberId === 0)

t.test('a copy of a running voter is refused, and an alarm names both machines', async (t) => {
  const cluster = await startCluster(7)
  const [copy] = workersOf(cluster) as [SimulatedMachine]
  const [original] = votersOf(cluster).filter((each) => each !== cluster.leader?.machine)
  await cluster.runFor(3000)
  const member = memberIdOf(original!)
  const process = original!.process
  copy.losePower()
  copy.cloneDisk(original!)
  copy.restorePower()
  await cluster.runFor(10_000)
  t.equal(original!.process, process, 'the voter keeps running')
  t.equal(memberIdOf(original!), member)
  t.equal(copy.process?.core?.memberStore, undefined, 'the copy has no member')
  t.match(recordOf(cluster, original!), { status: 'ready', address: original!.address })
  t.ok(hasAllVoters(cluster, 3))
  const alarms = (await eventMessages(cluster, 'access.refused')).filter((each) =>
    each.includes('copy'),
  )
  t.equal(alarms.length, 1, 'there is one alarm, although the copy starts several times')
  t.match(
    alarms[0],
    new RegExp(`^${copy.address}: .* as ${original!.name}, .* at ${original!.address}:`),
  )
})

t.test('if a copy and its original start at the same time, only one keeps running', async (t) => {
  const cluster = await startCluster(7)
  const [original, copy] = workersOf(cluster) as [SimulatedMachine, SimulatedMachine]
  for (const machine of [original, copy]) machine.losePower()
  copy.cloneDisk(original)
  await cluster.runFor(5000)
  for (const machine of [original, copy]) machine.restorePower()
  await cluster.runFor(10_000)
  const acknowledged = (): SimulatedMachine[] =>
    [original, copy].filter(({ process }) => {
      const ms = process?.agent?.lastAckedSentAtMs
      return ms !== undefined && process!.clock.monotonicMs() - ms < 1000
    })
  t.equal(acknowledged().length, 1)
  t.match((await eventMessages(cluster, 'access.refused')).at(-1), /one of the two is a copy/)
  const [winner] = acknowledged()
  t.ok(
    await cluster.runUntil(
      () => recordOf(cluster, original)?.address === winner?.address,
      timeoutMs,
    ),
  )
})

t.test('a copied disk does not start on other hardware, even if the original is off', async (t) => {
  const cluster = await startCluster(7)
  const [copy] = workersOf(cluster) as [SimulatedMachine]
  const [original] = votersOf(cluster).filter((each) => each !== cluster.leader?.machine)
  copy.losePower()
  copy.cloneDisk(original!, { copyUuid: false })
  copy.restorePower()
  await cluster.runFor(3000)
  t.equal(copy.process?.core, undefined)
  original!.losePower()
  await cluster.runFor(5000)
  t.equal(copy.process?.core, undefined, 'even when the original is off')
})

t.test('a restarted machine does not count as a copy', async (t) => {
  const cluster = await startCluster(4)
  for (const machine of votersOf(cluster)) {
    machine.losePower()
    machine.restorePower()
    const hasRejoined = (): boolean =>
      hasAllVoters(cluster, 3) && recordOf(cluster, machine)?.status === 'ready'
    t.ok(await cluster.runUntil(hasRejoined, timeoutMs), `${machine.name} is back`)
  }
  t.same(await eventMessages(cluster, 'access.refused'), [])
})
