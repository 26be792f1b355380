import t from 'tap'
import { machineId } from '../../../src/base/ids.ts'
import { deadlines, fencingWaitMs } from '../../../src/core/liveness/deadlines.ts'
import {
  areManyLate,
  decideLost,
  type LivenessView,
  type MachineLiveness,
  SiteStart,
} from '../../../src/core/liveness/decide.ts'

const id = (n: number) => machineId(n.toString(16).padStart(32, '0'))
const silentMachine = (n: number, lastHeartbeatMs: number | undefined): MachineLiveness => ({
  id: id(n),
  lastHeartbeatMs,
  silentUntilMs: 0,
  isProbeUnanswered: true,
  pauseMs: 0,
  agentSilenceMs: 0,
})

const decide = (view: Omit<LivenessView, 'readyCount'> & Partial<LivenessView>) =>
  decideLost({ readyCount: view.machines.length, ...view })

t.test('deadlines grow with the cluster, and leave time to kill the old container first', (t) => {
  t.same(deadlines(3), {
    agentHeartbeatMs: 250,
    fenceMsMin: 2000,
    probeMs: 500,
    lostMs: 1000,
    hungMs: 4000,
  })
  t.same(deadlines(4000), {
    agentHeartbeatMs: 1000,
    fenceMsMin: 8000,
    probeMs: 2000,
    lostMs: 4000,
    hungMs: 16_000,
  })
  for (const machines of [0, 1, 3, 1000, 5000]) {
    const limits = deadlines(machines)
    for (const [timeoutMs, graceMs] of [
      [0, 0],
      [2000, 60_000],
      [10_000, 1000],
      [3_600_000, 0],
    ] as const) {
      // The agent's clock runs 1 % slow and the leader's 1 % fast: the worst case that is supported. The
      // fencer needs up to 750 ms to kill a container.
      const killedAtMs = (Math.max(limits.fenceMsMin, timeoutMs) + graceMs) * 1.01 + 750
      t.ok(
        fencingWaitMs(limits, { timeoutMs, graceMs }) / 1.01 > killedAtMs,
        'the old copy is dead before the new one starts',
      )
    }
  }
  t.end()
})

t.test('a machine is lost when it has been silent for lostMs, not before', (t) => {
  const view = { electedMs: 0, deadlines: deadlines(3), machines: [silentMachine(1, 10_000)] }
  const beforeDeadline = decide({ ...view, nowMs: 10_999 })
  t.same(beforeDeadline, { lost: [], postponed: [], nextCheckMs: 11_000 })
  t.same(decide({ ...view, nowMs: 11_000 }).lost, [id(1)])
  t.end()
})

t.test('the timeout is four times as long if the machine’s kernel answers a probe', (t) => {
  const machines = [{ ...silentMachine(1, 10_000), isProbeUnanswered: false }]
  const view = { electedMs: 0, deadlines: deadlines(3), machines }
  t.same(decide({ ...view, nowMs: 13_999 }), { lost: [], postponed: [], nextCheckMs: 14_000 })
  t.same(decide({ ...view, nowMs: 14_000 }).lost, [id(1)])
  t.end()
})

/** In a pause, the whole machine freezes and then resumes, as a virtual machine does during a snapshot. */
t.test('the timeout of a machine is three times its longest pause, capped at hungMs', (t) => {
  const lostAfterMs = (pauseMs: number): number => {
    const machines = [{ ...silentMachine(1, 10_000), pauseMs }]
    const { nextCheckMs = NaN } = decide({
      electedMs: 0,
      deadlines: deadlines(3),
      nowMs: 10_500,
      machines,
    })
    return nextCheckMs - 10_000
  }
  t.same([0, 800, 9000].map(lostAfterMs), [1000, 2400, 4000])
  t.end()
})

t.test('the timeout is three times the agent’s previous silence, capped at one minute', (t) => {
  const lostAfterMs = (agentSilenceMs: number): number => {
    const machines = [{ ...silentMachine(1, 10_000), isProbeUnanswered: false, agentSilenceMs }]
    const view = { electedMs: 0, deadlines: deadlines(3), nowMs: 10_500, machines }
    return (decide(view).nextCheckMs ?? NaN) - 10_000
  }
  t.same([0, 1000, 5000, 90_000].map(lostAfterMs), [4000, 4000, 15_000, 60_000])
  t.end()
})

