import t from 'tap'
import { assert } from '../../../src/base/assert.ts'
import { dockerFlags } from '../../../src/core/units/docker/flags.ts'
import { privilegedSettings } from '../../../src/core/units/privileged-settings.ts'
import { parseContainerUnit } from '../../../src/core/units/container-unit.ts'

/** Each privileged setting as `line: setting`. */
function settingsOf(text: string, name = 'web.service'): readonly string[] {
  const parsed = parseContainerUnit(name, text)
  assert(parsed.ok, `${text}\n${JSON.stringify(parsed)}`)
  return privilegedSettings(parsed).map(({ line, setting }) => `${line}: ${setting}`)
}

const withFlags = (flags: string, ...more: readonly string[]): string =>
  ['[Service]', ...more, `ExecStart=/usr/bin/docker run ${flags} busybox true`].join('\n')

const privileged: readonly string[] = [
  '-v /etc:/host',
  '-v=/var/run/docker.sock:/s:ro',
  '--mount type=bind,source=/,target=/host',
  '--mount type=volume,source=a1,target=/d,volume-opt=type=none,volume-opt=o=bind,volume-opt=device=/',
  '--mount type=volume,source=a1,target=/d,volume-driver=local-persist',
  '--volume-driver local-persist -v data:/d',
  '--tmpfs /d:bind',
  '--privileged',
  '--privileged=1',
  '--pid=host',
  '--ipc host',
  '--uts host',
  '--userns host',
  '--cgroupns host',
  '--network host',
  '--net=host',
  '--network name=host',
  '--network=%H',
  '--network name=back,driver-opt=a=b',
  '--link db',
  '--publish 7385:1/udp',
  '--publish 7000-8000:80',
  '--volumes-from db',
  '--volumes-from db:ro',
  '--cap-add ALL',
  '--cap-add CAP_SYS_ADMIN',
  '--cap-add=net_admin',
  '--security-opt seccomp=unconfined',
  '--security-opt seccomp=/etc/profile.json',
  '--security-opt seccomp={}',
  '--security-opt apparmor=unconfined',
  '--security-opt label=disable',
  '--security-opt label=level:s0:c1,c2',
  '--security-opt no-new-privileges=false',
  '--security-opt systempaths=unconfined',
  '--runtime nvidia',
  '--cgroup-parent /',
  '--device /dev/sda',
  '--device-cgroup-rule "a *:* rwm"',
  '--gpus all',
  '--env-file /etc/db.env',
  '--label-file /etc/labels',
  '--log-driver syslog',
  '--log-opt syslog-address=unix:///run/jangada/jangada.sock',
  '--log-opt tag=jangada --log-driver journald',
  '--log-opt env=SYSLOG_IDENTIFIER --log-driver journald',
  // The default driver of an engine may be journald.
  '--log-opt labels=PRIORITY',
  '--storage-opt dm.thinpooldev=/dev/sda',
  '--oom-score-adj -999',
  '--oom-kill-disable',
  '--cpu-rt-runtime 950000',
  '--ulimit rtprio=99',
]

for (const flags of privileged) {
  t.test(`docker run ${flags} needs the permission "privileged"`, async (t) => {
    const [found, ...others] = settingsOf(withFlags(flags))
    const [flag = ''] = flags.match(/--[a-z-]+/) ?? ['--volume']
    t.match(found, `2: ${flag === '--net' ? '--network' : flag}`)
    t.same(others, [])
  })
}

const harmless: readonly string[] = [
  '-v data:/d -v /cache --mount type=volume,source=a1,target=/e --tmpfs /run:rw,noexec,size=64m',
  '--privileged=false --cap-drop ALL --cap-add NET_BIND_SERVICE --cap-add cap_chown',
  '--security-opt no-new-privileges --read-only --ipc private --cgroupns private --init',
  '-p 80:80 -P --expose 81 --add-host db:10.0.0.1 --dns 9.9.9.9 --sysctl net.core.somaxconn=9',
  '--network back --network-alias www --ip 10.0.0.9',
  '--memory 64m --cpus 1 --pids-limit 9 --ulimit nofile=9:9 --oom-score-adj 100 --shm-size 64m',
  '--log-driver json-file --log-opt max-size=10m --storage-opt size=1g',
  '--log-driver local --log-opt tag=web --log-opt env=A',
  '--log-driver journald --log-opt mode=non-blocking',
  '-e A=1 -l a=b --user 0 --group-add audio --hostname %H -v cache-%m:/d',
]

