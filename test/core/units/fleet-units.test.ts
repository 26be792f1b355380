/**
 * Unit files that were written for fleet. Each file keeps its meaning, or is refused with a message that
 * says what to write instead.
 */
import t from 'tap'
import { sleepsBeforeStart } from '../../../src/core/units/container.ts'
import { containerFor } from '../../../src/core/units/container.ts'
import { ignoredKeys } from '../../../src/core/units/sections/ignored-keys.ts'
import { parseContainerUnit } from '../../../src/core/units/container-unit.ts'
import {
  containerOf,
  expandContainer,
  refusals,
  someMachine,
  specOf,
  withService,
} from './helpers.ts'

const warnings = (text: string, name = 'web.service'): readonly string[] =>
  parseContainerUnit(name, text, { isNew: true }).warnings.map(
    ({ line, reason }) => `${line}: ${reason}`,
  )

const serviceFile = (...lines: readonly string[]): string => ['[Service]', ...lines].join('\n')

t.test('keys that would affect only the docker client are ignored with a warning', async (t) => {
  for (const key of ignoredKeys['Service'] ?? []) {
    const text = withService(`${key}=1`)
    t.same(refusals(text), [], key)
    t.match(warnings(text), [new RegExp(`^3: ${key}= has no effect: `)], key)
  }
  const user = withService('User=core')
  t.equal(containerOf(specOf(user)).User, undefined, 'the container keeps the user of its image')
  t.notMatch(warnings(user).join(), /--user/)
  const parsed = parseContainerUnit('web.service', withService('TimeoutSec=7'))
  t.match(parsed, { ok: true, spec: { timeoutStartMs: 7000, timeoutStopMs: 7000 } })
})

t.test(
  'a docker run line inside a shell or env gives the same container as the bare line',
  async (t) => {
    const plain = containerOf(
      specOf(
        serviceFile(
          'Environment=A=1',
          'ExecStart=docker run --name web -e X=${A} -p 80:80 b:1 run -v',
        ),
      ),
    )
    for (const line of [
      `/bin/sh -c "docker run --name web -e X=$A -p 80:80 b:1 run -v"`,
      `/bin/sh -c 'exec /usr/bin/docker run --name web -e "X=$A" -p 80:80 b:1 run -v 2>&1'`,
      `/usr/bin/env docker run --name web -e X=\${A} -p 80:80 b:1 run -v`,
      `/usr/bin/env bash -c "docker run --name web -e 'X=\${A}' -p 80:80 b:1 run -v"`,
      `/bin/bash -ex -c "sleep 3 && docker run --name web -e X=$$A -p 80:80 b:1 run -v || true"`,
      `/opt/bin/systemd-docker --cgroups name=systemd run --name web -e X=\${A} -p 80:80 b:1 run -v`,
    ]) {
      const text = serviceFile('Environment=A=1', `ExecStart=${line}`)
      t.same(refusals(text), [], line)
      t.same(containerOf(specOf(text)), plain, line)
    }
    const quoted = serviceFile(
      'Environment="A=two words"',
      `ExecStart=/bin/sh -c 'docker run -h $HOSTNAME b "$A" $A "a\\\\$b" \\'$A\\' a\\\\ b %p'`,
    )
    t.same(containerOf(specOf(quoted)).Cmd, [
      'two words',
      'two',
      'words',
      'a$b',
      '$A',
      'a b',
      'web',
    ])
    t.equal(containerOf(specOf(quoted)).Hostname, 'alpha')
  },
)

