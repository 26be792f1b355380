/**
 * Workers run units and forward requests. An attacker who controls a worker (a stolen worker) can change nothing
 * but the worker's own records.
 */
import t from 'tap'
import { fromUtf8, utf8 } from '../../../src/base/encoding/bytes.ts'
import { revision } from '../../../src/base/ids.ts'
import * as keyspace from '../../../src/core/records/keyspace.ts'
import type { MachineRecord } from '../../../src/core/records/schemas/machine.ts'
import { encodeCommand } from '../../../src/core/store/command-codec.ts'
import type { Operation } from '../../../src/core/store/types.ts'
import type { RouteResponse } from '../../../src/node/api/call-route.ts'
import { callApi } from '../../support/call-api.ts'
import { timeoutMs } from '../../sim/helpers/cluster-helpers.ts'
import { SimulatedCluster } from '../../sim/cluster.ts'
import { clusterInvariants } from '../../sim/invariants/all.ts'
import { jobFile, waitForJob } from '../../sim/helpers/job-helpers.ts'
import type { SimulatedMachine } from '../../sim/machine.ts'
import {
  machinesRunning,
  requestFrom,
  setMetadata,
  startUnit,
  unitFile,
  waitUntilUnitsRunExactlyOnce,
} from '../../sim/helpers/unit-helpers.ts'
import { anyCall } from '../../support/calls.ts'

const shape = { machines: 5, voters: 3, workers: 2 } as const

async function startWithWorkers(seed: number): Promise<SimulatedCluster> {
  const cluster = new SimulatedCluster({ seed, shape, invariants: clusterInvariants })
  if (!(await cluster.start())) throw new Error('the cluster did not start')
  return cluster
}

const workersOf = ({ machines }: SimulatedCluster): SimulatedMachine[] =>
  machines.filter(({ spec }) => spec.roleCeiling === 'worker')

function recordOf({ records }: SimulatedCluster, { id }: SimulatedMachine): MachineRecord {
  const record = records.machines.values.find((each) => each.id === id)
  if (record === undefined) throw new Error('the machine has not registered')
  return record
}

/** Calls the leader, using the certificate of `from`. Returns the error code, or `accepted`. */
async function callLeader(
  cluster: SimulatedCluster,
  from: SimulatedMachine,
  method: string,
  body: unknown,
): Promise<string> {
  const leader = cluster.leader?.machine
  const connections = from.process?.core?.connections
  if (leader === undefined || connections === undefined)
    throw new Error('there is no leader, or the machine does not run')
  const call = async (): Promise<string> => {
    const calls = await connections.callStreamTo(leader.id)
    try {
      await calls.call(anyCall(method), body, 1000)
      return 'accepted'
    } catch (error) {
      return (error as { code: string }).code
    }
  }
  return cluster.time.runUntilSettled(call(), timeoutMs)
}

t.test('units run on workers, and a request to a worker needs a token', async (t) => {
  const cluster = await startWithWorkers(1)
  await startUnit(cluster, 'everywhere.service', unitFile('Global=true'))
  const isEverywhere = (): boolean => machinesRunning(cluster, 'everywhere.service').length === 5
  t.ok(await cluster.runUntil(isEverywhere, timeoutMs))
  const [worker] = workersOf(cluster)
  const viaWorker = await requestFrom(cluster, worker!, 'GET', '/v1/units')
  t.match(viaWorker, { status: 200, value: { units: [{ name: 'everywhere.service' }] } })
  const stopped = await requestFrom(
    cluster,
    worker!,
    'POST',
    '/v1/units/everywhere.service/state',
    {
      desired: 'inactive',
    },
  )
  t.equal(stopped.status, 200)
  const isStopped = (): boolean => machinesRunning(cluster, 'everywhere.service').length === 0
  t.ok(await cluster.runUntil(isStopped, timeoutMs))
  // Root needs no token on the socket of a voter. A worker may be stolen, so root needs one there.
  const api = worker!.process!.server!.api
  const ask = callApi(api, { method: 'GET', url: '/v1/units' })
  const asRoot = await cluster.time.runUntilSettled(ask, timeoutMs)
  t.match(asRoot, { status: 401, value: { error: { code: 'JGD_UNAUTHENTICATED' } } })
})

