import t from 'tap'
import { containerOf, expandContainer, refusals, specOf } from '../helpers.ts'

const container = (...lines: readonly string[]): string =>
  ['[Container]', 'Image=example/web:1.2', ...lines].join('\n')
const dockerRun = (flags: string, command = ''): string =>
  `[Service]\nExecStart=/usr/bin/docker run ${flags} example/web:1.2 ${command}`

t.test('a [Container] section and a docker run line give the same container', async (t) => {
  const section = container(
    'PublishPort=8080:80',
    'PublishPort=8443:443',
    'Environment=A=1 "B=two words"',
    'Environment=NAME=%i',
    'Volume=/srv/%p:/data:ro',
    'Memory=512m',
    'Cpus=1.5',
    'ShmSize=1g',
    'AddCapability=NET_ADMIN SYS_TIME',
    'NoNewPrivileges=yes',
    'ReadOnly=true',
    'RunInit=false',
    'User=1000',
    'Group=1001',
    'HostName=replaced',
    'HostName=web-%i',
    'PodmanArgs=--oom-score-adj 100 --cpu-shares=512',
    'Exec=serve "the $HOME" %i',
  )
  const line = dockerRun(
    '-p 8080:80 -p 8443:443 -e A=1 -e "B=two words" -e NAME=%i -v /srv/%p:/data:ro -m 512m --cpus 1.5 ' +
      '--shm-size 1g --cap-add NET_ADMIN --cap-add SYS_TIME --security-opt no-new-privileges --read-only ' +
      '-v /run --tmpfs /tmp:exec,mode=1777 --tmpfs /var/tmp:exec,mode=1777 ' +
      '--cap-drop AUDIT_WRITE --cap-drop MKNOD --cap-drop NET_RAW ' +
      '-u 1000:1001 --hostname web-%i --oom-score-adj 100 --cpu-shares 512',
    'serve "the $$HOME" %i',
  )
  const name = 'web@3.service'
  t.same(containerOf(specOf(section, name)), containerOf(specOf(line, name)))
})

t.test("Podman's defaults apply where they differ from Docker's", async (t) => {
  const tmpfsOf = (...lines: readonly string[]) =>
    containerOf(specOf(container(...lines))).HostConfig?.Tmpfs
  const open = 'exec,mode=1777'
  t.same(tmpfsOf('Tmpfs=/cache'), { '/cache': open })
  t.same(tmpfsOf('Tmpfs=/cache:size=64m,noexec'), { '/cache': 'size=64m,noexec,mode=1777' })
  t.same(tmpfsOf('ReadOnly=true'), { '/tmp': open, '/var/tmp': open })
  const mounted = ['Tmpfs=/tmp:size=1m', 'Volume=data:/run']
  t.same(tmpfsOf('ReadOnly=true', ...mounted), { '/tmp': `size=1m,${open}`, '/var/tmp': open })
  t.equal(tmpfsOf('ReadOnly=false'), undefined)
})

t.test("systemd's variables are expanded, as in the line that Quadlet writes", async (t) => {
  const spec = specOf(
    `${container("Exec=sh -c 'echo $$HOME' $WORDS", 'Environment=TAG=${TAG}')}\n` +
      '[Service]\nEnvironment=TAG=7 "WORDS=a b"',
  )
  t.match(containerOf(spec), { Cmd: ['sh', '-c', 'echo $HOME', 'a', 'b'], Env: ['TAG=7'] })
  t.match(refusals(container('Environment=PASS=a$b')), [
    /^3: Environment=PASS=a\$b: .*write \$\{b\}/,
  ])
  t.ok(specOf(container('Environment=PASS=a$b')), 'a stored unit is still accepted')
})

t.test('an undefined variable is passed to the container unexpanded', async (t) => {
  const text = container('Environment=CACHE=/cache', "Exec=sh -c 'rm -rf ${CACHE}/*' $CACHE")
  t.same(
    containerOf(specOf(text)).Cmd,
    ['sh', '-c', 'rm -rf ${CACHE}/*', '$CACHE'],
    'a stored unit passes it on, although a new one is refused',
  )
  t.match(refusals(text), [
    /^4: Exec=.*: \$\{CACHE\} is not set in \[Service\].* write \$\$\{CACHE\}/,
    /^4: Exec=.*: \$CACHE is not set/,
  ])
  const withFile = `${text}\n[Service]\nEnvironmentFile=/web.env`
  t.same(refusals(withFile), [])
  const { Cmd } = containerOf(specOf(withFile), { '/web.env': 'CACHE=/c' })
  t.same(Cmd, ['sh', '-c', 'rm -rf /c/*', '/c'])
})

