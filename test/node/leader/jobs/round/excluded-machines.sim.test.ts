/** Jobs exclude a machine that stays ready, although their rows fail there. */
import t from 'tap'
import { JangadaError } from '../../../../../src/base/errors.ts'
import { units } from '../../../../../src/core/records/keyspace.ts'
import type { JobStatusRecord } from '../../../../../src/core/records/schemas/job.ts'
import { readLocalRecord } from '../../../../../src/node/cluster-state/record-access.ts'
import type { SimulatedCluster } from '../../../../sim/cluster.ts'
import type { SimulatedMachine } from '../../../../sim/machine.ts'
import {
  eventMessages,
  startCluster,
  startWithOneVoter,
} from '../../../../sim/helpers/cluster-helpers.ts'
import {
  jobFile,
  onLeader,
  range,
  resultsOf,
  startJob,
  statusOf,
  waitForJob,
} from '../../../../sim/helpers/job-helpers.ts'
import { nonLeaders } from '../../../../sim/helpers/unit-helpers.ts'

/** Makes every start on the machine fail, until `isRepaired` is set. */
function breakRuntime({ engine }: SimulatedMachine) {
  const runtime = { failedStarts: 0, isRepaired: false }
  const start = engine.start.bind(engine)
  engine.start = (...args) => {
    if (runtime.isRepaired) return start(...args)
    runtime.failedStarts += 1
    return Promise.reject(new JangadaError('JGD_BAD_REQUEST', 'the runtime is broken'))
  }
  return runtime
}

const waitForExclusion = (cluster: SimulatedCluster, count = 1) =>
  waitForJob(cluster, 'load', (status) => status.exclusions?.[0]?.count === count, 200_000)

const hasEnded = ({ state }: JobStatusRecord): boolean => state !== 'running'

t.test('a job excludes a machine that fails every start, until it is repaired', async (t) => {
  const cluster = await startWithOneVoter(3)
  const sick = nonLeaders(cluster)[0]!
  const runtime = breakRuntime(sick)
  await startJob(cluster, 'load', { file: jobFile('sleep 8'), table: range(110), parallel: 4 })
  const failure = 'cannot start the container: the runtime is broken'
  t.match((await waitForExclusion(cluster)).exclusions, [{ machineName: sick.name, failure }])
  await waitForExclusion(cluster, 2)
  runtime.isRepaired = true
  t.has(await waitForJob(cluster, 'load', hasEnded, 400_000), { state: 'succeeded', retries: 0 })
  t.ok(runtime.failedStarts <= 12, `${runtime.failedStarts} starts have failed`)
  const results = await resultsOf(cluster, 'load')
  t.same(
    results.map(({ row }) => row),
    Array.from({ length: 110 }, (_, at) => at + 1),
  )
  t.ok(results.some(({ machine }) => machine === sick.id))
  t.match(await eventMessages(cluster, 'job.machine-excluded'), {
    0: `excludes ${sick.name} for now, because its rows fail there but run elsewhere: ${failure}`,
    length: 1,
  })
})

t.test('a new leader keeps the exclusion', async (t) => {
  const cluster = await startCluster(5)
  const runtime = breakRuntime(nonLeaders(cluster)[0]!)
  await startJob(cluster, 'load', { file: jobFile('sleep 2'), table: range(100), parallel: 6 })
  await waitForExclusion(cluster)
  await cluster.runFor(3000)
  const { failedStarts } = runtime
  cluster.leader!.machine.losePower()
  t.has(await waitForJob(cluster, 'load'), { state: 'succeeded' })
  t.equal(runtime.failedStarts, failedStarts)
})

t.test('a machine is excluded before the first long row has ended', async (t) => {
  const cluster = await startWithOneVoter(3)
  const runtime = breakRuntime(nonLeaders(cluster)[0]!)
  const spec = { file: jobFile('sleep 1000'), table: range(30), parallel: 30, ratePerSecond: 1 }
  await startJob(cluster, 'load', spec)
  await waitForJob(cluster, 'load', ({ running }) => running === 30)
  t.ok(runtime.failedStarts <= 8, `${runtime.failedStarts} starts have failed`)
})

