import { mock } from 'node:test'
import t from 'tap'
import { SharedBandwidth } from '../../../src/platform/limits/shared-bandwidth.ts'

/** Advances the time by 10 ms, which allows 2 slices at a rate of 200 slices per second. */
async function tick(): Promise<void> {
  mock.timers.tick(10)
  await new Promise((resolve) => setImmediate(resolve))
}

t.test('responses take turns, and send no more than the limit', async (t) => {
  mock.timers.enable({ apis: ['setInterval'] })
  t.teardown(() => mock.timers.reset())
  const bandwidth = new SharedBandwidth(200)
  const sent: string[] = []
  const send = async (response: string, slices: number): Promise<void> => {
    for (let count = 0; count < slices; count += 1) {
      await bandwidth.takeTurn(() => false)
      sent.push(response)
    }
  }
  const all = Promise.all([send('a', 3), send('b', 3), send('c', 1)])
  await tick()
  t.same(
    sent,
    ['a', 'b', 'c', 'a'],
    'a new client waits for at most one slice of each other client',
  )
  await tick()
  t.same(sent.slice(4), ['b', 'a'])
  await tick()
  t.same(sent.slice(6), ['b'])
  await all
})

t.test('bandwidth that was not used earlier cannot be used later', async (t) => {
  mock.timers.enable({ apis: ['setInterval'] })
  t.teardown(() => mock.timers.reset())
  const bandwidth = new SharedBandwidth(200)
  await bandwidth.takeTurn(() => false)
  for (let count = 0; count < 10; count += 1) await tick()
  let sent = 0
  for (let count = 0; count < 5; count += 1) {
    void bandwidth
      .takeTurn(() => false)
      .then(() => {
        sent += 1
      })
  }
  await new Promise((resolve) => setImmediate(resolve))
  t.equal(sent, 2)
})

t.test('clients that have disconnected take no turns from others', async (t) => {
  mock.timers.enable({ apis: ['setInterval'] })
  t.teardown(() => mock.timers.reset())
  const bandwidth = new SharedBandwidth(200)
  for (let count = 0; count < 100; count += 1) void bandwidth.takeTurn(() => true)
  let isSent = false
  void bandwidth
    .takeTurn(() => false)
    .then(() => {
      isSent = true
    })
  await tick()
  t.ok(isSent)
})
