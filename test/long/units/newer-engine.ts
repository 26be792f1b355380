/**
 * `npm run test:long -- newer-engine [--containerd-images] [FILTER…]` runs the real-engine tests with Debian 14's
 * Docker and containerd. Nothing is installed: the packages are mounted over /usr in a private mount namespace.
 * `--containerd-images` selects containerd's image store, which is the default since Docker 29.
 */
import { spawnSync } from 'node:child_process'
import path from 'node:path'
import { parseArgs } from 'node:util'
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

const { values, positionals } = parseArgs({
  options: { 'containerd-images': { type: 'boolean', default: false } },
  allowPositionals: true,
})

/** The hosts of a rack copy the computer's docker.service. $0 is the directory with the unpacked packages. */
const script = `
unit=usr/lib/systemd/system/docker.service
sed 's/dockerd /&--feature containerd-snapshotter=${values['containerd-images']} /' "$0/$unit" >"$0/changed.service"
mount -t overlay -o "lowerdir=$0/usr:/usr" overlay /usr
mount --bind "$0/changed.service" /$unit
dockerd --version
containerd --version
exec "$@"`

// The computer's own runc stays, because the newer one needs a newer C library.
const programs = await debianPrograms(['docker.io', 'docker-cli', 'containerd'], 'forky')
const filters = positionals.length > 0 ? positionals : testsOfEngines
const tests = [process.execPath, path.join(import.meta.dirname, '../../../scripts/test.mjs')]
const inNamespace = ['--mount', '--propagation=private', 'sh', '-ec', script, programs]
const { status } = spawnSync('unshare', [...inNamespace, ...tests, ...filters], {
  stdio: 'inherit',
})
process.exitCode = status ?? 1
