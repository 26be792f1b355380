import { writeFileSync } from 'node:fs'
import t from 'tap'
import { KernelOverlay } from '../../../src/platform/overlay/device.ts'

t.test('a missing device has no routes, but a failed `ip` proves nothing', async (t) => {
  const programs = t.testdir()
  const overlay = new KernelOverlay(programs)
  t.same(await overlay.routedAddresses(), new Set())
  writeFileSync(`${programs}/ip`, '#!/bin/sh\nkill -KILL $$\n', { mode: 0o755 })
  process.env['PATH'] = `${programs}:${process.env['PATH']}`
  await t.rejects(overlay.routedAddresses(), { code: 'JGD_COMMAND_FAILED' })
})