t.test('lines that need a shell are refused with a suggested alternative', async (t) => {
  const refusalOfScript = (script: string): string =>
    refusals(serviceFile(`ExecStart=/bin/sh -c '${script}'`)).join('\n')
  t.match(refusalOfScript('docker run -e A=$(date) b'), /\$\(…\).*Environment= or EnvironmentFile=/)
  t.match(refusalOfScript('docker run -e A=`date` b'), /needs a shell/)
  const address = /\$\{COREOS_PRIVATE_IPV4\} has the address of the machine/
  t.match(refusalOfScript('docker run -e A=$(hostname -i) b'), address)
  t.match(refusalOfScript('docker run -e A=$(ifconfig eth0 | grep inet) b'), address)
  t.notMatch(refusalOfScript('docker run -e A=$(ifconfig docker0 | grep inet) b'), address)
  t.match(refusalOfScript('docker run b > /tmp/log'), /to or from a file/)
  t.match(refusalOfScript('docker run b | logger'), /one "docker run" command/)
  t.match(refusalOfScript('docker run b &'), /background/)
  t.match(refusalOfScript('docker run b *.txt'), /only a shell can expand \*/)
  t.match(refusalOfScript('docker run a; docker run b'), /one "docker run" command/)
  t.match(
    refusalOfScript('while true; do sleep 1; done'),
    /more than a list of simple commands.*image/,
  )
  t.match(
    refusalOfScript('if [ -e /a ]; then docker run b; fi'),
    /more than a list of simple commands/,
  )
  const announcer = 'while true; do etcdctl set /web %H --ttl 60; sleep 45; done'
  t.match(refusalOfScript(announcer), /needs a shell/)
  t.match(refusals(serviceFile('ExecStart=docker logs -f web')), [/jangada logs/])
})

t.test('the container must be started by ExecStart=, not by ExecStartPre=', async (t) => {
  const text = serviceFile(
    'ExecStartPre=docker run -d --name web b',
    'ExecStart=docker logs -f web',
  )
  t.match(refusals(text), [/ExecStart= without -d/, /of ExecStartPre= here/])
})

t.test('the first of two ExecStart= lines is checked as well', async (t) => {
  const text = serviceFile('ExecStart=etcdctl set /a b', 'ExecStart=etcdctl set /c d')
  t.match(refusals(text), [/etcdctl is a program of the machine/, /only one ExecStart=/])
  const withTwoCommands = serviceFile('ExecStart=docker run a', 'ExecStart=docker run b')
  t.match(refusals(withTwoCommands), [/^3: .*only one ExecStart=/])
})

t.test('cleanup before and after the container is ignored or done by the agent', async (t) => {
  const harmless = [
    'ExecStartPre=/bin/sh -c "docker rm -f web || true"',
    `ExecStartPre=-/bin/bash -c '/usr/bin/docker kill web >/dev/null 2>&1'`,
    'ExecStartPre=-/usr/bin/docker rm another',
    'ExecStartPre=/bin/sh -c "docker history b:1 >/dev/null || docker pull b:1"',
    'ExecStartPre=/bin/sh -c "docker ps -a | grep web && docker rm web || true"',
    'ExecStartPre=/usr/bin/mkdir -p /srv/web',
    'ExecStartPre=/bin/sleep 3',
    'ExecStartPost=/usr/bin/echo started',
    'ExecStop=/bin/sh -c "docker stop -t 7 web && sleep 2"',
    'ExecStopPost=/usr/bin/docker rm another',
    'ExecStopPost=/usr/bin/etcdctl rm /services/web',
  ]
  for (const line of harmless) t.same(refusals(withService(line)), [], line)
  const stop = specOf(withService(harmless[8] ?? '')).steps
  t.match(stop, [{ phase: 'stop', action: { kind: 'stop', graceMs: 7000 } }])
  t.same(specOf(withService(harmless[3] ?? '')).steps, [], 'missing images are pulled anyway')
  t.match(warnings(withService(harmless[2] ?? '')), [
    /^3: .*docker rm another: this line has no effect/,
  ])
  const refused = [
    ['ExecStartPre=/usr/bin/docker rm another', /--name/],
    ['ExecStartPost=/usr/bin/etcdctl set /services/web %H', /etcdctl is a program of the machine/],
    ['ExecStartPre=docker build -t b /app', /push it to a registry/],
    ['ExecStartPre=docker run --rm c', /create another unit for this command/],
    ['ExecStartPost=systemctl restart x', /systemctl is a program of the machine/],
  ] as const
  for (const [line, reason] of refused) t.match(refusals(withService(line)), [reason], line)
})

