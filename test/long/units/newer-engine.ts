/**
 * `npm run test:long -- newer-engine [FILTER…]` runs the tests of real engines with the Docker and containerd of Debian 14.
 * Nothing is installed: the packages are mounted over /usr in a private mount namespace.
 */
import { spawnSync } from 'node:child_process'
import path from 'node:path'
import { debianPrograms } from '../../bench/debian-programs.ts'

const testsOfEngines = [
  '.rack.test.ts',
  'test/scenarios/',
  'test/docs/real-',
  'test/node/agent/real-',
  'test/node/agent/images/real-',
  'test/contract/containers',
  'test/contract/docker-run',
  'test/platform/network/container-firewall',
  'test/platform/docker/private-registry',
  'test/systemd/',
]

// The computer's own runc stays, because the newer one needs a newer C library.
const programs = await debianPrograms(['docker.io', 'docker-cli', 'containerd'], 'forky')
const script = `mount -t overlay -o "lowerdir=$0/usr:/usr" overlay /usr
dockerd --version
containerd --version
exec "$@"`
const filters = process.argv.length > 2 ? process.argv.slice(2) : testsOfEngines
const tests = [process.execPath, path.join(import.meta.dirname, '../../../scripts/test.mjs')]
const inNamespace = ['--mount', '--propagation=private', 'sh', '-ec', script, programs]
const { status } = spawnSync('unshare', [...inNamespace, ...tests, ...filters], {
  stdio: 'inherit',
})
process.exitCode = status ?? 1
