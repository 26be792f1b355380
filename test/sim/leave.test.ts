/**
 * Machines are removed from the cluster (`jangada leave`): their units move, their members are removed, and
 * their keys are no longer accepted.
 */
import t from 'tap'
import { features } from '../../src/core/records/features.ts'
import { admissions, states } from '../../src/core/records/keyspace.ts'
import type { MachinesAnswer } from '../../src/node/api/answers.ts'
import type { LeaveAnswer } from '../../src/node/api/operation-answers.ts'
import {
  putKey,
  settingsOf,
  startCluster,
  timeoutMs,
  votersOf,
  writeThrough,
} from './cluster-helpers.ts'
import {
  requestFrom,
  nonLeaders,
  setMetadata,
  machinesRunning,
  waitUntilEachRunsOnce,
  setDesiredState,
  startUnit,
  request,
  unitFile,
  unitsOn,
} from './unit-helpers.ts'
import type { SimulatedMachine } from './machine.ts'
import { SimulatedCluster } from './cluster.ts'
import { clusterInvariants } from './invariants/all.ts'

t.setTimeout(120_000)

const names = [1, 2, 3, 4, 5, 6, 7, 8, 9, 10].map((number) => `job-${number}.service`)

async function startWithUnits(): Promise<SimulatedCluster> {
  const cluster = await startCluster(5)
  for (const name of names) await startUnit(cluster, name, unitFile(''))
  await startUnit(cluster, 'everywhere.service', unitFile('Global=true'))
  await waitUntilEachRunsOnce(cluster, ...names)
  await cluster.runUntil(
    () => machinesRunning(cluster, 'everywhere.service').length === 5,
    timeoutMs,
  )
  return cluster
}

/** Sends the same requests as `jangada leave`, by default through another machine. */
async function removeMachine(
  cluster: SimulatedCluster,
  machine: SimulatedMachine,
  force = false,
  through = cluster.machines.find((each) => each !== machine && each.process !== undefined)!,
): Promise<LeaveAnswer> {
  for (let attempt = 0; attempt < 100; attempt += 1) {
    const path = `/v1/machines/${machine.id}/leave`
    const { status, value } = await requestFrom(cluster, through, 'POST', path, { force })
    // The node is briefly unavailable after its own member was removed.
    const isTemporary = /JGD_NO_QUORUM|JGD_SHUTTING_DOWN/.test(JSON.stringify(value))
    if (status !== 200 && !isTemporary) throw new Error(JSON.stringify(value))
    if ((value as LeaveAnswer).isDone) return value as LeaveAnswer
    await cluster.runFor(500)
  }
  throw new Error(`${machine.name} does not leave`)
}

const machineNames = async (cluster: SimulatedCluster): Promise<string[]> =>
  (await request<MachinesAnswer>(cluster, 'GET', '/v1/machines')).machines.map(({ name }) => name)

for (const role of ['a follower', 'the leader'] as const) {
  t.test(`${role} is drained and removed from the cluster`, async (t) => {
    const cluster = await startWithUnits()
    const leader = cluster.leader!.machine
    const machine =
      role === 'the leader' ? leader : votersOf(cluster).find((each) => each !== leader)!
    const path = `/v1/machines/${machine.id}`
    await t.rejects(
      request(cluster, 'POST', `${path}/leave`),
      /jangada drain/,
      'a machine with units cannot leave',
    )
    await request(cluster, 'POST', `${path}/drain`, {})
    const isDrained = (): boolean => unitsOn(machine).join() === 'everywhere.service'
    t.ok(await cluster.runUntil(isDrained, timeoutMs))
    // The agent reports the drained state with its next heartbeat.
    await cluster.runFor(1000)
    await removeMachine(cluster, machine)
    t.same(unitsOn(machine), [], 'the global unit stopped too')
    t.notOk((await machineNames(cluster)).includes(machine.name))
    t.notOk(votersOf(cluster).includes(machine))
    t.equal(votersOf(cluster).length, 3, 'another machine replaces it as voter')
    t.equal(cluster.records.get(admissions.key(machine.id)), undefined)
    await waitUntilEachRunsOnce(cluster, ...names)
    await cluster.runFor(30_000)
    t.notOk(
      (await machineNames(cluster)).includes(machine.name),
      'it does not join again by itself',
    )
    machine.crash()
    await cluster.runFor(1000)
    machine.startIfStopped()
    await cluster.runFor(30_000)
    t.same(unitsOn(machine), [], 'it runs no units, even after its agent restarts')
    await waitUntilEachRunsOnce(cluster, ...names)
  })
}

const leavingMachines = {
  'the leader': (cluster) => cluster.leader?.machine,
  'a follower': (cluster) => votersOf(cluster).find((each) => each !== cluster.leader?.machine),
  'a restricted worker': ({ machines }) =>
    machines.find(({ spec }) => spec.roleCeiling === 'worker'),
} satisfies Record<string, (cluster: SimulatedCluster) => SimulatedMachine | undefined>

