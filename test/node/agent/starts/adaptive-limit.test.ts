import t from 'tap'
import {
  AdaptiveStartLimit,
  concurrentStartsMax,
} from '../../../../src/node/agent/starts/adaptive-limit.ts'
import type { Clock } from '../../../../src/ports/clock.ts'

function createFixture() {
  let nowMs = 0
  const clock = { monotonicMs: () => nowMs } as Clock
  const limit = new AdaptiveStartLimit(clock)
  const start = (tookMs: number, hasStarted = true): Promise<boolean> =>
    limit.run(async () => {
      nowMs += tookMs
      return hasStarted
    })
  /** How many starts the limit allows at the same time. */
  const countConcurrent = async (): Promise<number> => {
    let running = 0
    let finish = (): void => undefined
    const finished = new Promise<void>((resolve) => (finish = resolve))
    const all = Array.from({ length: 8 }, () =>
      limit.run(async () => {
        running += 1
        await finished
        return false
      }),
    )
    await new Promise((resolve) => setImmediate(resolve))
    const count = running
    finish()
    await Promise.all(all)
    return count
  }
  return { limit, start, countConcurrent }
}

t.test('a slow start halves the limit N, and N quick starts raise it by one', async (t) => {
  const { start, countConcurrent } = createFixture()
  t.equal(await countConcurrent(), concurrentStartsMax)
  await start(10_000)
  t.equal(await countConcurrent(), 2)
  await start(10_000)
  t.equal(await countConcurrent(), 1)
  await start(10_000)
  t.equal(await countConcurrent(), 1, 'never less than one')
  await start(6000)
  t.equal(await countConcurrent(), 1, 'a start of medium duration changes nothing')
  await start(1000)
  t.equal(await countConcurrent(), 2)
  await start(1000)
  t.equal(await countConcurrent(), 2)
  await start(1000)
  t.equal(await countConcurrent(), 3)
})

t.test('starts that were cancelled or did not happen do not change the limit', async (t) => {
  const { limit, start, countConcurrent } = createFixture()
  await start(10_000)
  await start(10_000)
  for (let n = 0; n < 10; n += 1) {
    await t.rejects(limit.run(() => Promise.reject(new Error('cancelled'))))
    await start(0, false)
  }
  t.equal(await countConcurrent(), 1)
  await limit.run(async () => true)
  t.equal(await countConcurrent(), 2)
})