t.test('rows wait for full machines, and not on the excluded machine', async (t) => {
  const cluster = await startWithOneVoter(3)
  const runtime = breakRuntime(nonLeaders(cluster)[0]!)
  const file = jobFile('sleep 4', '--memory 1200m')
  await startJob(cluster, 'load', { file, table: range(20), parallel: 6 })
  t.has(await waitForJob(cluster, 'load', hasEnded, 200_000), { state: 'succeeded' })
  t.ok(runtime.failedStarts <= 6, `${runtime.failedStarts} starts have failed`)
})

t.test('a job excludes a machine on which every container exits at once', async (t) => {
  const cluster = await startCluster(3)
  const sick = nonLeaders(cluster)[0]!
  sick.engine.programOf = () => [{ kind: 'exit', code: 3 }]
  const spec = { file: jobFile('sleep 2'), table: range(60), parallel: 4, attempts: 2 }
  await startJob(cluster, 'load', spec)
  t.match((await waitForExclusion(cluster)).exclusions, [
    { machine: sick.id, failure: 'exit code 3' },
  ])
  t.has(await waitForJob(cluster, 'load'), { state: 'succeeded', done: 60 })
  t.ok(sick.engine.starts <= 12, `${sick.engine.starts} containers have failed`)
})

t.test('a job uses an excluded machine if no other machine is left', async (t) => {
  const cluster = await startWithOneVoter(5)
  const [sick, ...others] = nonLeaders(cluster)
  const unused = [cluster.leader!.machine, ...others.slice(1)]
  const rules = unused.map(({ id }) => `ExcludeMachineID=${id}`).join('\n')
  const runtime = breakRuntime(sick!)
  await startJob(cluster, 'load', {
    file: jobFile('sleep 2', '', rules),
    table: range(30),
    parallel: 2,
  })
  await waitForExclusion(cluster)
  await cluster.runFor(6000)
  const { exclusions, done } = (await statusOf(cluster, 'load'))!
  runtime.isRepaired = true
  others[0]!.losePower()
  await waitForJob(cluster, 'load', (status) => status.done > done + 4)
  t.ok(
    cluster.leader!.machine.process!.clock.wallMs() < exclusions![0]!.untilMs!,
    'it does not wait',
  )
  t.equal((await statusOf(cluster, 'load'))?.exclusions, undefined)
  t.has(await waitForJob(cluster, 'load'), { state: 'succeeded' })
})

t.test('a job that is broken everywhere excludes no machine', async (t) => {
  const cluster = await startCluster(3)
  await startJob(cluster, 'exits', { file: jobFile('exit 1'), table: range(30), attempts: 2 })
  t.has(await waitForJob(cluster, 'exits'), { state: 'failed', failed: 30 })
  for (const machine of cluster.machines) breakRuntime(machine)
  await startJob(cluster, 'load', { file: jobFile('true'), table: range(30) })
  t.has(await waitForJob(cluster, 'load'), { state: 'failed', failed: 30 })
  t.same(await eventMessages(cluster, 'job.machine-excluded'), [])
})

/** Starts two long rows on each of three machines. Then one machine breaks, and the rows that follow get it excluded. */
async function excludeWhileRowsRun() {
  const cluster = await startWithOneVoter(3)
  const [sick, healthy] = nonLeaders(cluster) as [SimulatedMachine, SimulatedMachine]
  const spec = { file: jobFile('sleep 1000'), table: range(24), parallel: 24, ratePerSecond: 1 }
  await startJob(cluster, 'load', spec)
  await cluster.runUntil(() => sick.engine.starts === 2, 20_000)
  await cluster.runFor(500)
  const readUnit = async (row: number) =>
    (await onLeader(cluster, ({ store }) => readLocalRecord(store, units, `load@${row}.service`)))!
  const first = await readUnit(1)
  const runtime = breakRuntime(sick)
  await waitForExclusion(cluster)
  await waitForJob(cluster, 'load', ({ running }) => running === 24)
  await cluster.runFor(2000)
  return { cluster, healthy, runtime, first, readUnit }
}

t.test('exclusions do not rewrite the units of running rows each time', async (t) => {
  const { cluster, first, readUnit } = await excludeWhileRowsRun()
  const { excludedMachines, ...last } = (await readUnit(24)).value
  t.equal(excludedMachines?.length, 1)
  await cluster.runFor(70_000)
  t.equal((await readUnit(1)).modRevision, first.modRevision)
  t.strictSame((await readUnit(24)).value, last, 'only the ended exclusion is removed')
  t.has(await statusOf(cluster, 'load'), { running: 24 })
})

