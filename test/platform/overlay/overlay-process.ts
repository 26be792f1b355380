/**
 * Runs in a network namespace in place of the node. It applies the overlay configuration (`OverlayTables`) given as its
 * argument. For each input line, it checks whether the kernel still has that configuration. Then it applies the
 * configuration again, with any service ports from the input line. It prints one line for each step.
 */
import { createInterface } from 'node:readline'
import type { OverlayTables } from '../../../src/base/network/overlay.ts'
import { KernelOverlay } from '../../../src/platform/overlay/device.ts'

const tables = JSON.parse(process.argv[2] ?? '') as OverlayTables
const overlay = new KernelOverlay()
await overlay.apply(tables)
process.stdout.write('applied\n')
for await (const line of createInterface({ input: process.stdin })) {
  const isIntact = await overlay.isIntact()
  await overlay.apply({ ...tables, ...(JSON.parse(line) as Partial<OverlayTables>) })
  await overlay.restoreExemptions()
  process.stdout.write(isIntact ? 'intact\n' : 'restored\n')
}
