/**
 * `npm run test:long -- NAME [ARGUMENT…]` runs a test that takes too long to run for every change.
 * It builds the binary first, and uses the same V8 flags as the binary (scripts/lib/binary.mjs).
 */
import { spawnSync } from 'node:child_process'
import { readdirSync } from 'node:fs'
import path from 'node:path'
import { runScript } from '../../src/tools/rack/demo/scripts.ts'

const names = readdirSync(import.meta.dirname)
  .filter((file) => file.endsWith('.ts') && file !== path.basename(import.meta.filename))
  .map((file) => file.replace(/\.ts$/, ''))
const [name = '', ...rest] = process.argv.slice(2)
if (names.includes(name)) {
  await runScript('build.mjs')
  const file = path.join(import.meta.dirname, `${name}.ts`)
  const { status } = spawnSync(process.execPath, [...process.execArgv, file, ...rest], {
    stdio: 'inherit',
  })
  process.exitCode = status ?? 1
} else {
  process.stderr.write(`usage: npm run test:long -- ${names.join('|')}\n`)
  process.exitCode = 2
}
