import t from 'tap'
import { atNextTick, Sleeper, untilTickMs } from '../../src/ports/clock.ts'
import { SeededRandom } from '../support/random.ts'
import { SimulatedClock, SimulatedTime } from '../sim/ports/clock.ts'

const limitMs = 10_000

function createSleeper() {
  const time = new SimulatedTime(new SeededRandom(1))
  const stop = new AbortController()
  const sleeper = new Sleeper(new SimulatedClock(time, new SeededRandom(2)), stop.signal)
  const sleep = async (delayMs: number) => ({
    isWoken: await time.runUntilSettled(sleeper.sleep(delayMs), limitMs),
    atMs: time.nowMs,
  })
  return { time, stop, sleeper, sleep }
}

t.test('`wake` ends the pause that is in progress, and no later one', async (t) => {
  const { time, sleeper, sleep } = createSleeper()
  time.after(30, () => sleeper.wake())
  t.same(await sleep(100), { isWoken: true, atMs: 30 })
  t.equal(time.pending, 0, 'the timer is cancelled')
  sleeper.wake()
  t.same(await sleep(100), { isWoken: false, atMs: 130 })
})

t.test('an abort ends the pause that is in progress, and all later ones', async (t) => {
  const { time, stop, sleep } = createSleeper()
  time.after(30, () => stop.abort())
  t.same(await sleep(100), { isWoken: true, atMs: 30 })
  t.same(await sleep(100), { isWoken: true, atMs: 30 })
})

t.test('loops that began at different times wake together, once in each period', async (t) => {
  for (const [nowMs, dueMs] of [
    [0, 250],
    [17.5, 250],
    [249.5, 500],
    [250, 500],
    [1251, 1500],
  ] as const)
    t.equal(nowMs + untilTickMs({ monotonicMs: () => nowMs }, 250), dueMs)
})

t.test('work runs at the tick after a request, even one that comes during a run', async (t) => {
  const { time, stop } = createSleeper()
  const clock = new SimulatedClock(time, new SeededRandom(2))
  let runs = 0
  const request = atNextTick({ clock, signal: stop.signal }, 250, () => {
    runs += 1
    if (runs === 1) request()
  })
  request()
  t.equal(runs, 0)
  await time.runFor(limitMs)
  t.same([runs, time.pending], [2, 0])
  request()
  stop.abort()
  await time.runFor(limitMs)
  t.equal(runs, 2)
})
