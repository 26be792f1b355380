/**
 * Runs shell commands in an empty network namespace, and prints a line of JSON after each. The line has the IPv4
 * addresses that `networkInterfaces` lists, and says whether they came from the kernel or from the cache. After a
 * command that ends in `# wakes`, it first waits for a listener to be called.
 */
import { execFileSync } from 'node:child_process'
import {
  cacheNetworkInterfaces,
  networkInterfaces,
  watchNetworkInterfaces,
} from '../../../src/platform/network/interfaces.ts'

const [codeDirectory = '', ...commands] = process.argv.slice(2)
cacheNetworkInterfaces(codeDirectory)
let previous = networkInterfaces()
for (const command of commands) {
  // Lets the calls for earlier commands pass.
  await new Promise(setImmediate)
  execFileSync('sh', ['-ec', command])
  if (command.endsWith('# wakes')) {
    const limit = setTimeout(() => process.exit(1), 30_000)
    await new Promise<void>(watchNetworkInterfaces)
    clearTimeout(limit)
  }
  const interfaces = networkInterfaces()
  const addresses = Object.entries(interfaces).flatMap(([name, all = []]) =>
    all
      .filter(({ family }) => family === 'IPv4')
      .map(({ address, mac }) => `${name} ${address} ${mac}`),
  )
  process.stdout.write(`${JSON.stringify({ addresses, isReadAgain: interfaces !== previous })}\n`)
  previous = interfaces
}
