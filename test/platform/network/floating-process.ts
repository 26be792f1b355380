/**
 * Runs in a network namespace in place of the node. Each line of input is a call in JSON: a method of `FloatingDevice`
 * with an address, or `apply` with the tables of the overlay. It prints one line with each result.
 */
import { createInterface } from 'node:readline'
import { describeError } from '../../../src/base/errors.ts'
import type { OverlayTables } from '../../../src/base/network/overlay.ts'
import { kernelFloatingDevice } from '../../../src/platform/network/floating-addresses.ts'
import { KernelOverlay } from '../../../src/platform/overlay/device.ts'
import type { FloatingDevice } from '../../../src/ports/network/floating-addresses.ts'

export type Call =
  | [Exclude<keyof FloatingDevice, 'watchSubnets' | 'restore'>, string]
  | ['restore', string[]]
  | ['apply', OverlayTables]

const device = kernelFloatingDevice(process.argv[2] ?? '')
const overlay = new KernelOverlay(process.argv[2] ?? '')
async function run(call: Call): Promise<unknown> {
  if (call[0] === 'apply') return overlay.apply(call[1])
  return call[0] === 'restore' ? device.restore(call[1]) : device[call[0]](call[1])
}
for await (const line of createInterface({ input: process.stdin })) {
  const result = await run(JSON.parse(line) as Call).catch(describeError)
  process.stdout.write(`${JSON.stringify(result ?? null)}\n`)
}
