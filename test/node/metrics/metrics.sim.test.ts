/**
 * The metrics of whole clusters. Every simulated machine uses 0.5 processors and 1 GiB of memory. Every container uses
 * 0.01 processors and 1 MiB.
 */
import t from 'tap'
import type { TimeSeries } from '../../../src/core/metrics/history.ts'
import type { MachineLoads } from '../../../src/node/metrics/messages.ts'
import { putKey, timeoutMs, votersOf, write } from '../../sim/helpers/cluster-helpers.ts'
import { SimulatedCluster } from '../../sim/cluster.ts'
import { clusterInvariants } from '../../sim/invariants/all.ts'
import { jobFile, range, startJob } from '../../sim/helpers/job-helpers.ts'
import type { SimulatedMachine } from '../../sim/machine.ts'
import {
  machinesRunning,
  request,
  requestFrom,
  setDesiredState,
  startUnit,
  submitUnit,
  unitFile,
  waitUntilUnitsRunExactlyOnce,
} from '../../sim/helpers/unit-helpers.ts'
import { anyCall } from '../../support/calls.ts'

t.setTimeout(120_000)

const mebibyte = 2 ** 20
const gibibyte = 2 ** 30

/** Three voters and a restricted worker. */
async function startCluster(machines = 4): Promise<SimulatedCluster> {
  const shape = { machines, voters: 3, workers: 1 } as const
  const cluster = new SimulatedCluster({ seed: 1, shape, invariants: clusterInvariants })
  for (const machine of cluster.machines) machine.recordsMetrics = true
  if (!(await cluster.start())) throw new Error('the cluster did not start')
  return cluster
}

const workerOf = ({ machines }: SimulatedCluster): SimulatedMachine =>
  machines.find(({ spec }) => spec.roleCeiling === 'worker')!

/** Sends a GET request to `from`. Returns the decoded response, even if a worker has forwarded the request. */
async function get<T>(cluster: SimulatedCluster, from: SimulatedMachine, path: string): Promise<T> {
  const { status, value } = await requestFrom(cluster, from, 'GET', path)
  if (status !== 200) throw new Error(`${path}: ${status} ${JSON.stringify(value)}`)
  return value as T
}

const historyOn = (
  cluster: SimulatedCluster,
  from: SimulatedMachine,
  scope = '',
): Promise<TimeSeries> => get(cluster, from, `/v1${scope}/metrics/history?rangeSeconds=86400`)

/** The non-null points of a series, as `[time, value]` pairs. */
const pointsOf = ({ startMs, stepMs, series }: TimeSeries, name: string): [number, number][] =>
  (series[name] ?? []).flatMap((value, at) =>
    value === null ? [] : [[startMs + at * stepMs, value] as [number, number]],
  )

const latest = (graph: TimeSeries, name: string): number | undefined =>
  pointsOf(graph, name).at(-1)?.[1]

/** Calls the leader with the certificate of `from`. Resolves with the error code if the call fails. */
function callLeader(cluster: SimulatedCluster, from: SimulatedMachine, method: string, body = {}) {
  const call = async (): Promise<string | undefined> => {
    const calls = await from.process!.core!.connections.callStreamTo(cluster.leader!.machine.id)
    return calls.call(anyCall(method), body, 1000).then(
      () => undefined,
      (error: { code: string }) => error.code,
    )
  }
  return cluster.time.runUntilSettled(call(), timeoutMs)
}