t.test('the silence of a machine that has sent no heartbeat is counted from the election', (t) => {
  const view = { electedMs: 5000, deadlines: deadlines(3), machines: [silentMachine(1, undefined)] }
  t.same(decide({ ...view, nowMs: 5999 }).lost, [])
  t.same(decide({ ...view, nowMs: 6000 }).lost, [id(1)])
  t.end()
})

t.test(
  'silence counts from the election if a machine had already been silent for more than twice lostMs',
  (t) => {
    const view = {
      electedMs: 3_600_000,
      deadlines: deadlines(3),
      machines: [silentMachine(1, 5000)],
    }
    t.same(
      decide({ ...view, nowMs: 3_600_100 }).lost,
      [],
      'the machine is not lost yet, because another voter might have received a later heartbeat',
    )
    t.same(decide({ ...view, nowMs: 3_601_000 }).lost, [id(1)])
    t.end()
  },
)

t.test(
  'right after an election, the leader postpones a mass loss, but marks two silent machines as lost immediately',
  (t) => {
    const many = [1, 2, 3, 4, 5].map((n) => silentMachine(n, 8000))
    const view = { electedMs: 10_000, deadlines: deadlines(5), nowMs: 10_800 }
    const result = decide({ ...view, machines: many })
    t.same(result.lost, [])
    t.equal(result.postponed.length, 5)
    t.equal(result.nextCheckMs, 11_000)
    const two = decide({ ...view, machines: [...many.slice(0, 2), silentMachine(6, 10_050)] })
    t.equal(two.lost.length, 2, 'a power cut of the leader and one more machine is not a mass loss')
    const nextDecision = decide({ ...view, nowMs: 11_000, machines: many })
    t.equal(nextDecision.lost.length, 5, 'the five losses are no longer postponed')
    t.end()
  },
)

t.test('a new leader gives a machine that answers probes the whole timeout', async (t) => {
  const machines = [{ ...silentMachine(1, 8100), isProbeUnanswered: false }]
  const view = { electedMs: 10_000, deadlines: deadlines(3), machines }
  t.same(decide({ ...view, nowMs: 13_999 }).lost, [], 'a dead voter may have had later heartbeats')
  t.same(decide({ ...view, nowMs: 14_000 }).lost, [id(1)])
})

t.test('a machine is not lost during a planned silence', (t) => {
  const machines = [{ ...silentMachine(1, 0), silentUntilMs: 30_000 }]
  const view = { electedMs: 0, deadlines: deadlines(3), machines }
  t.same(decide({ ...view, nowMs: 29_999 }).lost, [])
  t.same(decide({ ...view, nowMs: 30_000 }).lost, [id(1)])
  t.end()
})

t.test('when many machines are late, only those that answer no probe are lost soon', async (t) => {
  const busy = Array.from({ length: 41 }, (_, n) => ({
    ...silentMachine(n + 2, 0),
    isProbeUnanswered: false,
  }))
  const machines = [silentMachine(1, 0), ...busy]
  t.same([areManyLate(machines, 200), areManyLate(machines.slice(0, -1), 200)], [true, false])
  const lostAt = (nowMs: number, manyLateAtMs: number): number =>
    decide({ nowMs, manyLateAtMs, electedMs: 0, deadlines: deadlines(200), machines }).lost.length
  t.same([lostAt(13_999, 10_000), lostAt(14_000, 10_000)], [1, 42], 'the rest gets time to return')
  t.same([lostAt(59_999, 59_999), lostAt(60_000, 60_000)], [1, 42], 'the limit is a minute')
})

t.test(
  'no machine is lost while a site starts, but one that stays off is lost a minute later',
  async (t) => {
    const start = new SiteStart()
    const late = Array.from({ length: 300 }, (_, at) => ({
      id: machineId(String(at).padStart(32, '0')),
      lastHeartbeatMs: undefined,
      silentUntilMs: 0,
      isProbeUnanswered: false,
      pauseMs: 0,
      agentSilenceMs: 0,
    }))
    const lostAt = (nowMs: number): number => {
      start.update(late, 300, nowMs)
      const { lastArrivalMs } = start
      return decide({
        nowMs,
        electedMs: 0,
        deadlines: deadlines(300),
        machines: late,
        readyCount: 300,
        lastArrivalMs,
      }).lost.length
    }
    let lostCount = lostAt(0)
    for (let second = 1; second < 300; second += 1) {
      late.pop()
      lostCount += lostAt(second * 1000)
    }
    t.same([lostCount, lostAt(358_000), lostAt(359_000)], [0, 0, 1])
  },
)
