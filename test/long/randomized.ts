/**
 * Runs the randomized tests with their full number of runs. `npm run test:unit` does fewer runs.
 *
 *     npm run test:long -- randomized
 */
import { spawnSync } from 'node:child_process'
import { readSources, root } from '../tidy/source.ts'

const files = readSources('test', '.test.ts')
  .filter(({ imports }) => imports.some(({ from }) => from.endsWith('/run-count.ts')))
  .map(({ path }) => path)
const { status } = spawnSync(process.execPath, ['scripts/test.mjs', ...files], {
  cwd: root,
  stdio: 'inherit',
})
process.exitCode = status ?? 1