t.test('a new cluster has graphs on every machine within half a minute', async (t) => {
  const cluster = await startCluster()
  await submitUnit(cluster, 'web@.service', unitFile(''))
  for (const name of ['web@1.service', 'web@2.service']) await startUnit(cluster, name)
  await startUnit(cluster, 'everywhere.service', unitFile('Global=true'))
  await startUnit(cluster, 'nowhere.service', unitFile('MachineMetadata=planet=mars'))
  await cluster.runFor(15_000)
  await write(cluster, putKey('greeting', 'hello'))
  await cluster.runFor(15_000)
  for (const machine of cluster.machines) {
    const graph = await historyOn(cluster, machine)
    t.equal(graph.stepMs, 10_000, 'a short history has the finest step, even for a whole day')
    const values = Object.keys(graph.series).map((name) => [name, latest(graph, name)])
    t.match(Object.fromEntries(values), {
      memoryBytes: 4 * gibibyte,
      machinesReady: 4,
      machinesLost: 0,
      unitsActive: 6,
      unitsFailed: 0,
      unitsUnplaced: 1,
    })
    t.ok(Math.abs(latest(graph, 'cpuCores')! - 2) < 0.01)
    t.ok(pointsOf(graph, 'storeWritesPerSecond').some(([, writes]) => writes > 0))
  }
  const worker = workerOf(cluster)
  const memoryOf = async (scope: string) =>
    latest(await historyOn(cluster, worker, scope), 'memoryBytes')
  t.equal(await memoryOf(`/machines/${worker.name}`), gibibyte)
  t.equal(await memoryOf('/units/web@1.service'), mebibyte)
  t.equal(await memoryOf('/units/web@.service'), 2 * mebibyte, 'a template sums its instances')
  t.equal(
    await memoryOf('/units/everywhere.service'),
    4 * mebibyte,
    'a global unit sums its machines',
  )
  t.equal(await memoryOf('/units/nowhere.service'), undefined)
  const { machines } = await get<MachineLoads>(cluster, worker, '/v1/metrics/loads')
  t.same(
    new Map(machines.map(({ machine, memoryBytes }) => [machine, memoryBytes])),
    new Map(cluster.machines.map(({ id }) => [id, gibibyte])),
  )
})

t.test('the history survives the loss of the leader and the move of a unit', async (t) => {
  const cluster = await startCluster(5)
  const leader = cluster.leader!.machine
  const nonMember = cluster.machines.find((each) => each.process?.core?.memberId === 0)!
  await submitUnit(cluster, 'web@.service', unitFile('Conflicts=web@*.service'))
  const names = [1, 2, 3, 4, 5].map((number) => `web@${number}.service`)
  for (const name of names) await startUnit(cluster, name)
  await waitUntilUnitsRunExactlyOnce(cluster, ...names)
  const unit = names.find((name) => machinesRunning(cluster, name).includes(leader.name))!
  await setDesiredState(
    cluster,
    names.find((name) => name !== unit)!,
    'inactive',
  )
  await cluster.runFor(35_000)
  const scopes = ['', `/machines/${leader.name}`, `/units/${unit}`]
  const read = async (): Promise<[number, number][][]> => {
    const graphs: TimeSeries[] = []
    for (const scope of scopes) graphs.push(await historyOn(cluster, nonMember, scope))
    return graphs.map((graph) => pointsOf(graph, 'memoryBytes'))
  }
  const before = await read()
  t.ok(before.every((points) => points.length >= 2))

  leader.losePower()
  await cluster.runFor(40_000)
  const after = await read()
  t.same(
    after.map((points, at) => points.slice(0, before[at]?.length)),
    before,
  )
  const [ofCluster, ofMachine, ofUnit] = after.map((points) => points.at(-1))
  t.equal(ofCluster?.[1], 4 * gibibyte)
  t.same(ofUnit, [ofCluster?.[0], mebibyte], 'the unit is measured on its new machine')
  t.ok(ofMachine![0] < ofCluster![0], 'the lost machine has no new points')
  t.notOk(
    after[0]?.slice(before[0]?.length).some(([, bytes]) => bytes < 4 * gibibyte),
    'the new leader records no sum before all machines have reported to it',
  )
  t.equal(latest(await historyOn(cluster, nonMember), 'machinesLost'), 1)
})

