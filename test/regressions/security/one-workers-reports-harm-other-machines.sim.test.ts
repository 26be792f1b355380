/**
 * A voter forwards the heartbeats of many machines in one frame, and the leader writes their unit states in one
 * transaction. The bugs: one worker's report could fail the frame or the transaction for all machines, and the leader
 * stored whatever the worker sent, for any unit.
 */
import t from 'tap'
import { fromUtf8 } from '../../../src/base/encoding/bytes.ts'
import { machines, states } from '../../../src/core/records/keyspace.ts'
import type { UnitReport } from '../../../src/node/replica/report-messages.ts'
import { SimulatedCluster } from '../../sim/cluster.ts'
import { putLeavingRecord, timeoutMs, write } from '../../sim/helpers/cluster-helpers.ts'
import { requestFrom, startUnit, unitFile } from '../../sim/helpers/unit-helpers.ts'
import { waitUntilUnitsRunExactlyOnce } from '../../sim/helpers/unit-helpers.ts'
import { stateMachineSafety } from '../../sim/invariants/state-machine-safety.ts'
import type { SimulatedMachine } from '../../sim/machine.ts'
import { runs } from '../../support/unit-state.ts'

const shape = { machines: 5, voters: 3, workers: 2 } as const
const cluster = new SimulatedCluster({ seed: 5, shape, invariants: [stateMachineSafety] })
await cluster.start()
const [worker, other] = cluster.machines.filter(({ spec }) => spec.roleCeiling === 'worker') as [
  SimulatedMachine,
  SimulatedMachine,
]
const leader = cluster.leader!.machine
const follower = cluster.machines.find(
  (each) => each !== leader && each.spec.roleCeiling === 'voter',
)!
await startUnit(cluster, 'other.service', unitFile(`MachineID=${other.id}`))
await waitUntilUnitsRunExactlyOnce(cluster, 'other.service')
/** Units that are leaving the worker, which may therefore report on them. */
const ownUnits = Array.from({ length: 120 }, (_, at) => `own@${at}.service`)
await write(cluster, ...ownUnits.map((unit) => putLeavingRecord(worker.id, unit)))
await cluster.runFor(1000)

const storedText = ({ id }: SimulatedMachine, unit: string): string =>
  fromUtf8(cluster.records.get(states.key(id, unit))?.value ?? new Uint8Array())
const example: object = JSON.parse(storedText(other, 'other.service'))
const report = (unit: string, fields: object): object => ({
  kind: 'state',
  state: { ...example, unit, ...fields },
})

const { relay, reportRelay } = follower.process!.core!
const position = { run: 'r', sequence: 1 }

/** Hands a heartbeat to the follower. Those of one moment share a frame. Resolves with the verdict, or `refused`. */
const sendHeartbeat = ({ id, bootId }: SimulatedMachine, fields = {}): Promise<string> =>
  relay
    .receive(id, { position, bootId, memberId: 0, silentForMs: 0, ...fields })
    .then(({ verdict }) => verdict)
    .catch(() => 'refused')

const send = ({ id, bootId }: SimulatedMachine, reports: object[]): Promise<string> =>
  reportRelay
    .receive(id, { position, bootId, reports: reports as UnitReport[] })
    .then(() => 'ok')
    .catch(() => 'refused')

/** Sends the worker's batches, and one of the other machine behind them. Returns the last two outcomes. */
async function sendTogether(message: string, batches: object[][]): Promise<string[]> {
  const all = Promise.all([
    ...batches.map((reports) => send(worker, reports)),
    send(other, [report('other.service', { message })]),
  ])
  const outcomes = await cluster.time.runUntilSettled(all, timeoutMs)
  await cluster.runFor(300)
  return outcomes.slice(-2)
}

const padding = (bytes: number): string => 'x'.repeat(bytes)
/** JSON needs six bytes for each of these characters. */
const escapes = '\u0001'.repeat(1024)

