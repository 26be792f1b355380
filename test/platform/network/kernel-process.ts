/**
 * Runs in a network namespace in place of the node. Each line of input is a call in JSON. `change` runs a script, waits
 * for the kernel's notification, and prints its kind. `restore` restores forwarding for an address.
 */
import { execFileSync } from 'node:child_process'
import { EventEmitter, once } from 'node:events'
import { createInterface } from 'node:readline'
import { describeError } from '../../../src/base/errors.ts'
import { systemKernelNetwork } from '../../../src/platform/network/kernel-network.ts'

const directory = process.argv[2] ?? ''
const kernel = systemKernelNetwork(directory, directory)
const changes = new EventEmitter()
kernel.watch((change) => changes.emit('change', change))

async function run(call: string, argument: string): Promise<unknown> {
  if (call === 'restore') return kernel.restoreForwarding([argument])
  execFileSync('sh', ['-ec', argument])
  return (await once(changes, 'change'))[0]
}

for await (const line of createInterface({ input: process.stdin })) {
  const result = await run(...(JSON.parse(line) as [string, string])).catch(describeError)
  process.stdout.write(`${JSON.stringify(result)}\n`)
}
