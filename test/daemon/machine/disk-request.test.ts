import { rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import t from 'tap'
import { pollForIdentity } from '../../../src/daemon/daemon.ts'
import { waitUntilDiskIsPrepared } from '../../../src/daemon/machine/disk-request.ts'
import type { Clock } from '../../../src/ports/clock.ts'

/** A clock whose timers call `onWait` and then fire immediately. */
function fastForwardClock(onWait: (nowMs: number) => void = () => undefined): Clock {
  let nowMs = 0
  return {
    monotonicMs: () => nowMs,
    wallMs: () => nowMs,
    after: (delayMs, fire) => {
      nowMs += delayMs
      onWait(nowMs)
      const timer = setImmediate(fire)
      return { cancel: () => clearImmediate(timer) }
    },
    atEndOfLoopTurn: (callback) => void setImmediate(callback),
  }
}

t.test('a node that restarts while its disk is being prepared waits for the disk', async (t) => {
  const file = path.join(t.testdir(), 'request.json')
  writeFileSync(file, '{}')
  let waits = 0
  const clock = fastForwardClock(() => {
    waits += 1
    if (waits === 3) rmSync(file)
  })
  await waitUntilDiskIsPrepared(clock, file)
  t.equal(waits, 3)
  writeFileSync(file, '{}')
  await t.rejects(waitUntilDiskIsPrepared(fastForwardClock(), file), { code: 'JGD_DISK_FAILED' })
})

t.test('pollForIdentity times out if no identity can be read', async (t) => {
  const { signal } = new AbortController()
  const found = await pollForIdentity(async () => undefined, fastForwardClock(), signal, 300_000)
  t.equal(found, undefined)
})
