/**
 * Runs the rack scenarios that `npm test` leaves out (`longScenarios` in scripts/lib/test-groups.mjs). `.ci/run` runs
 * most of them too.
 *
 *     npm run test:long -- scenarios [FILTER…]
 */
import { spawnSync } from 'node:child_process'
import { root } from '../tidy/source.ts'

const args = ['scripts/test.mjs', '--long', ...process.argv.slice(2)]
const { status } = spawnSync(process.execPath, args, { cwd: root, stdio: 'inherit' })
process.exitCode = status ?? 1
