/** Tests that every implementation of `ports/Clock` must pass. */
import type { Test } from 'tap'
import { sleep } from '../../src/ports/clock.ts'
import type { Clock } from '../../src/ports/clock.ts'

export interface ClockFixture {
  readonly clock: Clock
  /** Lets time pass until `promise` settles. With a real clock, this just waits. */
  readonly run: <T>(promise: Promise<T>) => Promise<T>
}

export function clockContract(t: Test, makeFixture: () => ClockFixture): void {
  t.test('a timer fires once, and never early', async (t) => {
    const { clock, run } = makeFixture()
    for (const delayMs of [0, 0.4, 1, 3.7, 12]) {
      const startMs = clock.monotonicMs()
      let fired = 0
      await run(
        new Promise<void>((resolve) => {
          clock.after(delayMs, () => {
            fired += 1
            resolve()
          })
        }),
      )
      t.ok(clock.monotonicMs() - startMs >= delayMs, `${delayMs} ms`)
      await run(sleep(clock, 5))
      t.equal(fired, 1)
    }
  })

  t.test('timers fire in the order of their deadlines', async (t) => {
    const { clock, run } = makeFixture()
    const order: number[] = []
    // Retry if the process pauses between these calls, because that could reorder the deadlines.
    for (;;) {
      const startMs = clock.monotonicMs()
      const timers = [40, 5, 20].map((delayMs) => clock.after(delayMs, () => order.push(delayMs)))
      if (clock.monotonicMs() - startMs < 5) break
      for (const timer of timers) timer.cancel()
    }
    await run(sleep(clock, 60))
    t.same(order, [5, 20, 40])
  })

  t.test('a cancelled timer never fires, and cancelling twice is harmless', async (t) => {
    const { clock, run } = makeFixture()
    let fired = false
    const timer = clock.after(1, () => {
      fired = true
    })
    timer.cancel()
    timer.cancel()
    await run(sleep(clock, 10))
    t.notOk(fired)
  })

  t.test('monotonic time never goes back, and wall time is a plausible date', async (t) => {
    const { clock, run } = makeFixture()
    const startMs = clock.monotonicMs()
    await run(sleep(clock, 2))
    t.ok(clock.monotonicMs() > startMs)
    t.ok(clock.wallMs() > Date.UTC(2024, 0), 'wall time is in milliseconds since 1970')
  })

  runsAtEndOfTurn(t, makeFixture)

  endsAbortedSleep(t, makeFixture)
  t.end()
}

function runsAtEndOfTurn(t: Test, makeFixture: () => ClockFixture): void {
  t.test(
    '`atEndOfLoopTurn` callbacks run after the current turn, once each and in order',
    async (t) => {
      const { clock, run } = makeFixture()
      const order: string[] = []
      await run(
        new Promise<void>((resolve) => {
          clock.after(1, () => {
            clock.atEndOfLoopTurn(() => {
              order.push('first')
              // This callback is added by another callback. It still runs at the end of the same turn.
              clock.atEndOfLoopTurn(() => {
                order.push('third')
                resolve()
              })
            })
            clock.atEndOfLoopTurn(() => order.push('second'))
            order.push('turn')
          })
        }),
      )
      await run(sleep(clock, 2))
      t.same(order, ['turn', 'first', 'second', 'third'])
    },
  )
}

function endsAbortedSleep(t: Test, makeFixture: () => ClockFixture): void {
  t.test('an aborted sleep ends immediately', async (t) => {
    const { clock, run } = makeFixture()
    const aborted = new AbortController()
    const hourMs = 3_600_000
    const sleeping = sleep(clock, hourMs, aborted.signal)
    clock.after(1, () => aborted.abort())
    await run(sleeping)
    t.ok(clock.monotonicMs() < hourMs)
    await run(sleep(clock, hourMs, aborted.signal))
  })
}
