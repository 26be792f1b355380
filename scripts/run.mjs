/**
 * `node scripts/run.mjs [--machine|--build] [--as-binary] FILE ARGS…`: sets up the project and runs one of its
 * files on the pinned Node. `--machine` also installs the Debian packages, and `--build` only those that the
 * builds need. `--as-binary` uses the V8 flags with which the binary runs `jangada daemon`.
 */
import { UserError, pinnedNode, run, runMain } from './lib/project.mjs'
import { daemonV8Flags, v8Flags } from './lib/binary.mjs'
import { setUp } from './lib/setup.mjs'
import { compileCache } from './lib/test-workers.mjs'

await runMain(async () => {
  const args = process.argv.slice(2)
  const takeOption = (option) => args[0] === option && args.shift() !== undefined
  const isBuild = takeOption('--build')
  const machine = isBuild || takeOption('--machine')
  const flags = takeOption('--as-binary') ? [...v8Flags, ...daemonV8Flags] : []
  if (args.length === 0) {
    throw new UserError('usage: node scripts/run.mjs [--machine|--build] [--as-binary] FILE ARGS…')
  }
  await setUp({ machine, tests: !isBuild, demo: !isBuild })
  const env = { NODE_COMPILE_CACHE: compileCache }
  return run(pinnedNode, [...flags, ...args], { signals: true, env })
})