t.test(
  'a fixed sleep before docker run delays the start; any other sleep causes a warning',
  async (t) => {
    const text = serviceFile(
      'ExecStartPre=/bin/sleep 0.5m',
      'ExecStart=/bin/sh -c "sleep 2 && docker run b:1; sleep 9"',
    )
    t.same(sleepsBeforeStart(specOf(text)), [30_000, 2000])
    for (const line of [
      'ExecStartPre=/bin/sh -c "docker pull b:1 || sleep 5"',
      'ExecStartPre=/bin/sleep ${DELAY}',
      'ExecStartPre=/bin/sleep 25h',
      'ExecStartPost=/bin/sleep 5',
    ]) {
      t.same(sleepsBeforeStart(specOf(withService(line))), [], line)
      t.match(warnings(withService(line)), [/sleep: this command has no effect/], line)
    }
  },
)

t.test("a command about several containers applies only to the unit's own container", async (t) => {
  const text = withService('ExecStop=docker stop -t 7 web helper')
  t.match(specOf(text).steps, [{ phase: 'stop', action: { kind: 'stop', graceMs: 7000 } }])
  t.match(warnings(text), [/^3: .*docker stop helper: this line has no effect/])
  const strict = withService('ExecStartPre=docker rm web helper')
  t.match(refusals(strict), [/^3: .*docker rm helper/])
})

t.test("Docker's longer names for its commands are understood", async (t) => {
  const text = serviceFile(
    'ExecStartPre=docker image pull b',
    'ExecStart=docker container run --name web b',
    'ExecStop=docker container stop -t 7 web',
  )
  t.match(specOf(text), {
    containerName: 'web',
    steps: [{ action: { kind: 'pull' } }, { action: { kind: 'stop', graceMs: 7000 } }],
  })
  t.match(refusals(serviceFile('ExecStart=docker container ls')), [/not docker container/])
  t.match(refusals(withService('ExecStop=docker image rm web')), [
    /docker image: the supported commands/,
  ])
})

t.test('an error in a template names the specifier, not a placeholder', async (t) => {
  const text = serviceFile('ExecStart=docker run --name web-%i b', 'ExecStartPre=docker rm db-%i')
  t.match(refusals(text, 'web@.service'), [/docker rm db-%i/])
})

t.test('a long flag after one dash is read as Docker reads it, or refused', async (t) => {
  const run = (words: string): string => serviceFile(`ExecStart=docker run ${words}`)
  t.same(refusals(run('-rm -name web -net=host b')), [])
  t.match(warnings(run('-rm b')), [/-rm: this is the old form of --rm/])
  t.match(containerOf(specOf(run('-rm -net=host b'))), {
    Image: 'b',
    HostConfig: { NetworkMode: 'host' },
  })
  t.match(refusals(run('-link db:db -rm b')), [/^2: -link: write --link/])
  t.match(refusals(run('-volume /a:/b c')).join(), /-volume: write --volume/)
  t.same(refusals(run('-itd -ip 80:80 b')), [], 'each letter is a flag of its own')
  const stored = parseContainerUnit('web.service', run('-link db:db c'))
  t.ok(stored.ok, 'a stored unit is still accepted')
})

t.test('--volumes-from warns about the data that a restart would lose', async (t) => {
  const run = (source: string): string =>
    serviceFile(`ExecStart=docker run --volumes-from ${source} b`)
  t.match(warnings(run('data:ro')), [/volumes without a name start empty/, /waits until data runs/])
  t.match(refusals(run('data:z')), [/data:z is not name, name:ro or name:rw/])
})

t.test('shell syntax outside a shell causes a warning', async (t) => {
  for (const end of ['2>&1', '&', '| logger', '> /dev/null', '&& true']) {
    const text = serviceFile(`ExecStart=docker run b serve ${end}`)
    t.same(refusals(text), [], end)
    t.match(
      warnings(text),
      [/^2: .*the program in the container gets this text as an argument/],
      end,
    )
  }
  const inside = serviceFile(`ExecStart=docker run b /bin/sh -c "a | b > c && d \`e\` &"`)
  t.same(warnings(inside), [], 'the shell in the container reads this syntax')
  const id = serviceFile('ExecStart=docker run -e ID=`echo %m | head -c6` b:1')
  t.match(refusals(id), [/-e: ID=…: only a shell replaces/])
})