t.test('a key with several devices adds each of them', async (t) => {
  const { HostConfig } = containerOf(specOf(container('AddDevice=/dev/null /dev/zero')))
  t.match(HostConfig?.Devices, [{ PathOnHost: '/dev/null' }, { PathOnHost: '/dev/zero' }])
})

t.test('an entry point can be a list', async (t) => {
  const { Entrypoint, Cmd } = containerOf(
    specOf(container('Entrypoint=["/bin/sh", "-c"]', 'Exec="echo hi"')),
  )
  t.same({ Entrypoint, Cmd }, { Entrypoint: ['/bin/sh', '-c'], Cmd: ['echo hi'] })
  t.match(refusals(container('Entrypoint=[1]')), [
    /^3: Entrypoint=\[1\]: expected a program, or a JSON list/,
  ])
})

t.test('the sections [Service] and [X-Fleet] apply alongside [Container]', async (t) => {
  const spec = specOf(
    `${container('ContainerName=web')}\n[Service]\nRestart=on-failure\nExecStop=docker stop -t 5 web\n[X-Fleet]\nGlobal=true`,
  )
  t.match(spec, { restart: 'on-failure', placement: { global: true } })
  t.match(expandContainer(spec), { stop: { graceMs: 5000 } })
  t.equal(spec.image, 'example/web:1.2')
})

t.test('a template becomes a container only as an instance', async (t) => {
  const text = container('HostName=web-%i', 'Exec=echo %i')
  t.equal(specOf(text, 'web@.service').kind, 'template')
  t.same(containerOf(specOf(text, 'web@7.service')).Cmd, ['echo', '7'])
})

t.test('an error names the key and its line', async (t) => {
  for (const [line, reason] of [
    ['PublishPort=80:x', /^3: PublishPort=80:x: 80:x: expected \[\[ip:\]/],
    ['Memory=much', /^3: Memory=much: much is not a size/],
    ['User=\nGroup=5', /^4: Group=5: also set User=/],
    ['ReadOnly=perhaps', /^3: ReadOnly=perhaps: expected true or false/],
    ['Environment="A=1', /^3: Environment="A=1: a quote/],
    ['HostName=%q', /^3: HostName=%q: %q: the supported specifiers are/],
    ['Network=other\nIP=x', /^4: IP=x: x is not an IPv4 address/],
    ['PodmanArgs=--restart always', /^2: --restart: the agent restarts containers/],
    ['Pod=web.pod', /^3: Pod= in \[Container\] is not supported: use MachineOf=/],
    ['PublishPorts=80', /did you mean PublishPort=\?/],
  ] as const) {
    const [first = ''] = refusals(container(line))
    t.match(first, reason, line)
  }
  t.match(refusals('[Container]\nExec=x'), [/^2: Image= is missing/])
  const both = `${container()}\n${dockerRun('')}`
  t.match(refusals(both), [
    /^4: ExecStart=: a unit has either ExecStart= or a \[Container\] section/,
  ])
  t.match(refusals(container('Image=-d', 'Exec=b')), [/^3: "-d" is not a valid image name/])
})

t.test('the refusal of HealthOnFailure= names the key that replaces it', async (t) => {
  t.match(refusals(container('HealthOnFailure=kill')), [/RestartUnhealthy=true/])
})

t.test('names of other Quadlet files are refused', async (t) => {
  for (const [line, reason] of [
    [
      'Volume=data.volume:/data:ro',
      /^3: Volume=data.volume:\/data:ro: this is another Quadlet file.*systemd-data\)/,
    ],
    ['Network=back.network:alias=db', /^3: Network=.*name of the network.*systemd-back\)/],
    ['Network=back.network', /ExecStartPre=.*docker network create/],
    ['Network=db.container', /name of the network/],
    ['Mount=type=volume,source=data.volume,target=/d', /^3: Mount=.*systemd-data\)/],
    ['Image=web.build', /^3: Image=web.build: this is another Quadlet file.*systemd-web\)/],
  ] as const) {
    t.match(refusals(container(line)), [reason], line)
  }
  t.ok(specOf(container('Volume=data.volume:/data')), 'a stored unit is still accepted')
  const similarNames = ['Volume=/srv/data.volume:/data', 'Volume=volume:/data', 'Network=network']
  t.same(refusals(container(...similarNames, 'Image=example/web.build:1.image')), [])
})

t.test('a dependency on a .container file is one on its unit', async (t) => {
  const text = `[Unit]\nRequires=db.container\nAfter=db.container\n${container()}`
  t.match(specOf(text).dependencies, { requires: ['db.service'], after: ['db.service'] })
  t.match(refusals(`[Unit]\nRequires=data.volume\n${container()}`), [/only .container files/])
})
