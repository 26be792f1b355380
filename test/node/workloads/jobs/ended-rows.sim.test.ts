/**
 * A job runs one container for each row of its parameter table. A row that has ended runs again only if its machine and
 * the leader have both lost its result.
 */
import t from 'tap'
import { clusterSettings, machines, placements } from '../../../../src/core/records/keyspace.ts'
import type { MachinesResponse } from '../../../../src/node/api/response-schemas.ts'
import { decideStop } from '../../../../src/node/workloads/jobs/decisions.ts'
import {
  putVotingRecord,
  settingsOf,
  startCluster,
  timeoutMs,
  write,
} from '../../../sim/helpers/cluster-helpers.ts'
import type { SimulatedCluster } from '../../../sim/cluster.ts'
import {
  changeJob,
  jobFile,
  onLeader,
  range,
  startCount,
  startJob,
  uploadTable,
  waitForJob,
} from '../../../sim/helpers/job-helpers.ts'
import type { SimulatedMachine } from '../../../sim/machine.ts'
import {
  explainPlacement,
  machinesRunning,
  nonLeaders,
  request,
  requestFrom,
  setMetadata,
  startUnit,
  unitFile,
  unitsOn,
} from '../../../sim/helpers/unit-helpers.ts'

const unit = 'load@1.service'

const setQuota = (cluster: SimulatedCluster, resultsQuotaMib: number) =>
  write(cluster, clusterSettings.put({ ...settingsOf(cluster)!, resultsQuotaMib }, 'cluster'))

const transferLeadership = (cluster: SimulatedCluster) =>
  onLeader(cluster, () => cluster.leader!.machine.process!.core!.transferLeadership())

function drainAtOnce(cluster: SimulatedCluster, { id }: SimulatedMachine, deadline = 'deadlineMs') {
  const record = cluster.records.machines.values.find((each) => each.id === id)!
  return write(cluster, machines.put({ ...record, drain: { sinceMs: 0, [deadline]: 0 } }, id))
}

/** Starts a two-second row on the fourth machine. Then labels all machines, so that any of them may run the row. */
async function startRow(cluster: SimulatedCluster, otherRowSeconds: string[] = []) {
  const machine = cluster.machines[3]!
  await setMetadata(cluster, machine, { pool: 'a' })
  const table = await uploadTable(cluster, [['S'], ['2'], ...otherRowSeconds.map((each) => [each])])
  const placedOn = new Set<string>()
  cluster.records.onRevision(({ events }) => {
    for (const event of events) {
      const placement = event.kind === 'put' ? placements.read(event.item)?.value : undefined
      if (placement?.unit === unit) placedOn.add(placement.machine)
    }
  })
  await startJob(cluster, 'load', {
    file: jobFile('sleep ${S}', '', 'MachineMetadata=pool=a'),
    table,
  })
  await cluster.runUntil(() => unitsOn(machine).includes(unit), timeoutMs)
  for (const each of cluster.machines) await setMetadata(cluster, each, { pool: 'a' })
  const outcome = async () => {
    const { state } = await waitForJob(cluster, 'load')
    return { state, machines: placedOn.size, starts: startCount(cluster) }
  }
  return { machine, outcome }
}

async function startBlockedJob() {
  const cluster = await startCluster(4)
  await setQuota(cluster, 0)
  const { machine, outcome } = await startRow(cluster)
  await waitForJob(cluster, 'load', ({ isBlocked }) => isBlocked === true)
  const finish = async () => {
    await setQuota(cluster, 1)
    return outcome()
  }
  return { cluster, machine, finish }
}

