/**
 * `npm run test:long -- image-stores [STORE…]` runs the tests of revisions, rollbacks, builds and copies with Debian 14's
 * Docker: with the classic image store, with containerd's, and on racks that have both. See `newer-engine.ts`.
 */
import { spawnSync } from 'node:child_process'
import path from 'node:path'

/** Each entry has the arguments of one run of `newer-engine`. */
const onSeveralHosts = [['moved-tags'], ['test/scenarios/compose']]
const onOneHost = [
  'test/contract/containers',
  'test/node/agent/images/real-gc',
  'test/platform/docker/private-registry',
]

const asked = process.argv.slice(2)
const newerEngine = path.join(import.meta.dirname, 'newer-engine.ts')
const results: string[] = []
for (const store of asked.length > 0 ? asked : ['mixed', 'containerd', 'classic']) {
  for (const tests of store === 'mixed' ? onSeveralHosts : [...onSeveralHosts, onOneHost]) {
    const words = [newerEngine, '--image-store', store, ...tests]
    const { status } = spawnSync(process.execPath, words, { stdio: 'inherit' })
    results.push(`${status === 0 ? 'passed' : 'FAILED'}  ${store}: ${tests.join(' ')}\n`)
    if (status !== 0) process.exitCode = 1
  }
}
process.stdout.write(results.join(''))
