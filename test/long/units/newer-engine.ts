/**
 * `npm run test:long -- newer-engine [--release CODENAME] [--containerd-images] [FILTER…|LONG-TEST]` runs the
 * real-engine tests, or one long test, with the Docker and containerd of another Debian release: by default forky
 * (Debian 14). Nothing is installed: the packages are mounted over /usr in a private mount namespace.
 * `--containerd-images` selects containerd's image store, which is the default since Docker 29.
 */
import { spawnSync } from 'node:child_process'
import path from 'node:path'
import { parseArgs } from 'node:util'
import { debianPrograms } from '../../bench/debian-programs.ts'
import { longTests } from '../list.ts'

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
  options: {
    'containerd-images': { type: 'boolean', default: false },
    release: { type: 'string', default: 'forky' },
  },
  allowPositionals: true,
})

/** Docker 26 does not know `--feature`. */
const imageStore = values['containerd-images'] ? '--feature containerd-snapshotter=true ' : ''

/** The hosts of a rack copy the computer's docker.service. $0 is the directory with the unpacked packages. */
const script = `
unit=usr/lib/systemd/system/docker.service
sed 's/dockerd /&${imageStore}/' "$0/$unit" >"$0/changed.service"
mount -t overlay -o "lowerdir=$0/usr:/usr" overlay /usr
mount --bind "$0/changed.service" /$unit
dockerd --version
containerd --version
exec "$@"`

// The computer's own runc stays, because the newer one needs a newer C library.
const programs = await debianPrograms(['docker.io', 'docker-cli', 'containerd'], values.release)
const filters = positionals.length > 0 ? positionals : testsOfEngines
const longTest = longTests.get(filters[0] ?? '')
const runner = path.join(import.meta.dirname, '../../../scripts/test.mjs')
const tests = [process.execPath, ...(longTest === undefined ? [runner, ...filters] : [longTest])]
const inNamespace = ['--mount', '--propagation=private', 'sh', '-ec', script, programs]
const { status } = spawnSync('unshare', [...inNamespace, ...tests], {
  stdio: 'inherit',
})
process.exitCode = status ?? 1