t.test('graphs have no holes because of elections', async (t) => {
  const cluster = await startCluster()
  await cluster.runFor(35_000)
  for (let election = 0; election < 20; election += 1) {
    const leader = cluster.leader!.machine
    const next = votersOf(cluster).find((machine) => machine !== leader)!
    leader.process!.core!.transferTo(next.process!.core!.memberId)
    await cluster.runFor(3000)
  }
  await cluster.runFor(20_000)
  cluster.leader!.machine.losePower()
  await cluster.runFor(40_000)
  const worker = workerOf(cluster)
  const points = pointsOf(await historyOn(cluster, worker, `/machines/${worker.name}`), 'cpuCores')
  t.ok(points.length >= 14)
  t.equal(points.at(-1)![0] - points[0]![0], 10_000 * (points.length - 1))
  t.ok(points.every(([, cores]) => Math.abs(cores - 0.5) < 0.01))
})

t.test('the history survives a full restart if only the last member to start has it', async (t) => {
  const cluster = await startCluster()
  await cluster.runFor(25_000)
  const [late, ...emptied] = votersOf(cluster) as [SimulatedMachine, ...SimulatedMachine[]]
  const pointsOn = async (machine: SimulatedMachine) =>
    pointsOf(await historyOn(cluster, machine), 'machinesReady')
  const before = await pointsOn(late)
  t.ok(before.length > 0)
  for (const machine of cluster.machines) machine.crash()
  for (const machine of emptied) {
    await cluster.time.runUntilSettled(machine.disk.mount().remove('metrics'), timeoutMs)
    machine.startIfStopped()
  }
  await cluster.runFor(6000)
  t.notSame((await pointsOn(cluster.leader!.machine))[0], before[0], 'the leader lacks it')
  late.startIfStopped()
  await cluster.runFor(25_000)
  for (const machine of [late, ...emptied]) {
    t.same((await pointsOn(machine)).slice(0, before.length), before, machine.name)
  }
})

t.test('a member with a wrong clock gives the same responses as the leader', async (t) => {
  const cluster = await startCluster()
  const leader = cluster.leader!.machine
  const members = votersOf(cluster).filter((machine) => machine !== leader)
  members[0]!.stepWallClock(600_000)
  members[1]!.stepWallClock(-600_000)
  await cluster.runFor(35_000)
  // Wait until the middle of a 10 s step, because the members need up to two seconds to copy the latest samples.
  await cluster.runFor(15_000 - (leader.wallMs % 10_000))
  for (const path of ['/v1/metrics/loads', '/v1/metrics/history']) {
    const expected = await get(cluster, leader, path)
    for (const member of members) t.strictSame(await get(cluster, member, path), expected, path)
  }
})

t.test('a restricted worker reads no history, and reports only its own units', async (t) => {
  const cluster = await startCluster()
  const worker = workerOf(cluster)
  await startUnit(cluster, 'db.service', unitFile(`MachineID=${cluster.leader!.machine.id}`))
  const unitCounts = { active: 0, activating: 0, deactivating: 0, inactive: 0, failed: 0 }
  const report = {
    spanMs: 10_000,
    usage: [],
    containers: [{ unit: 'db.service', usage: [9, gibibyte] }],
    unitCounts,
  }
  for (const method of ['read', 'loads', 'frames', 'relay', 'text', 'requests', 'revisions']) {
    t.equal(await callLeader(cluster, worker, `metrics.${method}`), 'JGD_FORBIDDEN', method)
  }
  const negative = { ...report, usage: [-1] }
  const codes: (string | undefined)[] = []
  for (let round = 0; round < 30; round += 1) {
    codes.push(await callLeader(cluster, worker, 'metrics.report', negative))
    await cluster.runFor(100)
  }
  const refused = codes.filter((code) => code === 'JGD_BAD_REQUEST').length
  t.ok(refused >= 1 && refused <= 4, `a member parses one report per second: ${refused} of 30`)
  for (let round = 0; round < 15; round += 1) {
    t.equal(await callLeader(cluster, worker, 'metrics.report', report), undefined)
    await cluster.runFor(2000)
  }
  const points = pointsOf(await historyOn(cluster, worker, '/units/db.service'), 'memoryBytes')
  t.same(new Set(points.map(([, bytes]) => bytes)), new Set([mebibyte]))
})

