/**
 * Machines are removed from the cluster (`jangada machine leave`): their units move, their members are removed, and
 * their keys are no longer accepted.
 */
import t from 'tap'
import { admissions, events, states } from '../../../../src/core/records/keyspace.ts'
import type { MachinesResponse } from '../../../../src/node/api/response-schemas.ts'
import type { LeaveResponse } from '../../../../src/node/api/operation-response-schemas.ts'
import {
  putKey,
  startCluster,
  timeoutMs,
  votersOf,
  writeThrough,
} from '../../../sim/helpers/cluster-helpers.ts'
import {
  explainPlacement,
  requestFrom,
  nonLeaders,
  setMetadata,
  machinesRunning,
  waitUntilUnitsRunExactlyOnce,
  setDesiredState,
  startUnit,
  request,
  unitFile,
  unitsOn,
} from '../../../sim/helpers/unit-helpers.ts'
import type { SimulatedMachine } from '../../../sim/machine.ts'
import { SimulatedCluster } from '../../../sim/cluster.ts'
import { clusterInvariants } from '../../../sim/invariants/all.ts'
import { jangada, simulatedEnvironment } from '../../../tools/cli/simulated-environment.ts'

t.setTimeout(120_000)

const names = [1, 2, 3, 4, 5, 6, 7, 8, 9, 10].map((number) => `job-${number}.service`)

async function startWithUnits(): Promise<SimulatedCluster> {
  const cluster = await startCluster(5)
  for (const name of names) await startUnit(cluster, name, unitFile(''))
  await startUnit(cluster, 'everywhere.service', unitFile('Global=true'))
  await waitUntilUnitsRunExactlyOnce(cluster, ...names)
  await cluster.runUntil(
    () => machinesRunning(cluster, 'everywhere.service').length === 5,
    timeoutMs,
  )
  return cluster
}

/** Sends the same requests as `jangada machine leave`, by default through another machine. */
async function removeMachine(
  cluster: SimulatedCluster,
  machine: SimulatedMachine,
  force = false,
  through = cluster.machines.find((each) => each !== machine && each.process !== undefined)!,
): Promise<LeaveResponse> {
  for (let attempt = 0; attempt < 100; attempt += 1) {
    const path = `/v1/machines/${machine.id}/leave`
    const { status, value } = await requestFrom(cluster, through, 'POST', path, { force })
    // The node is briefly unavailable after its own member was removed.
    const isTemporary = /JGD_NO_QUORUM|JGD_SHUTTING_DOWN/.test(JSON.stringify(value))
    if (status !== 200 && !isTemporary) throw new Error(JSON.stringify(value))
    if ((value as LeaveResponse).isDone) return value as LeaveResponse
    await cluster.runFor(500)
  }
  throw new Error(`${machine.name} does not leave`)
}

/** Asks the leader, because a machine that was removed cannot read the store. */
async function machineNames(cluster: SimulatedCluster): Promise<string[]> {
  const { value } = await requestFrom(cluster, cluster.leader!.machine, 'GET', '/v1/machines')
  return (value as MachinesResponse).machines.map(({ name }) => name)
}

