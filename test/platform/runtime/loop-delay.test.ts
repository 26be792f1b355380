import { setTimeout as pause } from 'node:timers/promises'
import t from 'tap'
import { watchLoopDelay } from '../../../src/platform/runtime/loop-delay.ts'

const blockMs = 200
/**
 * `endWindow` returns the sixth-longest delay, so the loop must be blocked six times in a window. On a busy machine two
 * delays may merge into one, so the test blocks it a few more times.
 */
const blocksInWindow = 9
const windowsMax = 8

async function blockLoop(): Promise<void> {
  for (let count = 0; count < blocksInWindow; count += 1) {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, blockMs)
    await pause(30)
  }
}

t.test('an event loop that is blocked repeatedly reports the delay', async (t) => {
  const delay = watchLoopDelay()
  delay.setSampling(true)
  await pause(50)
  let reportedMs = 0
  for (let window = 0; window < windowsMax && reportedMs < blockMs * 0.9; window += 1) {
    await blockLoop()
    reportedMs = delay.endWindow(0)
  }
  delay.setSampling(false)
  t.ok(reportedMs >= blockMs * 0.9, `${reportedMs} ms`)
})

t.test('without sampling, only the timer that ends the windows counts', async (t) => {
  const delay = watchLoopDelay()
  await blockLoop()
  const reported = Array.from({ length: 6 }, () => delay.endWindow(70))
  t.same(reported, [0, 0, 0, 0, 0, 70])
})
