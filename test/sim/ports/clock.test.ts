/** Tests of the guarantees of virtual time. */
import t from 'tap'
import { SeededRandom } from '../../support/random.ts'
import { sleep } from '../../../src/ports/clock.ts'
import { SimulatedClock, SimulatedTime } from './clock.ts'

/**
 * Schedules ten simultaneous events, each with a follow-up event. Returns the order in which `seed` runs them.
 */
async function eventOrder(seed: number): Promise<string> {
  const time = new SimulatedTime(new SeededRandom(seed))
  const log: string[] = []
  for (let i = 0; i < 10; i += 1) {
    time.after(1, () => {
      log.push(`${i}`)
      time.after(1, () => log.push(`${i}'`))
    })
  }
  await time.runFor(10)
  return log.join(' ')
}

t.test(
  'the same seed gives the same order of events, and another seed gives another order',
  async (t) => {
    t.equal(await eventOrder(1), await eventOrder(1))
    t.not(await eventOrder(1), await eventOrder(2))
  },
)

t.test('all promises of an event settle before the next event begins', async (t) => {
  const time = new SimulatedTime(new SeededRandom(1))
  const log: string[] = []
  const runSlowly = async (name: string): Promise<void> => {
    for (let i = 0; i < 100; i += 1) await Promise.resolve()
    log.push(`${name} ends`)
  }
  for (const name of ['a', 'b']) {
    time.after(5, () => {
      log.push(`${name} begins`)
      void runSlowly(name)
    })
  }
  await time.runFor(5)
  const [first, second] = log[0] === 'a begins' ? ['a', 'b'] : ['b', 'a']
  t.same(log, [`${first} begins`, `${first} ends`, `${second} begins`, `${second} ends`])
})

t.test('`runFor` skips a thousand hours, and the time is exact', async (t) => {
  const time = new SimulatedTime(new SeededRandom(1))
  const thousandHoursMs = 3_600_000_000
  await time.runFor(thousandHoursMs)
  t.equal(time.nowMs, thousandHoursMs)
})

t.test('`runUntil` returns false at its time limit', async (t) => {
  const time = new SimulatedTime(new SeededRandom(1))
  time.after(50, () => undefined)
  t.notOk(await time.runUntil(() => false, 20))
  t.equal(time.nowMs, 20)
  t.equal(time.pending, 1)
})

t.test('the timers of a paused process wait while its clock continues', async (t) => {
  const random = new SeededRandom(1)
  const time = new SimulatedTime(random)
  const clock = new SimulatedClock(time, random)
  const firedAtMs: number[] = []
  clock.after(10, () => firedAtMs.push(clock.monotonicMs()))
  const cancelled = clock.after(20, () => firedAtMs.push(-1))
  clock.pause()
  await time.runFor(1000)
  t.same(firedAtMs, [])
  cancelled.cancel()
  clock.resume()
  await time.runFor(1)
  t.same(firedAtMs, [1000])
})

t.test('the timers of a stopped process never fire', async (t) => {
  const random = new SeededRandom(1)
  const time = new SimulatedTime(random)
  const clock = new SimulatedClock(time, random)
  let hasFired = false
  const markFired = (): void => {
    hasFired = true
  }
  void sleep(clock, 10).then(markFired)
  clock.stop()
  void sleep(clock, 10).then(markFired)
  await time.runFor(100)
  t.notOk(hasFired)
})

t.test(
  'clocks with different rates drift apart, and a step changes only the wall clock',
  async (t) => {
    const random = new SeededRandom(1)
    const time = new SimulatedTime(random)
    const fastClock = new SimulatedClock(time, random, { rate: 1.01 })
    const slowClock = new SimulatedClock(time, random, { rate: 0.99 })
    await time.runFor(100_000)
    t.equal(Math.round(fastClock.monotonicMs() - slowClock.monotonicMs()), 2000)
    const wallMs = fastClock.wallMs()
    fastClock.stepWallClock(-5000)
    t.equal(fastClock.wallMs(), wallMs - 5000)
    t.equal(Math.round(fastClock.monotonicMs()), 101_000)
  },
)

t.test('a skip fires long timers once and in order, and short ones keep their delay', async (t) => {
  const hourMs = 3_600_000
  const time = new SimulatedTime(new SeededRandom(1))
  const clock = new SimulatedClock(time, new SeededRandom(1))
  const fired: number[] = []
  for (const delayMs of [3 * hourMs, hourMs, 60_000, 1000])
    clock.after(delayMs, () => fired.push(delayMs))
  time.skip(2 * hourMs)
  t.same([clock.monotonicMs(), clock.uptimeMs(), clock.wallMs()], [0, 2 * hourMs, time.wallMs])
  t.equal(new SimulatedClock(time, new SeededRandom(1)).wallMs(), time.wallMs)
  await time.runFor(hourMs - 1)
  t.same(fired, [60_000, hourMs, 1000])
  await time.runFor(1)
  t.equal(fired.at(-1), 3 * hourMs)
})