for (const role of ['a follower', 'the leader'] as const) {
  t.test(`${role} is drained and removed from the cluster`, async (t) => {
    const cluster = await startWithUnits()
    const leader = cluster.leader!.machine
    const machine =
      role === 'the leader' ? leader : votersOf(cluster).find((each) => each !== leader)!
    const path = `/v1/machines/${machine.id}`
    await t.rejects(
      request(cluster, 'POST', `${path}/leave`),
      /jangada machine drain/,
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
    await waitUntilUnitsRunExactlyOnce(cluster, ...names)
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
    await waitUntilUnitsRunExactlyOnce(cluster, ...names)
  })
}

const leavingMachines = {
  'the leader': (cluster) => cluster.leader?.machine,
  'a follower': (cluster) => votersOf(cluster).find((each) => each !== cluster.leader?.machine),
  'a restricted worker': ({ machines }) =>
    machines.find(({ spec }) => spec.roleCeiling === 'worker'),
} satisfies Record<string, (cluster: SimulatedCluster) => SimulatedMachine | undefined>

for (const [role, choose] of Object.entries(leavingMachines)) {
  t.test(`${role} removes itself, gets the last response, and is then refused`, async (t) => {
    const shape = { machines: 5, voters: 3, workers: 1 } as const
    const cluster = new SimulatedCluster({ seed: 1, shape, invariants: clusterInvariants })
    t.ok(await cluster.start())
    const machine = choose(cluster)!
    t.match(await removeMachine(cluster, machine, false, machine), { isDone: true })
    const outcome = await writeThrough(cluster, machine, putKey('late', 'write'))
    t.not(outcome, undefined, 'the connection that carried the response accepts no more requests')
    t.equal(cluster.records.get('late'), undefined)
    t.equal(cluster.records.get(admissions.key(machine.id)), undefined, 'its key is revoked')
  })
}

const minuteMs = 60_000

/** Starts one voter and one restricted worker. */
async function startWithWorker() {
  const shape = { machines: 2, voters: 3, workers: 1 } as const
  const cluster = new SimulatedCluster({ seed: 1, shape, invariants: clusterInvariants })
  if (!(await cluster.start())) throw new Error('the cluster did not start')
  const [voter, worker] = cluster.machines as [SimulatedMachine, SimulatedMachine]
  const leave = (body = {}): Promise<LeaveResponse> =>
    request(cluster, 'POST', `/v1/machines/${worker.id}/leave`, body)
  const hasKey = (): boolean => cluster.records.get(admissions.key(worker.id)) !== undefined
  return { cluster, voter, worker, leave, hasKey }
}

/**
 * For each entry in `pauses`, pauses all machines for that many minutes, and then lets a round of housekeeping run.
 * The machines are paused because an hour of heartbeats is slow to simulate.
 */
async function skipMinutes(cluster: SimulatedCluster, ...pauses: readonly number[]): Promise<void> {
  for (const minutes of pauses) {
    for (const machine of cluster.machines) machine.pause()
    await cluster.runFor(minutes * minuteMs)
    for (const machine of cluster.machines) machine.resume()
    await cluster.runFor(2000)
  }
}

const leftEvents = ({ records }: SimulatedCluster) =>
  [...records.items.values()]
    .filter(({ key }) => key.startsWith(events.prefix))
    .flatMap((item) => events.read(item)?.value ?? [])
    .filter(({ kind }) => kind === 'machine.left')

t.test('the leader revokes the machine key if jangada machine leave was interrupted', async (t) => {
  const { cluster, leave, hasKey } = await startWithWorker()
  await leave()
  t.ok(hasKey())
  await skipMinutes(cluster, 1, 1)
  t.notOk(hasKey())
})

/** The worker runs a global unit, and is cut off just before its status becomes `left`. */
async function cutOffWhileLeaving() {
  const started = await startWithWorker()
  const { cluster, voter, worker, leave } = started
  await startUnit(cluster, 'everywhere.service', unitFile('Global=true'))
  await cluster.runUntil(() => unitsOn(worker).length === 1, timeoutMs)
  cluster.network.partition([worker.host], [voter.host])
  await leave()
  await cluster.runFor(500)
  return started
}

t.test('a cut-off machine keeps its key until it is back and has stopped its units', async (t) => {
  const { cluster, worker, hasKey } = await cutOffWhileLeaving()
  await skipMinutes(cluster, 1, 1, 50)
  t.ok(hasKey())
  cluster.network.healAll()
  t.ok(await cluster.runUntil(() => unitsOn(worker).length === 0, timeoutMs))
  await skipMinutes(cluster, 1, 1, 1)
  t.notOk(hasKey())
  t.match(leftEvents(cluster), [{ severity: 'info' }])
})

t.test(
  'jangada machine leave needs --force to revoke the key of a machine that is cut off',
  async (t) => {
    const { cluster, leave, hasKey } = await cutOffWhileLeaving()
    t.match(await leave(), { units: 1, isDone: false })
    await cluster.runFor(12_000)
    await t.rejects(leave(), /switched off/)
    t.ok(hasKey())
    t.match(await leave({ force: true }), { isDone: true })
    t.notOk(hasKey())
  },
)

/**
 * A unit on the worker is changed to `Fencing=stop`, and a drain then tells the unit to stop. The worker stays ready,
 * but its engine hangs, so the stop is not reported.
 */
async function withUnreportedStop() {
  const started = await startWithWorker()
  const { cluster, worker } = started
  await setMetadata(cluster, worker, { chosen: 'yes' })
  await startUnit(cluster, 'db.service', unitFile('MachineMetadata=chosen=yes'))
  await waitUntilUnitsRunExactlyOnce(cluster, 'db.service')
  worker.engine.hang('changes')
  const file = unitFile('Fencing=stop')
  await request(cluster, 'PUT', '/v1/units/db.service', {
    file,
    desired: 'launched',
    replace: true,
  })
  const fence = () => cluster.records.placements.values[0]?.fence
  await cluster.runUntil(() => fence()?.changed === true, timeoutMs)
  await request(cluster, 'POST', `/v1/machines/${worker.id}/drain`, {})
  await cluster.runUntil(() => fence()?.leaving === true, timeoutMs)
  return started
}

for (const body of [{ force: true }, { force: true, isOff: true }]) {
  t.test(`${JSON.stringify(body)} lets a live worker finish stopping a fenced unit`, async (t) => {
    const { cluster, voter, worker, leave, hasKey } = await withUnreportedStop()
    await leave(body)
    t.match(await leave(body), { units: 1, isDone: false })
    await cluster.runFor(1000)
    t.same(machinesRunning(cluster, 'db.service'), [worker.name], 'the unit does not run twice')
    t.ok(hasKey())

    worker.engine.resume()
    t.ok(await cluster.runUntil(() => unitsOn(voter).length === 1, timeoutMs))
    t.match(await leave(body), { units: 0, isDone: true })
  })
}

for (const revoker of ['the leader', 'leave --force'] as const) {
  t.test(`${revoker} revokes the key of a worker that never reports a fenced stop`, async (t) => {
    const { cluster, voter, worker, leave, hasKey } = await withUnreportedStop()
    await leave({ force: true })
    if (revoker === 'the leader') await skipMinutes(cluster, 1, 61)
    else {
      cluster.network.partition([worker.host], [voter.host])
      await cluster.runFor(12_000)
      t.match(await leave({ force: true }), { units: 1, isDone: true })
    }
    t.notOk(hasKey())

    await cluster.runFor(12_000)
    await leave({ force: true })
    await cluster.runFor(1000)
    t.same(machinesRunning(cluster, 'db.service'), [worker.name], 'the unit does not run twice')
    const command = `jangada machine rm ${worker.id} --force --confirm-off`
    t.match(leftEvents(cluster), [{ severity: 'warning', message: command }])
    t.match(await explainPlacement(cluster, 'db.service'), { machines: [{ reason: command }] })

    worker.losePower()
    await leave({ force: true, isOff: true })
    await waitUntilUnitsRunExactlyOnce(cluster, 'db.service')
    t.same(machinesRunning(cluster, 'db.service'), [voter.name])
  })
}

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
  await waitUntilUnitsRunExactlyOnce(cluster, ...names)
})

