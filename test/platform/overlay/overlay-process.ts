/**
 * Runs in a network namespace in place of the node. It applies the configuration given as its argument. For each input
 * line, it checks whether the kernel still has that configuration. Then it applies the configuration again, with the
 * changes from the input line. It prints one line for each step.
 */
import { createInterface } from 'node:readline'
import type { NetworkTables, OverlayTables } from '../../../src/base/network/overlay.ts'
import { KernelOverlay } from '../../../src/platform/overlay/device.ts'

const tables = JSON.parse(process.argv[2] ?? '') as OverlayTables & NetworkTables
const overlay = new KernelOverlay('/tmp')
await overlay.applyNetworks(tables)
await overlay.apply(tables)
process.stdout.write('applied\n')
for await (const line of createInterface({ input: process.stdin })) {
  const isIntact = await overlay.isIntact()
  const changes = JSON.parse(line) as Partial<typeof tables>
  await overlay.apply({ ...tables, ...changes })
  if (changes.networks !== undefined) await overlay.applyNetworks({ ...tables, ...changes })
  await overlay.restoreExemptions()
  process.stdout.write(isIntact ? 'intact\n' : 'restored\n')
}