for (const flags of harmless) {
  t.test(`docker run ${flags} does not need the permission "privileged"`, async (t) =>
    t.same(settingsOf(withFlags(flags)), []),
  )
}

t.test('no flag is missing from the lists of privileged and harmless flags', async (t) => {
  const text = [...privileged, ...harmless].join(' ')
  // Flags that need no example: they only limit resources or describe the program.
  const withoutExample =
    /^(?:env|label|entrypoint|domainname|workdir|stop-|tty|interactive|health-|no-health|dns-|ip6|link-local|mac-|memory-|kernel-|cpu-|cpuset-|blkio-|device-(?:read|write)-)/
  const short = new Map(dockerFlags.map(({ name, short: letter }) => [name, `-${letter} `]))
  const missing = dockerFlags.filter(
    ({ name, handling }) =>
      handling.kind === 'passedToEngine' &&
      !withoutExample.test(name) &&
      !text.includes(`--${name}`) &&
      !text.includes(short.get(name) ?? ''),
  )
  t.same(
    missing.map(({ name }) => name),
    [],
  )
})

t.test('a privileged setting is found in every notation', async (t) => {
  const container = (...lines: string[]): string =>
    ['[Container]', 'Image=busybox', ...lines].join('\n')
  t.same(settingsOf(container('Volume=data:/a', 'Volume=/srv:/b', 'Volume=/etc:/c')), [
    '4: Volume=/srv:/b',
    '5: Volume=/etc:/c',
  ])
  // A flag of `PodmanArgs=` is reported at the line of `Image=`.
  t.same(settingsOf(container('PodmanArgs=--privileged', 'AddDevice=/dev/fuse')), [
    '2: --privileged',
    '4: AddDevice=/dev/fuse',
  ])
  t.same(settingsOf(container('EnvironmentFile=/etc/db.env')), ['3: EnvironmentFile=/etc/db.env'])
  t.same(settingsOf(container('SeccompProfile=/etc/p.json')), ['3: SeccompProfile=/etc/p.json'])
  const variable = 'Environment="MORE=--pid host -v /:/host" DIR=/etc'
  t.same(settingsOf(withFlags('$MORE -v ${DIR}/a:/b', variable)), [
    '3: --volume=/:/host',
    '3: --volume=/etc/a:/b',
    '3: --pid=host',
  ])
})

t.test(
  'a variable from a host file needs the permission "privileged", whatever its use',
  async (t) => {
    const file = 'EnvironmentFile=-/etc/%H.env'
    t.same(settingsOf(withFlags('$OPTIONS -v ${DIR}:/data', file)), [`2: ${file}`])
    t.same(settingsOf(withFlags('-e A --env-file /etc/b', file)), [
      `2: ${file}`,
      '3: --env-file=/etc/b',
    ])
  },
)

t.test('a host file is reported even if another flag mentions its path', async (t) => {
  for (const flag of ['--env-file', '--label-file']) {
    t.same(settingsOf(withFlags(`${flag} /etc/a -e NOTE=seccomp=/etc/a`)), [`2: ${flag}=/etc/a`])
  }
})

t.test('the address of the machine does not need the permission "privileged"', async (t) => {
  t.same(settingsOf(withFlags('-p ${COREOS_PRIVATE_IPV4}:80:80 -e COREOS_PUBLIC_IPV4')), [])
})

t.test('privileged settings are checked after %i is expanded', async (t) => {
  t.same(settingsOf(withFlags('-v /srv/%i:/d'), 'web@.service'), ['2: --volume=/srv/instance:/d'])
  const network = withFlags('--network=%i')
  t.same(settingsOf(network, 'web@.service'), [])
  t.same(settingsOf(network, 'web@host.service'), ['2: --network=host'])
})
