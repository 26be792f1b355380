/**
 * `npm run test:long -- newer-engine [--release CODENAME] [--image-store STORE] [FILTER…|LONG-TEST]` runs the
 * real-engine tests, or one long test, with the Docker and containerd of another Debian release: by default forky
 * (Debian 14). Nothing is installed: the packages are mounted over /usr in a private mount namespace.
 *
 * STORE is `classic`, `containerd` (the default since Docker 29) or `mixed`, where n2, n4 and n6 have the classic store,
 * and the other hosts containerd's.
 */
import { spawnSync } from 'node:child_process'
import { writeFile } from 'node:fs/promises'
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
    'image-store': { type: 'string', default: 'classic' },
    release: { type: 'string', default: 'forky' },
  },
  allowPositionals: true,
})

/** The hosts that have the classic store, as a pattern of the shell. */
const classicHosts = { classic: '*', containerd: 'none', mixed: 'n[246]' }[values['image-store']]
if (classicHosts === undefined) throw new Error('--image-store is classic, containerd or mixed')

/** Takes the place of `dockerd` in docker.service. Docker 26 does not know `--feature`, so the classic store gets no flag. */
const startEngine = `#!/bin/sh
case $(uname -n) in
${classicHosts}) exec /usr/sbin/dockerd "$@" ;;
*) exec /usr/sbin/dockerd --feature containerd-snapshotter=true "$@" ;;
esac`

/** The hosts of a rack copy the computer's docker.service. $0 is the directory with the unpacked packages. */
const script = `
unit=usr/lib/systemd/system/docker.service
store=${values['image-store']}
sed "s|/usr/sbin/dockerd |$0/$store.sh |" "$0/$unit" >"$0/$store.service"
mount -t overlay -o "lowerdir=$0/usr:/usr" overlay /usr
mount --bind "$0/$store.service" /$unit
dockerd --version
containerd --version
exec "$@"`

// The computer's own runc stays, because the newer one needs a newer C library.
const programs = await debianPrograms(['docker.io', 'docker-cli', 'containerd'], values.release)
await writeFile(path.join(programs, `${values['image-store']}.sh`), startEngine, { mode: 0o755 })
const filters = positionals.length > 0 ? positionals : testsOfEngines
const longTest = longTests.get(filters[0] ?? '')
const runner = path.join(import.meta.dirname, '../../../scripts/test.mjs')
const tests = [process.execPath, ...(longTest === undefined ? [runner, ...filters] : [longTest])]
const inNamespace = ['--mount', '--propagation=private', 'sh', '-ec', script, programs]
const { status } = spawnSync('unshare', [...inNamespace, ...tests], {
  stdio: 'inherit',
})
process.exitCode = status ?? 1