t.test('a machine keeps the result of a blocked job past its drain deadline', async (t) => {
  const { cluster, machine, finish } = await startBlockedJob()
  await drainAtOnce(cluster, machine)
  await setMetadata(cluster, machine, { pool: 'b' })
  await cluster.runFor(1000)
  const response = await request<MachinesResponse>(cluster, 'GET', '/v1/machines')
  t.has(
    response.machines.find(({ id }) => id === machine.id),
    { unitsToMove: 1, jobInstances: 1 },
    'the drain waits',
  )
  const why = await explainPlacement(cluster, unit)
  t.match(why.machines.find(({ id }) => id === machine.id)?.reason, /until its result is stored/)
  await onLeader(cluster, () => machine.stop())
  await transferLeadership(cluster)
  machine.startIfStopped()
  await cluster.runFor(1000)
  t.same(await finish(), { state: 'succeeded', machines: 1, starts: 1 })
})

t.test('Replaces= leaves an ended row and its result on the machine', async (t) => {
  const { cluster, machine, finish } = await startBlockedJob()
  await setMetadata(cluster, machine, { pool: 'b' })
  await startUnit(cluster, 'web.service', unitFile('Replaces=load@*\nMachineMetadata=pool=b'))
  t.ok(await cluster.runUntil(() => unitsOn(machine).includes('web.service'), timeoutMs))
  await cluster.runFor(1000)
  await transferLeadership(cluster)
  t.same(await finish(), { state: 'succeeded', machines: 1, starts: 2 }, 'one start per unit')
})

t.test(
  'a row does not rerun if its machine lost the result but the leader still has it',
  async (t) => {
    const { cluster, machine, finish } = await startBlockedJob()
    machine.losePower()
    await cluster.runFor(3000)
    machine.engine.removeContainer(machine.engine.all[0]!.id)
    machine.restorePower()
    await cluster.runFor(2000)
    t.same(await finish(), { state: 'succeeded', machines: 1, starts: 1 })
  },
)

t.test('a row runs again when its machine and the leader have lost its result', async (t) => {
  const { cluster, machine, finish } = await startBlockedJob()
  machine.losePower()
  await transferLeadership(cluster)
  t.same(await finish(), { state: 'succeeded', machines: 2, starts: 2 })
})

const losses = {
  'has rebooted': async (cluster: SimulatedCluster, machine: SimulatedMachine) => {
    machine.losePower()
    await cluster.runFor(100)
    machine.restorePower()
  },
  'has lost the container': async (cluster: SimulatedCluster, machine: SimulatedMachine) => {
    await onLeader(cluster, () => machine.stop())
    machine.engine.removeContainer(machine.engine.all[0]!.id)
    machine.startIfStopped()
  },
}

for (const [loss, cause] of Object.entries(losses)) {
  t.test(`a new leader soon reruns a row if its machine is ready but ${loss}`, async (t) => {
    const { cluster, machine, finish } = await startBlockedJob()
    await cause(cluster, machine)
    await cluster.runFor(5000)
    t.equal(startCount(cluster), 1, 'the leader still has the result')
    await transferLeadership(cluster)
    await cluster.runFor(10_000)
    t.equal(startCount(cluster), 2)
    t.has(await finish(), { state: 'succeeded', starts: 2 })
  })
}

t.test('a row that ends while it is being moved does not start on the new machine', async (t) => {
  const cluster = await startCluster(4)
  const { machine, outcome } = await startRow(cluster, ['4'])
  const others = cluster.machines.filter((each) => each !== machine)
  const released = Promise.withResolvers<undefined>()
  for (const { engine } of others) {
    const create = engine.create.bind(engine)
    engine.create = (...args) => released.promise.then(() => create(...args))
  }
  await drainAtOnce(cluster, machine, 'jobsDeadlineMs')
  await cluster.runUntil(() => !unitsOn(machine).includes(unit), timeoutMs)
  await cluster.runFor(200)
  released.resolve(undefined)
  t.same(await outcome(), { state: 'succeeded', machines: 2, starts: 3 }, 'only row 2 runs twice')
})