const slowToStop = `[Service]
Restart=always
TimeoutStopSec=60
ExecStart=/usr/bin/docker run busybox:jangada
`

const stateOn = (cluster: SimulatedCluster, { id }: SimulatedMachine, unit: string) =>
  cluster.records.get(states.key(id, unit))

/**
 * Starts `slow.service`, which is slow to stop, on a machine that is not the leader. Returns that machine.
 */
async function startSlowToStopUnit(cluster: SimulatedCluster): Promise<SimulatedMachine> {
  await setMetadata(cluster, nonLeaders(cluster)[0]!, { chosen: 'yes' })
  const file = `${slowToStop}\n[X-Fleet]\nMachineMetadata=chosen=yes\n`
  await startUnit(cluster, 'slow.service', file)
  await waitUntilUnitsRunExactlyOnce(cluster, 'slow.service')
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

t.test('a voter that returns after its removal says so, and reports no lost quorum', async (t) => {
  const cluster = await startCluster(4)
  await request(cluster, 'PUT', '/v1/receivers/pager', { kind: 'webhook', url: 'https://pager/' })
  const machine = votersOf(cluster).find((each) => each !== cluster.leader!.machine)!
  await cluster.runFor(5000)
  machine.losePower()
  await cluster.runFor(5000)
  await removeMachine(cluster, machine, true)
  machine.restorePower()
  await cluster.runFor(120_000)

  const onMachine = {
    ...simulatedEnvironment(cluster, machine),
    checkMachine: async () => ({ isInCluster: true, findings: [] }),
  }
  const advice = /next: this machine was removed from the cluster\. Stop its node.* join it again/
  const doctor = await jangada(cluster, 'doctor', onMachine)
  t.match(doctor, { code: 1, out: advice })
  t.notMatch(doctor.out, /recover|did not answer in time/)
  t.match(await jangada(cluster, 'status', onMachine), { code: 1, err: advice })
  t.notMatch(JSON.stringify(cluster.receivers.attempts), 'JangadaQuorumLost')
})