const cases: Readonly<Record<string, object[][]>> = {
  'a field that JSON cannot hold': [[report('own@0.service', { note: 2n ** 63n })]],
  'a state that exceeds a value of the store': [
    [report('own@0.service', { note: padding(1_100_000) })],
  ],
  'states that together exceed a transaction': Array.from({ length: 8 }, (_, at) =>
    ownUnits
      .slice(15 * at, 15 * at + 15)
      .map((unit) => report(unit, { message: escapes, image: escapes, systemdSub: padding(1024) })),
  ),
  'a state that is invalid': [[report('own@0.service', { restarts: -1 })]],
  'a name that is no valid key': [[{ kind: 'gone', unit: 'a/b' }]],
  'batches that together exceed a frame': Array.from({ length: 3 }, () => [
    report('own@0.service', { note: padding(6_000_000) }),
  ]),
}

for (const [name, batches] of Object.entries(cases)) {
  await t.test(`another machine is not affected by ${name}`, async (t) => {
    t.same(await sendTogether(name, batches), ['ok', 'ok'])
    t.match(storedText(other, 'other.service'), name)
  })
}

await t.test('a flood is refused, and the messages of other machines are not', async (t) => {
  const flood = Array.from({ length: 5000 }, () => [])
  t.same(await sendTogether('', flood), ['refused', 'ok'])
  const verdicts = Promise.all([...flood.map(() => sendHeartbeat(worker)), sendHeartbeat(other)])
  t.same((await cluster.time.runUntilSettled(verdicts, timeoutMs)).slice(-2), ['refused', 'ok'])
})

await t.test('only the known fields of a report are stored', async (t) => {
  const addresses = [
    { address: '10.192.0.9', containerId: '0123456789ab', isReady: true, note: 'marker' },
  ]
  const state = report('own@0.service', { message: 'known', note: 'marker', addresses })
  const condition = { type: 'DiskPressure', status: true, reason: '', message: 'known' }
  const conditions = [{ ...condition, note: 'marker' }]
  await cluster.time.runUntilSettled(
    Promise.all([send(worker, [state]), sendHeartbeat(worker, { conditions })]),
    timeoutMs,
  )
  await cluster.runFor(300)
  for (const key of [states.key(worker.id, 'own@0.service'), machines.key(worker.id)]) {
    const versions = cluster.records.versionsSince(key, 0).flatMap((item) => item ?? [])
    const text = versions.map(({ value }) => fromUtf8(value)).join()
    t.match(text, '"message":"known"')
    t.notMatch(text, 'marker')
  }
})

await t.test('only the known fields of its own record are stored', async (t) => {
  const key = machines.key(worker.id)
  const { value, modRevision: to } = cluster.records.machines.items.get(key)!
  const writing = worker.process!.core!.store.transact({
    compare: [{ target: 'modRevision', key, is: '=', to }],
    then: [machines.put(Object.assign({ note: 'marker' }, value), worker.id)],
    otherwise: [],
  })
  t.ok((await cluster.time.runUntilSettled(writing, timeoutMs)).succeeded)
  await cluster.runFor(100)
  t.same(JSON.parse(fromUtf8(cluster.records.get(key)!.value)), value)
})

await t.test('the state of a unit that is placed elsewhere is not stored', async (t) => {
  await sendTogether('', [[report('other.service', { run: runs.failed })]])
  t.equal(storedText(worker, 'other.service'), '')
})

await t.test('a worker that reports a low feature level does not block a new CA', async (t) => {
  const record = cluster.records.machines.values.find(({ id }) => id === worker.id)!
  await write(cluster, machines.put({ ...record, featureLevel: 1 }, worker.id))
  const stop = { desired: 'loaded', stopGraceMs: 1000 }
  const stopped = await requestFrom(cluster, leader, 'POST', '/v1/units/other.service/state', stop)
  t.equal(stopped.status, 200, 'nor a stop with a timeout on another machine')
  t.equal((await requestFrom(cluster, leader, 'POST', '/v1/ca/rotation', {})).status, 200)
})
