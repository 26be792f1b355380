import { readFileSync } from 'node:fs'
import t from 'tap'
import { dockerFlags, longFlag, shortFlag } from '../../../../src/core/units/docker/flags.ts'
import { dockerRun } from '../helpers.ts'

/** Each flag with its one-letter short form and the type of its value, from the help text of Docker 20.10. */
const listed = readFileSync(new URL('docker-run-20.10-flags.txt', import.meta.url), 'utf8')
  .trim()
  .split('\n')
  .map((line) => {
    const match = /^(?:-(\w), )?--([a-z0-9-]+)(?: (\S+))?$/.exec(line)
    return { short: match?.[1], name: match?.[2] ?? line, takes: match?.[3] }
  })

/**
 * A sample value for each flag that is passed through to the container. Each value changes the container's
 * configuration.
 */
const values: Readonly<Record<string, string>> = {
  'add-host': 'db:10.0.0.1',
  'blkio-weight': '300',
  'blkio-weight-device': '/dev/sda:300',
  'cap-add': 'SYS_ADMIN',
  'cap-drop': 'ALL',
  'cgroup-parent': '/parent',
  cgroupns: 'private',
  'cpu-period': '100000',
  'cpu-quota': '50000',
  'cpu-rt-period': '1000',
  'cpu-rt-runtime': '900',
  'cpu-shares': '512',
  cpus: '1.5',
  'cpuset-cpus': '0-1',
  'cpuset-mems': '0',
  device: '/dev/fuse',
  'device-cgroup-rule': 'c 1:3 r',
  'device-read-bps': '/dev/sda:1m',
  'device-read-iops': '/dev/sda:10',
  'device-write-bps': '/dev/sda:1m',
  'device-write-iops': '/dev/sda:10',
  dns: '9.9.9.9',
  'dns-option': 'ndots:2',
  'dns-search': 'example.org',
  domainname: 'example.org',
  entrypoint: '/bin/sh',
  env: 'A=1',
  'env-file': '/etc/web.env',
  expose: '80',
  gpus: 'all',
  'group-add': 'audio',
  'health-cmd': 'true',
  'health-interval': '5s',
  'health-retries': '3',
  'health-start-period': '5s',
  'health-timeout': '5s',
  hostname: 'web',
  ip: '10.0.0.9',
  ip6: '2001:db8::9',
  ipc: 'host',
  'kernel-memory': '64m',
  label: 'a=b',
  'label-file': '/etc/labels',
  link: 'db:db',
  'volumes-from': 'db:ro',
  'link-local-ip': '169.254.0.9',
  'log-driver': 'journald',
  'log-opt': 'tag=web',
  'mac-address': '92:d0:c6:0a:29:33',
  memory: '64m',
  'memory-reservation': '32m',
  'memory-swap': '-1',
  'memory-swappiness': '10',
  mount: 'type=tmpfs,dst=/t',
  network: 'host',
  'network-alias': 'www',
  'oom-score-adj': '100',
  pid: 'host',
  'pids-limit': '100',
  publish: '80:80',
  runtime: 'runc',
  'security-opt': 'no-new-privileges',
  'shm-size': '1g',
  'stop-signal': 'SIGINT',
  'stop-timeout': '5',
  'storage-opt': 'size=1G',
  sysctl: 'net.core.somaxconn=1',
  tmpfs: '/t',
  ulimit: 'nofile=1024',
  user: '1000',
  userns: 'host',
  uts: 'host',
  volume: '/a:/b',
  'volume-driver': 'local',
  workdir: '/srv',
}

/** Flags that have an effect only on a user-defined network. */
const needsNetwork = new Set(['ip', 'ip6', 'link-local-ip', 'network-alias'])

t.test('the table has each flag of `docker run` once, and no other flag', async (t) => {
  t.equal(listed.length, 96, 'the list is complete')
  t.same(
    dockerFlags.map((flag) => flag.name),
    listed.map((flag) => flag.name).toSorted(),
  )
  for (const { name, short, takes } of listed) {
    const flag = longFlag(name)
    t.equal(flag?.short, short, `--${name} has the letter that Docker gives it`)
    t.equal(
      flag?.takes,
      takes === undefined ? 'boolean' : 'value',
      `--${name} takes a value if and only if Docker's flag does`,
    )
    if (short !== undefined) t.equal(shortFlag(short), flag)
  }
})

for (const flag of dockerFlags) {
  const value = flag.takes === 'boolean' ? undefined : (values[flag.name] ?? 'x')
  const base = needsNetwork.has(flag.name) ? ['--network', 'backend'] : []
  const args = [`--${flag.name}`, ...(value === undefined ? [] : [value])]
  const resultWithoutFlag = dockerRun([...base, 'busybox'])
  const result = dockerRun([...base, ...args, 'busybox'])
  if (flag.handling.kind === 'passedToEngine') {
    t.notSame(result, resultWithoutFlag, `--${flag.name} changes the container`)
    t.notOk(Array.isArray(result), `--${flag.name} is accepted: ${JSON.stringify(result)}`)
  } else if (flag.handling.kind === 'refused') {
    t.same(result, [`--${flag.name}: ${flag.handling.reason}`], `--${flag.name} is refused by name`)
  }
}

t.test('emulated flags are accepted and do not change the container', async (t) => {
  t.same(
    dockerRun(['-d', '--rm', '--name', 'web', '--pull', 'never', 'busybox']),
    dockerRun(['busybox']),
  )
  t.same(dockerRun(['--pull', 'sometimes', 'busybox']), [
    '--pull: sometimes is not one of always, missing, never',
  ])
})

t.test('machine-specific, invalid and reserved values are refused', async (t) => {
  for (const args of [
    ['--network', 'container:'],
    ['--network', 'container:db', '--publish', '80:80'],
    ['--device', '/dev/snd*'],
    ['-v', './data:/data'],
    ['--env-file', 'web.env'],
    ['--network', 'a', '--network', 'host'],
    ['--network', 'a', '--network', 'name=a,alias=b'],
    ['--network', 'name=a,ip=10.0.0'],
    ['--ip', '10.0.0.1'],
    ['--label', 'jangada.unit=other.service'],
  ]) {
    t.ok(Array.isArray(dockerRun([...args, 'busybox'])), args.join(' '))
  }
})

t.test('all errors of a line are reported together', async (t) => {
  t.match(dockerRun(['--memory', 'x', '--cidfile', 'db', 'busybox']), [/^--memory/, /^--cidfile/])
})