for (const leader of ['the leader', 'the previous leader']) {
  t.test(`a drain does not move a row whose result ${leader} was about to store`, async (t) => {
    const cluster = await startCluster(4)
    // While another row runs, the leader waits up to a second for further results before it stores this one.
    const { machine, outcome } = await startRow(cluster, ['4'])
    await cluster.runUntil(() => !unitsOn(machine).includes(unit), timeoutMs)
    await cluster.runFor(200)
    if (leader === 'the previous leader') await transferLeadership(cluster)
    await drainAtOnce(cluster, machine)
    t.has(await outcome(), { state: 'succeeded', machines: 1 })
  })
}

const interventions = {
  'a drain': (cluster: SimulatedCluster, machine: SimulatedMachine) =>
    drainAtOnce(cluster, machine),
  "a drain's job deadline": (cluster: SimulatedCluster, machine: SimulatedMachine) =>
    drainAtOnce(cluster, machine, 'jobsDeadlineMs'),
  'a stop of the job': (cluster: SimulatedCluster) =>
    changeJob(cluster, 'load', (_, found) => decideStop(found)),
}

for (const [name, intervene] of Object.entries(interventions)) {
  t.test(`${name} keeps the result of a row that ends while its node restarts`, async (t) => {
    const cluster = await startCluster(4)
    const { machine, outcome } = await startRow(cluster)
    await onLeader(cluster, () => machine.stop())
    await cluster.runFor(2500)
    await intervene(cluster, machine)
    await cluster.runFor(6000)
    machine.startIfStopped()
    t.same(await outcome(), { state: 'succeeded', machines: 1, starts: 1 })
  })
}

t.test(
  'a failover does not displace a row whose result was buffered on the old leader',
  async (t) => {
    const cluster = await startCluster(4)
    const leader = cluster.leader!.machine
    await setMetadata(cluster, leader, { web: 'yes' })
    await startUnit(cluster, 'web.service', unitFile(`Replaces=${unit}\nMachineMetadata=web=yes`))
    const { machine, outcome } = await startRow(cluster, ['4'])
    await setMetadata(cluster, machine, { web: 'yes' })
    await cluster.runUntil(() => !unitsOn(machine).includes(unit), timeoutMs)
    await cluster.runFor(100)
    leader.losePower()
    t.ok(await cluster.runUntil(() => unitsOn(machine).includes('web.service'), 2500))
    t.has(await outcome(), { state: 'succeeded', machines: 1 })
  },
)

for (const [when, isBlocked] of [
  ['just before it is stored', false],
  ['while the job is blocked', true],
] as const) {
  t.test(`if a result is lost ${when}, the rerun respects --parallel`, async (t) => {
    const cluster = await startCluster(4)
    const leader = cluster.leader!.machine
    const [other] = nonLeaders(cluster)
    if (isBlocked) await setQuota(cluster, 0)
    await setMetadata(cluster, leader, { pool: 'a' })
    const file = jobFile('sleep ${S}', '', 'MachineMetadata=pool=a')
    const table = await uploadTable(cluster, [['S'], ['1'], ['6']])
    await startJob(cluster, 'load', { file, table, parallel: 1 })
    await cluster.runUntil(() => startCount(cluster) === 1, timeoutMs)
    await setMetadata(cluster, other!, { pool: 'a' })
    await cluster.runUntil(() => startCount(cluster) === 2, timeoutMs)
    if (isBlocked) await cluster.runFor(1200)
    await setQuota(cluster, 1)
    leader.losePower()
    const isOverLimit = () => cluster.machines.flatMap(unitsOn).length > 1
    t.notOk(await cluster.runUntil(isOverLimit, 5000))
    t.has(await waitForJob(cluster, 'load'), { state: 'succeeded', retries: 0, interruptions: 1 })
    t.equal(startCount(cluster), 3)
  })
}