for (const [role, choose] of Object.entries(leavingMachines)) {
  t.test(`${role} removes itself, gets the last answer, and is then refused`, async (t) => {
    const shape = { machines: 5, voters: 3, workers: 1, memberSizes: {} } as const
    const cluster = new SimulatedCluster({ seed: 1, shape, invariants: clusterInvariants })
    t.ok(await cluster.start())
    const machine = choose(cluster)!
    t.match(await removeMachine(cluster, machine, false, machine), { isDone: true })
    const outcome = await writeThrough(cluster, machine, putKey('late', 'write'))
    t.not(outcome, undefined, 'the connection that carried the answer accepts no more requests')
    t.equal(cluster.records.get('late'), undefined)
    t.equal(cluster.records.get(admissions.key(machine.id)), undefined, 'its key is revoked')
  })
}

t.test('the leader revokes the key if the command was interrupted', async (t) => {
  const shape = { machines: 2, voters: 3, workers: 1, memberSizes: {} } as const
  const cluster = new SimulatedCluster({ seed: 1, shape, invariants: clusterInvariants })
  t.ok(await cluster.start())
  await cluster.runUntil(
    () => (settingsOf(cluster)?.featureLevel ?? 0) >= features.leave,
    timeoutMs,
  )
  const key = admissions.key(cluster.machines[1]!.id)
  await request(cluster, 'POST', `/v1/machines/${cluster.machines[1]!.id}/leave`)
  t.ok(cluster.records.get(key))
  t.ok(await cluster.runUntil(() => cluster.records.get(key) === undefined, 130_000))
})

t.test('a machine without power can be removed, and its units run elsewhere', async (t) => {
  const cluster = await startWithUnits()
  const machine = cluster.machines.find((each) => each !== cluster.leader?.machine)!
  machine.losePower()
  await cluster.runUntil(
    () => cluster.records.machines.values.some(({ status }) => status === 'lost'),
    timeoutMs,
  )
  const path = `/v1/machines/${machine.id}/leave`
  await t.rejects(request(cluster, 'POST', path), /switched off/)
  await removeMachine(cluster, machine, true)
  t.equal((await machineNames(cluster)).length, 4)
  await waitUntilEachRunsOnce(cluster, ...names)
})

const slowToStop = `[Service]
Restart=always
TimeoutStopSec=60
ExecStart=/usr/bin/docker run busybox:jangada
`

const stateOn = (cluster: SimulatedCluster, { id }: SimulatedMachine, unit: string) =>
  cluster.records.get(states.key(id, unit))

/**
 * Starts `slow.service`, which is slow to stop, on a machine that is not the leader. Returns this machine.
 */
async function startSlowToStopUnit(cluster: SimulatedCluster): Promise<SimulatedMachine> {
  await setMetadata(cluster, nonLeaders(cluster)[0]!, { chosen: 'yes' })
  const file = `${slowToStop}\n[X-Fleet]\nMachineMetadata=chosen=yes\n`
  await startUnit(cluster, 'slow.service', file)
  await waitUntilEachRunsOnce(cluster, 'slow.service')
  return cluster.machines.find(({ name }) => name === machinesRunning(cluster, 'slow.service')[0])!
}

t.test('a machine that loses power while it stops a unit can be removed', async (t) => {
  const cluster = await startCluster(5)
  const machine = await startSlowToStopUnit(cluster)
  await setDesiredState(cluster, 'slow.service', 'inactive')
  await cluster.runFor(3000)
  machine.losePower()
  await cluster.runUntil(
    () => cluster.records.machines.values.some(({ status }) => status === 'lost'),
    timeoutMs,
  )
  t.ok(stateOn(cluster, machine, 'slow.service'), 'the unit is still being stopped')
  await removeMachine(cluster, machine, true)
  t.equal(cluster.records.get(admissions.key(machine.id)), undefined)
  t.equal(stateOn(cluster, machine, 'slow.service'), undefined)
})

t.test('a machine that loses power while it leaves can be removed with --force', async (t) => {
  const cluster = await startCluster(5)
  const machine = await startSlowToStopUnit(cluster)
  const path = `/v1/machines/${machine.id}/leave`
  await request(cluster, 'POST', path, { force: true })
  await cluster.runFor(10_000)
  t.match(await request(cluster, 'POST', path, { force: true }), { units: 1, isDone: false })
  t.match(
    await request(cluster, 'POST', path),
    { units: 1 },
    'the machine is not removed before its unit has stopped',
  )
  t.ok(cluster.records.get(admissions.key(machine.id)), 'until then, its key is valid')
  machine.losePower()
  await cluster.runFor(30_000)
  await t.rejects(request(cluster, 'POST', path), /switched off/)
  await removeMachine(cluster, machine, true)
  t.equal(cluster.records.get(admissions.key(machine.id)), undefined)
})
