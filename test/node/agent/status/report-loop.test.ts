import { JangadaError } from '../../../../src/base/errors.ts'
import { silentLog } from '../fixture.ts'
import { machineId } from '../../../../src/base/ids.ts'
import { textMax } from '../../../../src/core/records/fields.ts'
import { ReportLoop } from '../../../../src/node/agent/status/report-loop.ts'
import { Reports } from '../../../../src/node/agent/status/reports.ts'
import { acceptReports, type UnitReport } from '../../../../src/node/replica/report-messages.ts'
import { sleep } from '../../../../src/ports/clock.ts'
import { SimulatedClock, SimulatedTime } from '../../../sim/ports/clock.ts'
import { SeededRandom } from '../../../support/random.ts'
import { runningState } from '../../../support/unit-state.ts'
import t from 'tap'

function startLoop({ id = 'a', readyCount = 3 } = {}) {
  const time = new SimulatedTime(new SeededRandom(1))
  const clock = new SimulatedClock(time, new SeededRandom(1))
  const own = machineId(id.repeat(32))
  const leader = { term: 1, delayMs: 1, refuses: false }
  const reports = new Reports()
  const sent: UnitReport[] = []
  const loop = new ReportLoop({
    machineId: own,
    processId: 'p',
    bootId: async () => 'boot',
    clock,
    log: silentLog,
    signal: new AbortController().signal,
    machines: { readyCount },
    reports,
    sendReports: async (_voter, batch) => {
      const { term, delayMs, refuses } = leader
      sent.push(...batch.reports)
      await sleep(clock, delayMs)
      if (refuses) throw new JangadaError('JGD_OVERLOADED', 'too busy')
      return { term }
    },
  })
  const change = (unit: string, restarts = 0): void => {
    reports.set({ ...runningState(unit, own), restarts }, clock.monotonicMs())
    loop.sendSoon()
  }
  /** The number of reports since the last call. */
  const countIn = async (ms: number): Promise<number> => {
    for (let passedMs = 0; passedMs < ms; passedMs += 250) {
      loop.onHeartbeatAnswered(own, leader.term)
      await time.runFor(250)
    }
    return sent.splice(0).length
  }
  return { leader, change, countIn }
}

t.test('each change is reported at most once, however slow the answers are', async (t) => {
  for (const delayMs of [10, 300, 800, 1200, 10_000]) {
    const { leader, change, countIn } = startLoop({ readyCount: 300 })
    leader.delayMs = delayMs
    let count = 0
    for (const restarts of [0, 1]) {
      for (let unit = 0; unit < 20; unit += 1) change(`web@${unit}.service`, restarts)
      count += await countIn(1000)
    }
    t.equal(count + (await countIn(28_000)), 2 * 20, `${delayMs} ms`)
  }
})

t.test('a refused report is repeated with growing pauses, until it is taken', async (t) => {
  const { leader, change, countIn } = startLoop({ readyCount: 1000 })
  leader.refuses = true
  change('web.service')
  await countIn(10_000)
  t.equal(await countIn(17_000), 4)
  leader.refuses = false
  t.equal(await countIn(20_000), 1)
})

t.test('a new leader gets all states, and they are repeated every ten seconds', async (t) => {
  const { leader, change, countIn } = startLoop()
  change('web.service')
  t.equal(await countIn(2000), 1)
  leader.term = 2
  t.equal(await countIn(2000), 1)
  t.equal(await countIn(20_000), 2)
})

t.test('the late answer of a deposed leader does not count', async (t) => {
  const { leader, change, countIn } = startLoop({ readyCount: 1 })
  leader.delayMs = 2000
  change('web.service')
  await countIn(500)
  leader.term = 2
  t.equal(await countIn(5000), 1)
})

t.test('the machines of a large cluster take turns to report to a new leader', async (t) => {
  const seconds: number[] = []
  for (const id of ['1', '2', '3', '4', '5']) {
    const { leader, change, countIn } = startLoop({ id, readyCount: 1000 })
    change('web.service')
    await countIn(11_000)
    leader.term = 2
    for (let second = 0; second < 11; second += 1)
      if ((await countIn(1000)) > 0) seconds.push(second)
  }
  t.equal(seconds.length, 5)
  t.ok(new Set(seconds).size >= 3, String(seconds))
})

t.test('an agent splits long states among batches, so that a member drops none', async (t) => {
  const reports = new Reports()
  const units = Array.from({ length: 200 }, (_, at) => `web@${at}.service`)
  // The longest texts that an agent writes, with the characters that are longest in JSON.
  const texts = { message: '\u001b'.repeat(textMax), image: 'x'.repeat(textMax) }
  for (const unit of units)
    reports.set({ ...runningState(unit, machineId('a'.repeat(32))), ...texts }, 0)
  let received = 0
  for (let batch = 0; batch < 10; batch += 1) {
    const due = reports.reportsToSend(0, 1)
    received += acceptReports(due).length
    reports.markAcknowledged(due)
  }
  t.equal(received, units.length)
})