t.test('a row that is older than the exclusion does not move to that machine', async (t) => {
  const { cluster, healthy, runtime } = await excludeWhileRowsRun()
  const { failedStarts } = runtime
  const { engine } = cluster.leader!.machine
  const starts = engine.starts + healthy.engine.starts
  healthy.losePower()
  t.ok(await cluster.runUntil(() => engine.starts === starts, 40_000))
  t.equal(runtime.failedStarts, failedStarts)
})

t.test('occasional failed starts do not exclude a machine on which long rows run', async (t) => {
  const cluster = await startWithOneVoter(3)
  const runtime = breakRuntime(nonLeaders(cluster)[0]!)
  const spec = { file: jobFile('sleep 1000'), table: range(60), parallel: 60, ratePerSecond: 0.2 }
  await startJob(cluster, 'load', spec)
  for (let failures = 1; failures <= 5; failures += 1) {
    runtime.isRepaired = false
    await cluster.runUntil(() => runtime.failedStarts >= failures, 30_000)
    runtime.isRepaired = true
    await cluster.runFor(25_000)
  }
  t.same(await eventMessages(cluster, 'job.machine-excluded'), [])
})

t.test('a machine that is excluded again and again causes one event', async (t) => {
  const cluster = await startWithOneVoter(3)
  const runtime = breakRuntime(nonLeaders(cluster)[0]!)
  await startJob(cluster, 'load', { file: jobFile('sleep 4'), table: range(1000), parallel: 3 })
  await waitForExclusion(cluster)
  runtime.isRepaired = true
  await waitForJob(cluster, 'load', ({ exclusions }) => exclusions === undefined, 100_000)
  runtime.isRepaired = false
  await waitForExclusion(cluster)
  t.equal((await eventMessages(cluster, 'job.machine-excluded')).length, 1)
})

/** Fills the disk with the results directories, and waits until the cluster knows. */
async function fillStateDisk(cluster: SimulatedCluster, machine: SimulatedMachine): Promise<void> {
  const inodes = { totalInodes: 0, freeInodes: 0 }
  machine.stateDiskSpace = { path: '/var/lib/jangada', totalBytes: 1e9, freeBytes: 0, ...inodes }
  const isKnown = () => cluster.records.machines.values.some(({ conditions }) => conditions?.length)
  if (!(await cluster.runUntil(isKnown, 30_000))) throw new Error('no condition is reported')
}

t.test('rows avoid a machine whose state disk is full, also across its restart', async (t) => {
  const cluster = await startWithOneVoter(3)
  const sick = nonLeaders(cluster)[0]!
  await fillStateDisk(cluster, sick)
  sick.engine.programOf = () => [{ kind: 'exit', code: 1 }]
  await startJob(cluster, 'load', { file: jobFile('sleep 1'), table: range(12) })
  t.has(await waitForJob(cluster, 'load', hasEnded), { state: 'succeeded' })
  sick.stateDiskSpace = { ...sick.stateDiskSpace!, freeBytes: 8e7 }
  sick.crash()
  sick.start()
  await cluster.runFor(15_000)
  const events = () => eventMessages(cluster, 'machine.condition')
  t.match(await events(), { 0: /100 % of the disk at \/var\/lib\/jangada/, length: 1 })
  sick.stateDiskSpace = { ...sick.stateDiskSpace, freeBytes: 5e8 }
  await cluster.runFor(15_000)
  t.match(await events(), { 1: /no longer has the condition DiskPressure/, length: 2 })
})

t.test('a full state disk gets no further rows, and its running rows finish', async (t) => {
  const cluster = await startWithOneVoter(3)
  const sick = nonLeaders(cluster)[0]!
  await startJob(cluster, 'load', { file: jobFile('sleep 20'), table: range(12), parallel: 3 })
  await cluster.runUntil(() => sick.engine.starts === 1, 10_000)
  await fillStateDisk(cluster, sick)
  t.has(await waitForJob(cluster, 'load', hasEnded, 200_000), { state: 'succeeded' })
  t.equal(sick.engine.starts, 1)
  const results = await resultsOf(cluster, 'load')
  t.equal(results.filter(({ machine }) => machine === sick.id).length, 1)
})