t.test(
  'a rerun respects --parallel if the machine reboots too fast to count as lost',
  async (t) => {
    const cluster = await startCluster(4)
    const machine = cluster.machines[3]!
    await setMetadata(cluster, machine, { pool: 'a' })
    const file = jobFile('sleep ${S}', '', 'MachineMetadata=pool=a')
    const table = await uploadTable(cluster, [['S'], ['1'], ['3']])
    await startJob(cluster, 'load', { file, table, parallel: 1 })
    await cluster.runUntil(() => startCount(cluster) === 2, timeoutMs)
    cluster.leader!.machine.crash()
    machine.losePower()
    machine.restorePower()
    t.notOk(await cluster.runUntil(() => unitsOn(machine).length > 1, 8000))
    t.has(await waitForJob(cluster, 'load'), { state: 'succeeded', retries: 0 })
    t.equal(startCount(cluster), 4)
  },
)

t.test('a row that has ended under the previous leader holds no slot', async (t) => {
  const cluster = await startCluster(4)
  await setMetadata(cluster, cluster.machines[3]!, { pool: 'a' })
  const file = jobFile('sleep ${S}', '', 'MachineMetadata=pool=a')
  const table = await uploadTable(cluster, [['S'], ['1'], ['0'], ['6']])
  await startJob(cluster, 'load', { file, table, parallel: 1 })
  await cluster.runUntil(() => startCount(cluster) === 2, timeoutMs)
  await transferLeadership(cluster)
  t.ok(await cluster.runUntil(() => startCount(cluster) === 3, 1000))
  t.has(await waitForJob(cluster, 'load'), { state: 'succeeded', interruptions: 0 })
})

/** Starts an endless row on each machine. `isPlaced` returns whether the fourth machine still has its row. */
async function startEndlessRows() {
  const cluster = await startCluster(4)
  const machine = cluster.machines[3]!
  await startJob(cluster, 'load', { file: jobFile('sleep 1000'), table: range(4) })
  await cluster.runUntil(() => unitsOn(machine).length === 1, timeoutMs)
  const key = placements.key(machine.id, unitsOn(machine)[0]!)
  return { cluster, machine, isPlaced: () => cluster.records.placements.items.has(key) }
}

t.test('a new leader moves a running row as soon as its agent answers', async (t) => {
  const { cluster, machine, isPlaced } = await startEndlessRows()
  await transferLeadership(cluster)
  await drainAtOnce(cluster, machine)
  t.ok(await cluster.runUntil(() => !isPlaced(), 1000))
})

t.test('the leader places other units while a move waits for an agent', async (t) => {
  const { cluster, machine, isPlaced } = await startEndlessRows()
  await onLeader(cluster, () => machine.stop())
  await drainAtOnce(cluster, machine)
  await startUnit(cluster, 'web.service', unitFile(''))
  await cluster.runUntil(() => machinesRunning(cluster, 'web.service').length === 1, timeoutMs)
  t.ok(isPlaced(), 'the row waits')
  machine.startIfStopped()
  t.ok(await cluster.runUntil(() => unitsOn(machine).length === 0, timeoutMs), 'it moves later')
})

t.test('"leave" and a power-off wait until the result on the machine is stored', async (t) => {
  const { cluster, machine, finish } = await startBlockedJob()
  const post = (action: string, body: object) =>
    requestFrom(
      cluster,
      cluster.leader!.machine,
      'POST',
      `/v1/machines/${machine.id}/${action}`,
      body,
    )
  await write(cluster, putVotingRecord(machine, 'worker'))
  await post('drain', { leaves: true, deadlineMs: 0 })
  await cluster.runUntil(() => machine.process!.core!.memberId === undefined, timeoutMs)
  await cluster.runFor(500)
  t.match(await post('leave', {}), { status: 409, value: { error: { message: /not moved yet/ } } })
  t.has(await post('power-off', { force: true }), { status: 200 })
  await cluster.runFor(2000)
  t.equal(machine.power.shutdowns, 0)
  t.same(await finish(), { state: 'succeeded', machines: 1, starts: 1 })
  t.ok(await cluster.runUntil(() => !machine.hasPower, timeoutMs))
})