t.test("a worker forwards a job's table and the job's results", async (t) => {
  const cluster = await startWithWorkers(1)
  const ask = (method: string, path: string, body?: unknown) =>
    requestFrom(cluster, workersOf(cluster)[0]!, method, path, body)
  async function* upload(): AsyncGenerator<Uint8Array> {
    yield* ['["NAME"]\n["A', 'nn"]\n["Bo"]\n'].map(utf8)
  }
  const { value: table } = await ask('POST', '/v1/job-tables', upload())
  t.equal((await ask('PUT', '/v1/jobs/greet', { file: jobFile('true'), table })).status, 201)
  await waitForJob(cluster, 'greet')
  const { chunks } = (await ask('GET', '/v1/jobs/greet/results')) as RouteResponse
  let lines = ''
  const read = async (): Promise<void> => {
    for await (const chunk of chunks!) lines += fromUtf8(chunk as Uint8Array)
  }
  await cluster.time.runUntilSettled(read(), timeoutMs)
  t.match(lines, /"NAME":"Ann".*\n.*"NAME":"Bo".*\n\{"count":2\}\n$/)
})

t.test('a Raft learner answers the requests of workers, and checks their tokens', async (t) => {
  const cluster = new SimulatedCluster({
    seed: 5,
    shape: { machines: 5, voters: 3, workers: 1 },
    invariants: clusterInvariants,
  })
  t.ok(await cluster.start())
  const [worker] = workersOf(cluster)
  const standbyOf = (): SimulatedMachine | undefined =>
    cluster.machines.find(
      ({ process }) => process?.core?.memberStore?.member.leadership.role === 'learner',
    )
  t.ok(await cluster.runUntil(() => standbyOf() !== undefined, timeoutMs))
  const core = worker!.process!.core!
  core.connectToMember = () => core.connections.callStreamTo(standbyOf()!.id)
  const body = { file: unitFile(''), desired: 'launched' }
  t.match(await requestFrom(cluster, worker!, 'PUT', '/v1/units/web.service', body), {
    status: 201,
  })
  await waitUntilUnitsRunExactlyOnce(cluster, 'web.service')
  t.match(await requestFrom(cluster, worker!, 'GET', '/v1/units'), {
    status: 200,
    value: { units: [{ name: 'web.service' }] },
  })
  cluster.adminToken = cluster.adminToken.replace(/.$/, (digit) => (digit === '0' ? '1' : '0'))
  t.match(await requestFrom(cluster, worker!, 'GET', '/v1/units'), {
    status: 401,
    value: { error: { code: 'JGD_TOKEN_INVALID' } },
  })
})

t.test('a stolen worker cannot write, read or ask for anything that is not its own', async (t) => {
  const cluster = await startWithWorkers(2)
  await startUnit(cluster, 'database.service', unitFile(''))
  await waitUntilUnitsRunExactlyOnce(cluster, 'database.service')
  const [runsOn] = machinesRunning(cluster, 'database.service')
  const stolen = workersOf(cluster).find(({ name }) => name !== runsOn)!
  const victim = cluster.machines.find(({ name }) => name === runsOn)!
  const recordsOf = (): string => JSON.stringify([...cluster.records.units.items])
  const before = recordsOf()

  const machine = recordOf(cluster, stolen)
  const writes: Record<string, readonly Operation[]> = {
    'a unit': [{ kind: 'put', key: keyspace.units.key('evil.service'), value: utf8('{}') }],
    'the deletion of a unit': [{ kind: 'delete', key: keyspace.units.key('database.service') }],
    'the deletion of everything': [{ kind: 'delete', key: '/', rangeEnd: '\uffff' }],
    'a higher role ceiling': [
      keyspace.machines.put({ ...machine, roleCeiling: 'voter' }, stolen.id),
    ],
    'the record of another machine': [
      keyspace.machines.put({ ...machine, id: victim.id }, victim.id),
    ],
  }
  for (const [name, then] of Object.entries(writes)) {
    const command = encodeCommand({
      kind: 'transaction',
      transaction: { compare: [], then, otherwise: [] },
    })
    t.equal(await callLeader(cluster, stolen, 'store.propose', { command }), 'JGD_FORBIDDEN', name)
  }
  const reads = [
    keyspace.units.range,
    { key: keyspace.units.key('database.service') },
    keyspace.tokens.range,
    keyspace.sealedKeys.range,
  ]
  for (const request of reads) {
    const body = { request, consistency: 'linearizable', atLeast: revision(0) }
    t.equal(await callLeader(cluster, stolen, 'store.range', body), 'JGD_FORBIDDEN', request.key)
  }
  const calls: Record<string, unknown> = {
    'heartbeat.relay': { heartbeats: [] },
    'heartbeat.table': {},
    'leader.transfer': { to: 2 },
    'member.prepare': { memberId: 99 },
    'lease.list': { after: '' },
  }
  for (const [method, body] of Object.entries(calls)) {
    t.equal(await callLeader(cluster, stolen, method, body), 'JGD_FORBIDDEN', method)
  }
  await cluster.runFor(2000)
  t.equal(recordsOf(), before)
  t.same(machinesRunning(cluster, 'database.service'), [runsOn])
})

