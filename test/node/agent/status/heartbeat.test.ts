/**
 * The heartbeats of a machine. An agent that restarts announces a planned
 * silence: a pause in its heartbeats during which the machine is not declared lost.
 */
import t from 'tap'
import { isActive } from '../../../../src/base/units/run.ts'
import type { UnitStateRecord } from '../../../../src/core/records/schemas/unit.ts'
import { Reports } from '../../../../src/node/agent/status/reports.ts'
import { assertPresent } from '../../../../src/base/assert.ts'
import { type MachineId, machineId } from '../../../../src/base/ids.ts'
import { JangadaError } from '../../../../src/base/errors.ts'
import * as keyspace from '../../../../src/core/records/keyspace.ts'
import {
  HeartbeatLoop,
  type HeartbeatLoopOptions,
} from '../../../../src/node/agent/status/heartbeat.ts'
import { sleep } from '../../../../src/ports/clock.ts'
import { SeededRandom } from '../../../support/random.ts'
import { SimulatedClock, SimulatedTime } from '../../../sim/ports/clock.ts'
import { runningState, runs } from '../../../support/unit-state.ts'
import { AgentFixture, ignoredMetrics, ownId, silentLog, sleepUnitLines } from '../fixture.ts'

const ids = [1, 2, 3, 4, 5].map((digit) => machineId(String(digit).repeat(32)))
const targets = ids.map((machine) => ({ machine }))

/** Runs only the loop, with five voters. By default it is that of a worker, whose order of the voters is `ids`. */
function startLoop(options: Partial<HeartbeatLoopOptions> = {}, known = targets) {
  const time = new SimulatedTime(new SeededRandom(1))
  const clock = new SimulatedClock(time, new SeededRandom(1))
  const voters = { term: 1, withLeader: ids, delayMs: 0 }
  const sent: { to: MachineId }[] = []
  const loop = new HeartbeatLoop({
    machineId: machineId('a'.repeat(24) + '0'.repeat(8)),
    processId: 'run',
    clock,
    log: silentLog,
    metrics: ignoredMetrics,
    machines: { readyCount: 6 },
    conditions: () => undefined,
    bootId: async () => 'boot',
    memberId: () => 0,
    onAnswered: () => undefined,
    onRegister: () => undefined,
    onDuplicateIdentity: () => undefined,
    onNewLeader: () => undefined,
    onAcknowledged: () => undefined,
    transport: {
      targets: () => known,
      send: async ({ machine: to }) => {
        sent.push({ to })
        if (voters.delayMs > 0) await sleep(clock, voters.delayMs)
        if (!voters.withLeader.includes(to)) throw new JangadaError('JGD_NOT_LEADER', 'no leader')
        return { term: voters.term, verdict: 'ok' }
      },
    },
    ...options,
  })
  void loop.run(new AbortController().signal)
  const sentIn = async (ms: number) => {
    await time.runFor(ms)
    return sent.splice(0)
  }
  const receiversIn = async (ms: number) => [...new Set((await sentIn(ms)).map(({ to }) => to))]
  return { voters, sentIn, receiversIn }
}

t.test('a voter sends to itself and to one other, in whatever order it knows them', async (t) => {
  for (const id of ids) {
    const chosen = await startLoop({ machineId: id }).receiversIn(1000)
    t.same([chosen.length, chosen[0]], [2, id])
    const known = [...targets.toReversed(), { machine: id }]
    t.same(await startLoop({ machineId: id }, known).receiversIn(1000), chosen)
  }
  t.same(await startLoop({}, []).receiversIn(1000), [])
})

t.test('a worker finds a voter that has a leader, and later returns to its own', async (t) => {
  const { voters, receiversIn } = startLoop()
  await receiversIn(1100)
  voters.withLeader = ids.slice(2)
  t.same(await receiversIn(1000), ids.slice(0, 3))
  t.same(await receiversIn(20_000), [ids[0], ids[2]])
  voters.withLeader = ids
  await receiversIn(500)
  t.same(await receiversIn(5000), [ids[0]])
})