t.test(
  'series follow the `status` setting, and disappear when their container or leader term ends',
  async (t) => {
    const cluster = await startCluster()
    const leader = cluster.leader!.machine
    const scrape = async (machine = leader, path = '/metrics'): Promise<string> => {
      // A node caches its metrics text for a second.
      await cluster.runFor(1500)
      return get<string>(cluster, machine, path)
    }
    await startUnit(cluster, 'secret.service', unitFile(`MachineID=${leader.id}`))
    await waitUntilUnitsRunExactlyOnce(cluster, 'secret.service')
    const container = /^jangada_container_memory_working_set_bytes secret\.service \w{12} 1048576$/m
    const full = await scrape()
    for (const line of [container, /^jangada_cluster_machines ready 4$/m, /_is_leader 1$/m]) {
      t.match(full, line)
    }
    t.match(full, /^jangada_raft_proposals_committed_total [1-9]/m)
    t.match(full, /^jangada_raft_proposals_failed_total 0$/m)

    await request(cluster, 'PATCH', '/v1/settings', { settings: { status: 'counts' } })
    t.notMatch(await scrape(), /secret/)
    t.match(await scrape(), /^jangada_machine_units active 1$/m)
    await request(cluster, 'PATCH', '/v1/settings', { settings: { status: 'off' } })
    t.notMatch(await scrape(), /secret|jangada_machine_units|jangada_cluster_/)
    const other = votersOf(cluster).find((machine) => machine !== leader)!
    const withToken = () => scrape(other, `/v1/machines/${leader.name}/metrics`)
    t.match(await withToken(), container)

    await setDesiredState(cluster, 'secret.service', 'inactive')
    const changesOf = (text: string) => Number(/leader_changes_total (\d+)/.exec(text)?.[1])
    leader.process!.core!.transferTo(other.process!.core!.memberId)
    await cluster.runUntil(() => machinesRunning(cluster, 'secret.service').length === 0, timeoutMs)
    const later = await withToken()
    t.notMatch(later, /secret|jangada_cluster_|follower_lag|unplaced/)
    t.equal(changesOf(later), changesOf(full) + 1)
  },
)

t.test('job instances count only in the metrics of their job', async (t) => {
  const cluster = await startCluster()
  const leader = cluster.leader!.machine
  const file = jobFile('sleep 8', '', `MachineID=${leader.id}`)
  await startJob(cluster, 'load', { file, table: range(100), parallel: 2 })
  await startJob(cluster, 'stuck', { file: jobFile('true', '', 'MachineMetadata=planet=mars') })
  const cpuSeconds: number[] = []
  let text = ''
  for (let scrapes = 0; scrapes < 7; scrapes += 1) {
    await cluster.runFor(4300)
    text = await get<string>(cluster, leader, '/metrics')
    cpuSeconds.push(Number(/cpu_usage_seconds_total load@\.service +(\S+)$/m.exec(text)?.[1]))
  }
  t.ok(
    cpuSeconds.every((value, at) => value > (cpuSeconds[at - 1] ?? 0)),
    'the counter keeps growing while instances come and go',
  )
  t.notMatch(text, /load@\d/)
  for (const line of [
    'jangada_container_memory_working_set_bytes load@.service  2097152',
    'jangada_job_rows load done 6',
    'jangada_job_rows stuck waiting 1',
    'jangada_jobs running 2',
    'jangada_machine_units active 0',
    'jangada_placement_unplaced_units 0',
  ]) {
    t.match(text, `${line}\n`)
  }
  const pointsFor = async (unit: string) =>
    pointsOf(await historyOn(cluster, leader, `/units/${unit}`), 'memoryBytes')
  t.ok((await pointsFor('load@.service')).length > 0)
  for (const row of [1, 3, 5]) t.same(await pointsFor(`load@${row}.service`), [])
  await request(cluster, 'PATCH', '/v1/settings', { settings: { status: 'counts' } })
  await cluster.runFor(1500)
  t.notMatch(await get<string>(cluster, leader, '/metrics'), /load|stuck/)
})