t.test('a stolen worker does not get the units that require a restricted label', async (t) => {
  const cluster = await startWithWorkers(4)
  const [stolen, secure] = workersOf(cluster)
  const label = { 'restricted.zone': 'secure' }
  await startUnit(cluster, 'bank.service', unitFile('MachineMetadata=restricted.zone=secure'))
  const claim = async (labels: Readonly<Record<string, string>>): Promise<string> => {
    await cluster.runFor(100)
    const key = keyspace.machines.key(stolen!.id)
    const { metadata, ...machine } = recordOf(cluster, stolen!)
    const record = { ...machine, metadata: { ...metadata, ...labels } }
    const to = cluster.records.get(key)?.modRevision ?? revision(0)
    const command = encodeCommand({
      kind: 'transaction',
      transaction: {
        compare: [{ target: 'modRevision', key, is: '=', to }],
        then: [keyspace.machines.put(record, stolen!.id)],
        otherwise: [],
      },
    })
    return callLeader(cluster, stolen!, 'store.propose', { command })
  }
  t.equal(await claim({ zone: 'secure' }), 'accepted', 'it may set unrestricted labels')
  t.equal(await claim(label), 'JGD_FORBIDDEN')
  await setMetadata(cluster, secure!, label)
  await waitUntilUnitsRunExactlyOnce(cluster, 'bank.service')
  t.same(machinesRunning(cluster, 'bank.service'), [secure!.name])
})

t.test('a stolen worker cannot open a Raft stream, and its loss causes no election', async (t) => {
  const cluster = await startWithWorkers(3)
  const [stolen, other] = workersOf(cluster)
  const leader = cluster.leader!
  const term = leader.store.member.leadership.term
  const { connections } = stolen!.process!.core!
  const stream = connections.raftStreamTo(leader.machine.id, 'control', leader.store.member.id)
  await t.rejects(cluster.time.runUntilSettled(stream, timeoutMs), { name: 'StreamError' })
  other!.losePower()
  const isLost = (): boolean => recordOf(cluster, other!).status === 'lost'
  t.ok(await cluster.runUntil(isLost, timeoutMs), 'the machine without power is lost')
  t.equal(cluster.leader!.store.member.leadership.term, term, 'there was no election')
})

// Before you add a call here, make sure that its handler checks the arguments of a stolen worker. A daemon also has the
// three calls of `api/etcd/forward.ts`.
t.test('only the reviewed calls are open to restricted workers', async (t) => {
  const { leader } = await startWithWorkers(1)
  const { calls } = leader!.machine.process!.core!.handlers
  const open = calls.filter(({ callers }) => callers === 'all').map(({ name }) => name)
  t.same(open.toSorted(), [
    'api.request',
    'api.request-body',
    'blob.listHeld',
    'blob.read',
    'certificate.open',
    'enrol.ask',
    'enrol.renew',
    'heartbeat.send',
    'identity.ask',
    'image.locate',
    'image.propose',
    'image.read',
    'job.mayStart',
    'job.needsReport',
    'job.report',
    'login.open',
    'logs.keep',
    'metrics.report',
    'overlay.unconfirmed',
    'own-image.describe',
    'registry.open',
    'report.send',
    'secret.open',
    'store.propose',
    'store.range',
    'store.view',
    'store.watch',
    'volume.archive',
    'volume.describe',
    'volume.last-round',
    'volume.read',
    'volume.send',
  ])
})
