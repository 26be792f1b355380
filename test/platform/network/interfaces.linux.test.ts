import os from 'node:os'
import t from 'tap'
import {
  cacheNetworkInterfaces,
  networkInterfaces,
  watchNetworkInterfaces,
} from '../../../src/platform/network/interfaces.ts'

t.test('the last list is used while the kernel gives none, and is read again soon', async (t) => {
  const last = networkInterfaces()
  let read = (): ReturnType<typeof os.networkInterfaces> => {
    throw new Error('too many open files')
  }
  t.capture(os, 'networkInterfaces', () => read())
  t.equal(networkInterfaces(), last)

  cacheNetworkInterfaces(t.testdir())
  const notified = new Promise<void>((resolve) => watchNetworkInterfaces(resolve))
  t.equal(networkInterfaces(), last)
  read = () => ({})
  // The cache's timers do not keep a process alive.
  const keepAlive = setInterval(() => undefined, 1000)
  await notified
  clearInterval(keepAlive)
  t.same(networkInterfaces(), {})
})