t.test('a short election makes a worker connect to no further voter', async (t) => {
  const { voters, receiversIn } = startLoop()
  await receiversIn(1100)
  voters.withLeader = []
  await receiversIn(500)
  voters.withLeader = ids.slice(0, 1)
  await receiversIn(1000)
  voters.withLeader = ids
  t.same(await receiversIn(20_000), ids.slice(0, 2))
})

t.test('slower answers cause neither more heartbeats nor gaps', async (t) => {
  for (const delayMs of [10, 300, 800, 1200, 3500]) {
    const { voters, sentIn } = startLoop()
    voters.delayMs = delayMs
    await sentIn(10_100)
    const receivers = (await sentIn(30_000)).map(({ to }) => to)
    t.equal(receivers.filter((to) => to === ids[0]).length, 120, `${delayMs} ms`)
    t.ok(receivers.length <= 123, `${receivers.length} with those to the spare`)
  }
})

t.test('learners get heartbeats only while no voter answers', async (t) => {
  const known = targets.map((each, at) => ({ ...each, isLearner: at < 2 }))
  for (const options of [{}, { machineId: ids[1]! }]) {
    const { voters, receiversIn } = startLoop(options, known)
    t.notOk((await receiversIn(30_000)).some((id) => ids.indexOf(id) < 2))
    voters.withLeader = ids.slice(0, 1)
    t.ok((await receiversIn(3000)).includes(ids[0]!))
  }
})

t.test('the first heartbeat does not wait for the engine or the store', async (t) => {
  const fixture = new AgentFixture()
  fixture.engine.crash()
  fixture.store.isReachable = false
  fixture.agent.start()
  await fixture.time.runFor(1_000)
  t.equal(fixture.heartbeats[0]?.atMs, 0)
  t.match(fixture.heartbeats[0]?.heartbeat, { bootId: 'boot-1', memberId: 1, silentForMs: 0 })
  t.equal(fixture.heartbeats.length, 2 * 4 + 2, 'every 250 ms, to two voters')
})

t.test('if a voter does not answer, the agent sends its heartbeats to another voter', async (t) => {
  const fixture = new AgentFixture()
  const silent = new Set<string>()
  fixture.respondToHeartbeat = (to) =>
    silent.has(to)
      ? Promise.reject(new JangadaError('JGD_UNREACHABLE', 'no response'))
      : Promise.resolve({ term: 1, verdict: 'ok' })
  fixture.agent.start()
  await fixture.time.runFor(300)
  const usualVoter = fixture.heartbeats.at(-1)?.to as string
  silent.add(usualVoter)
  await fixture.time.runFor(600)
  const last = fixture.heartbeats.slice(-2).map(({ to }) => to)
  t.notOk(last.includes(usualVoter as never))
  t.ok(last.includes(ownId))
})

t.test('an agent sends no heartbeat after it has announced its stop', async (t) => {
  const fixture = new AgentFixture()
  fixture.agent.start()
  await fixture.time.runFor(1_000)
  // The voters answer slowly, and more heartbeats would be due meanwhile.
  fixture.respondToHeartbeat = () => new Promise(() => undefined)
  const stopped = fixture.agent.stop({ silentForMs: 15_000 })
  const before = fixture.heartbeats.length
  await fixture.time.runUntilSettled(stopped, 5_000)
  await fixture.time.runFor(2_000)
  const lastSilences = fixture.heartbeats
    .slice(before - 2)
    .map(({ heartbeat }) => heartbeat.silentForMs)
  t.same(
    lastSilences,
    [15_000, 15_000],
    'the announcement goes to two voters, and no later heartbeat revokes it',
  )
})

t.test(
  'when its machine shuts down, an agent announces its stop but no planned silence',
  async (t) => {
    const fixture = new AgentFixture()
    fixture.agent.start()
    await fixture.time.runFor(1_000)
    await fixture.time.runUntilSettled(fixture.agent.stop(), 5_000)
    t.match(fixture.heartbeats.at(-1)?.heartbeat, { silentForMs: 0, agentStops: true })
  },
)

