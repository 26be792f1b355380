/**
 * `npm run test:long -- NAME [ARGUMENT…]` runs a test that takes too long to run for every change.
 * It builds the binary first, and uses the same V8 flags as the binary (scripts/lib/binary.mjs).
 */
import { spawnSync } from 'node:child_process'
import { runScript } from '../../rack/demo/scripts.ts'
import { longTests } from './list.ts'

const [name = '', ...rest] = process.argv.slice(2)
const file = longTests.get(name)
if (file !== undefined) {
  await runScript('build.mjs')
  // This test holds twenty busy nodes in one process. The young generation of a single node is too small for them.
  const flags = name === 'large-service' ? ['--max-semi-space-size=128'] : []
  const { status } = spawnSync(process.execPath, [...process.execArgv, ...flags, file, ...rest], {
    stdio: 'inherit',
  })
  process.exitCode = status ?? 1
} else {
  const names = [...longTests.keys()].toSorted()
  process.stderr.write(`usage: npm run test:long -- ${names.join('|')}\n`)
  process.exitCode = 2
}