t.test('an undefined variable causes a warning', async (t) => {
  const start = 'ExecStart=docker run b rm -r $CACHE $HOME_DIR $COREOS_PRIVATE_IPV4'
  t.match(warnings(serviceFile(start)), [/CACHE. is not set/, /HOME_DIR. is not set/])
  t.same(warnings(serviceFile('Environment=CACHE=/c HOME_DIR=/h', start)), [])
  t.same(warnings(serviceFile('EnvironmentFile=/x.env', start)), [], 'the file may set them')
})

t.test('backquotes and dollar signs meant for the program are not shell syntax', async (t) => {
  for (const flags of [
    "--label 'traefik.http.routers.web.rule=Host(`a.example`) && PathPrefix(`/x`)'",
    "-e 'DEFAULT_RULE=Host(`{{ trimPrefix `/` .Name }}.example`)'",
    "--health-cmd 'test $(cat /ready) = `echo 1`'",
  ]) {
    t.same(refusals(serviceFile(`ExecStart=docker run ${flags} b`)), [], flags)
  }
  for (const flags of ['-e ID=`hostname`', '-e ID=$(hostname)', "-e 'X=$(`a`)'"]) {
    t.match(refusals(serviceFile(`ExecStart=docker run ${flags} b`)), [/only a shell/], flags)
  }
})

t.test('dependencies on standard CoreOS host services do not delay a unit', async (t) => {
  const text =
    '[Unit]\nRequires=etcd.service docker.service\nBindsTo=flanneld.service\n' + withService()
  const { dependencies } = specOf(text)
  t.same(dependencies.systemServices, ['etcd.service', 'flanneld.service'])
  t.match(warnings(text), [/^2: Requires=etcd.service: .*cluster set etcd=local/, /^3: BindsTo/])
  const order =
    '[Unit]\nAfter=srv.mount api@.service\nBefore=web-announce.service\n' + withService()
  t.same(refusals(order), [])
  t.same(specOf(order).dependencies.before, ['web-announce.service'])
  t.match(warnings(order), [/^2: After=api@.service has no effect/])
  t.match(refusals('[Unit]\nRequires=srv.slice\n' + withService()), [/^2: Requires=srv.slice/])
})

t.test('a unit waits for a mount only if the mount is a cluster unit', async (t) => {
  for (const line of ['Requires=srv.mount', 'BindsTo=srv.automount']) {
    const text = `[Unit]\n${line}\n${withService()}`
    t.same(refusals(text), [], line)
    t.match(warnings(text), [/^2: \w+=srv\.\w+: .*only for a cluster unit/], line)
  }
  const { dependencies } = specOf('[Unit]\nRequires=srv.mount db.service\n' + withService())
  t.same(dependencies.requires, ['srv.mount', 'db.service'])
  t.same(dependencies.systemServices, ['srv.mount'])
  const template = '[Unit]\nRequires=srv-%i.mount\n' + withService()
  for (const name of ['web@.service', 'web@1.service']) t.same(refusals(template, name), [], name)
})

t.test(
  'After= and Before= with %i are accepted in templates, instances and plain units',
  async (t) => {
    for (const order of ['After=srv-%i.mount', 'After=web@%i.service', 'Before=api@%i.service']) {
      const text = `[Unit]\n${order}\n${serviceFile('ExecStart=docker run b')}`
      for (const name of ['web@.service', 'web@1.service', 'web.service']) {
        t.same(refusals(text, name), [], `${order} in ${name}`)
      }
    }
  },
)