t.test(
  'the announcement of a stop also goes to voters with many unanswered heartbeats',
  async (t) => {
    const fixture = new AgentFixture()
    fixture.respondToHeartbeat = () => new Promise(() => undefined)
    fixture.agent.start()
    await fixture.time.runFor(15_000)
    const before = fixture.heartbeats.length
    await fixture.time.runFor(2_000)
    t.equal(
      fixture.heartbeats.length,
      before,
      'each voter has 16 unanswered heartbeats, and gets no more',
    )
    await fixture.time.runUntilSettled(fixture.agent.stop({ silentForMs: 15_000 }), 5_000)
    const lastHeartbeats = fixture.heartbeats.slice(before)
    t.same(
      lastHeartbeats.map(({ to, heartbeat }) => [to, heartbeat.silentForMs]),
      fixture.voters.filter((voter) => voter !== ownId).map((voter) => [voter, 15_000]),
    )
  },
)

t.test('the announcement of a stop is repeated after a broken connection', async (t) => {
  const fixture = new AgentFixture()
  fixture.agent.start()
  await fixture.time.runFor(1_000)
  let failuresLeft = 2
  fixture.respondToHeartbeat = () => {
    failuresLeft -= 1
    return failuresLeft < 0
      ? Promise.resolve({ term: 5, verdict: 'ok' })
      : Promise.reject(new Error('the connection broke'))
  }
  const before = fixture.heartbeats.length
  await fixture.time.runUntilSettled(fixture.agent.stop({ silentForMs: 15_000 }), 1_000)
  const sent = fixture.heartbeats.slice(before).map(({ to }) => to)
  // One heartbeat to each voter, and a second one to the two whose first heartbeat failed.
  t.equal(sent.length, new Set(sent).size + 2)
})

t.test('a member that does not answer does not delay the announcement to the others', async (t) => {
  const fixture = new AgentFixture()
  fixture.agent.start()
  await fixture.time.runFor(1_000)
  const [silent, broken] = fixture.voters.filter((voter) => voter !== ownId)
  let attempts = 0
  fixture.respondToHeartbeat = (to) => {
    if (to === silent) return new Promise(() => undefined)
    if (to !== broken) return Promise.resolve({ term: 5, verdict: 'ok' })
    attempts += 1
    return attempts === 1
      ? Promise.reject(new Error('the connection broke'))
      : Promise.resolve({ term: 5, verdict: 'ok' })
  }
  await fixture.time.runUntilSettled(fixture.agent.stop({ silentForMs: 15_000 }), 1_000)
  t.equal(attempts, 2)
})

t.test('with a longer announcement timeout, the agent waits for slow members', async (t) => {
  const fixture = new AgentFixture()
  fixture.agent.start()
  await fixture.time.runFor(1_000)
  fixture.respondToHeartbeat = async () => {
    await new Promise<void>((resolve) => void fixture.time.after(500, resolve))
    return { term: 5, verdict: 'ok' }
  }
  const sinceMs = fixture.time.nowMs
  const stopping = fixture.agent.stop({ silentForMs: 15_000, announceTimeoutMs: 700 })
  await fixture.time.runUntilSettled(stopping, 1_000)
  t.equal(fixture.time.nowMs - sinceMs, 500)
})

t.test(
  'a changed unit state is sent immediately, not with the next regular heartbeat',
  async (t) => {
    const fixture = new AgentFixture()
    fixture.agent.start()
    await fixture.time.runFor(1_000)
    fixture.place('web.service', sleepUnitLines)
    await fixture.untilState('web.service', 'active/running')
    const sinceMs = fixture.time.nowMs
    await fixture.until('it is reported', () =>
      fixture.reports.some((report) => report.kind === 'state' && isActive(report.state)),
    )
    // The agent waits 20 ms for more changes, to send them together.
    t.ok(fixture.time.nowMs - sinceMs <= 21)
  },
)

t.test('responses from a deposed leader are ignored', async (t) => {
  const fixture = new AgentFixture()
  fixture.respondToHeartbeat = () => Promise.resolve({ term: 5, verdict: 'ok' })
  fixture.agent.start()
  await fixture.time.runFor(1_000)
  const acknowledged = fixture.agent.lastAckedSentAtMs
  t.ok(acknowledged !== undefined && acknowledged > 0)
  fixture.respondToHeartbeat = () => Promise.resolve({ term: 4, verdict: 'ok' })
  await fixture.time.runFor(5_000)
  t.ok((fixture.agent.lastAckedSentAtMs ?? Infinity) <= (acknowledged ?? 0) + 250)
})

t.test('a machine registers when it starts, and when the leader asks', async (t) => {
  const fixture = new AgentFixture()
  const machine = async () => {
    const { items } = await fixture.store.range({ key: keyspace.machines.key(ownId) }, 'local')
    return items[0] === undefined ? undefined : keyspace.machines.read(items[0])?.value
  }
  const readyEventCount = async (): Promise<number> =>
    (await fixture.events()).filter(({ kind }) => kind === 'machine.ready').length
  fixture.agent.start()
  await fixture.time.runFor(1_000)
  const record = assertPresent(await machine(), 'the record')
  t.match(record, {
    id: ownId,
    name: 'n1',
    status: 'ready',
    bootId: 'boot-1',
    cpus: 2,
    memoryBytes: 2 ** 31,
    architecture: 'amd64',
    liveRestore: true,
    roleCeiling: 'worker',
    metadata: { disk: 'ssd' },
  })
  t.equal(await readyEventCount(), 1)
  fixture.store.put(keyspace.machines.put({ ...record, status: 'lost' }, ownId))
  fixture.respondToHeartbeat = () => Promise.resolve({ term: 1, verdict: 'register' })
  await fixture.time.runFor(1_000)
  t.equal((await machine())?.status, 'ready')
  t.equal(await readyEventCount(), 2)
  await fixture.time.runFor(1_000)
  t.equal(await readyEventCount(), 2, 'a repeated registration writes no new event')
  await fixture.restartAgent()
  await fixture.time.runFor(1_000)
  t.equal(await readyEventCount(), 2, 'a restarted agent writes no new event')
  fixture.bootId = 'boot-2'
  await fixture.restartAgent()
  await fixture.time.runFor(1_000)
  t.equal(await readyEventCount(), 3, 'a reboot writes a new event')
})

t.test('an engine without live-restore causes one warning', async (t) => {
  const fixture = new AgentFixture({ liveRestore: false })
  fixture.agent.start()
  await fixture.time.runFor(1_000)
  fixture.engine.crash()
  await fixture.time.runFor(1_000)
  fixture.engine.restart()
  await fixture.time.runFor(1_000)
  const warnings = (await fixture.events()).filter(({ severity }) => severity === 'warning')
  t.match(warnings, [{ code: 'JGD_ENGINE_NO_LIVE_RESTORE', machine: ownId }])
  t.equal(warnings.length, 1)
})

t.test('the last heartbeat announces a planned silence of at most one minute', async (t) => {
  const fixture = new AgentFixture()
  fixture.agent.start()
  await fixture.time.runFor(1_000)
  await fixture.time.runUntilSettled(fixture.agent.stop({ silentForMs: 90_000 }), 1_000)
  const { length } = fixture.heartbeats
  t.equal(fixture.heartbeats.at(-1)?.heartbeat.silentForMs, 60_000)
  await fixture.time.runFor(5_000)
  t.equal(fixture.heartbeats.length, length)
})

t.test('unit states left in the store by a previous agent are reported as gone', async (t) => {
  const fixture = new AgentFixture()
  const state = runningState('old.service', ownId)
  fixture.store.put(keyspace.states.put(state, ownId, 'old.service'))
  fixture.agent.start()
  await fixture.until('it is reported', () =>
    fixture.reports.some((report) => report.kind === 'gone' && report.unit === 'old.service'),
  )
  t.same(fixture.agent.unitStates(), [])
})

t.test(
  'a large cluster repeats the states of active units less often than the others',
  async (t) => {
    const reports = new Reports()
    reports.set({ unit: 'active', run: runs.running } as UnitStateRecord, 0)
    reports.set({ unit: 'failed', run: runs.failed } as UnitStateRecord, 0)
    const sent: string[] = []
    for (let nowMs = 0; nowMs < 600_000; nowMs += 1000) {
      const due = reports.reportsToSend(nowMs, 2000)
      for (const report of due) if (report.kind === 'state') sent.push(report.state.unit)
      reports.markAcknowledged(due)
    }
    t.match(
      Object.groupBy(sent, (unit) => unit),
      { active: { length: 2 }, failed: { length: 60 } },
    )
  },
)