t.test(
  'the address variables that CoreOS had in /etc/environment are set on every machine',
  async (t) => {
    const line = 'ExecStart=docker run -p ${COREOS_PRIVATE_IPV4}:80:80 b ${COREOS_PUBLIC_IPV4}'
    const spec = specOf(serviceFile('EnvironmentFile=/etc/environment', line))
    const published = (text: string | null): unknown => {
      const { HostConfig, Cmd } = containerOf(spec, { '/etc/environment': text })
      return [HostConfig?.PortBindings?.['80/tcp']?.[0]?.HostIp, Cmd?.[0]]
    }
    t.same(published(null), ['10.0.0.7', '10.0.0.7'], 'they are set without the file')
    t.same(published('COREOS_PRIVATE_IPV4=\nCOREOS_PUBLIC_IPV4=\n'), ['10.0.0.7', '10.0.0.7'])
    t.same(published('COREOS_PUBLIC_IPV4=192.0.2.1\n'), ['10.0.0.7', '192.0.2.1'])
    t.same(
      containerOf(specOf(serviceFile(line))).Cmd,
      ['10.0.0.7'],
      'EnvironmentFile= is not needed',
    )
    const passed = specOf(serviceFile('ExecStart=docker run --env-file=/etc/environment b'))
    t.same(containerOf(passed, { '/etc/environment': null }).Env, [
      'COREOS_PRIVATE_IPV4=10.0.0.7',
      'COREOS_PUBLIC_IPV4=10.0.0.7',
    ])
    const own = serviceFile(
      'Environment=COREOS_PUBLIC_IPV4=192.0.2.2',
      'EnvironmentFile=/etc/environment',
    )
    const { Cmd } = containerOf(specOf(`${own}\n${line}`), { '/etc/environment': 'A=1' })
    t.same(Cmd, ['192.0.2.2'], 'the value in the unit takes precedence')
  },
)

/** With an empty `X`, `-p ${X}:80:80` would publish the port on all addresses of the machine. */
t.test('an empty variable cannot make a flag more permissive', async (t) => {
  const refusedWords = [
    ['-p ${X}:5432:5432 b', /-p: \$\{X\} is empty/],
    ['-p ${X}::80 b', /\$\{X\} is empty/],
    ['-p ${X}:80 b', /\$\{X\} is empty/],
    ['-p10.0.0.7:${X}:80 b', /\$\{X\} is empty/],
    ['-v ${X}/data:/data b', /-v: \$\{X\} is empty/],
    ['-v /srv/${X}:/data b', /\$\{X\} is empty/],
    ['-v /srv/${X}${Z}:/data b', /\$\{X\} is empty/],
    ['-p ${X}${Z}:80:80 b', /\$\{X\} is empty/],
    ['--mount type=bind,source=/srv/${X},target=/data b', /\$\{X\} is empty/],
    ['--user ${X} b', /--user: \$\{X\} is empty/],
    ['--runtime=${X} b', /\$\{X\} is empty/],
    ['--network ${X} b', /a network needs a name|\$\{X\} is empty/],
    ['-p $X b c', /\$\{X\} is empty/],
    ['--hostname $X b c', /\$\{X\} is empty/],
  ] as const
  for (const [words, reason] of refusedWords) {
    t.match(
      refusals(serviceFile(`ExecStart=docker run ${words}`)).join(),
      reason,
      `at submit: ${words}`,
    )
    const withFile = specOf(serviceFile('EnvironmentFile=/x.env', `ExecStart=docker run ${words}`))
    const start = expandContainer(withFile, { '/x.env': 'Y=1\n' })
    t.match(start, { kind: 'problem' }, `at the start: ${words}`)
  }
  const attached = containerOf(specOf(serviceFile('ExecStart=docker run -d${X} -e${X} A=1 b c')))
  t.match(
    attached,
    { Image: 'b', Cmd: ['c'], Env: ['A=1'] },
    'an empty variable after a short flag adds nothing',
  )
  const harmless = serviceFile(
    'ExecStart=docker run --pid=${X} -e A=${X} -v /srv/web${X}:/data -p 80${X}:80 $X b ${X} $X c',
  )
  t.same(refusals(harmless), [])
  t.match(containerOf(specOf(harmless)), {
    Image: 'b',
    Cmd: ['', 'c'],
    Env: ['A='],
    HostConfig: { Binds: ['/srv/web:/data'], PortBindings: { '80/tcp': [{ HostPort: '80' }] } },
  })
})

t.test(
  'a stored unit cannot start if an empty variable would publish its port on all addresses',
  async (t) => {
    const parsed = parseContainerUnit(
      'web.service',
      serviceFile('ExecStart=docker run -p ${X}:80:80 b'),
    )
    t.ok(parsed.ok, 'the stored unit is still accepted')
    if (!parsed.ok) return
    const facts = {
      machineId: someMachine,
      hostname: 'alpha',
      address: '10.0.0.7',
      files: new Map(),
    }
    t.match(containerFor(parsed.spec, facts), { kind: 'problem', problems: [{ reason: /empty/ }] })
  },
)
