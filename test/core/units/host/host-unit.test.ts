import t from 'tap'
import { parseUnit } from '../../../../src/core/units/unit.ts'

const run = 'ExecStart=/usr/bin/docker run busybox'
const service = (...lines: string[]): string => ['[Service]', ...lines].join('\n')

/** Returns one of three texts: "container", "host, line N" or "refused: REASONS". */
function outcome(text: string, name = 'a.service'): string {
  const parsed = parseUnit(name, text, { isNew: true })
  if (!parsed.ok) return `refused: ${parsed.problems.map(({ reason }) => reason).join('; ')}`
  return parsed.spec.runsAs === 'host'
    ? `host, line ${parsed.spec.whyNotContainer.line}`
    : 'container'
}

const warnings = (text: string): string =>
  parseUnit('a.service', text)
    .warnings.map(({ reason }) => reason)
    .join('\n')

t.test(
  'a service runs outside a container (as a host unit) only if it needs systemd',
  async (t) => {
    t.equal(outcome(service(run)), 'container')
    t.equal(outcome(service('ExecStart=/bin/sh -c "docker run busybox"')), 'container')
    t.equal(outcome(service('ExecStart=/opt/bin/agent')), 'host, line 2')
    t.equal(
      outcome(service('ExecStart=/bin/sh -c "docker run -e A=$(date) busybox"')),
      'host, line 2',
    )
    t.equal(outcome(service(run, 'ExecStartPost=/usr/bin/etcdctl set /a up')), 'host, line 3')
    t.equal(outcome(service(run, 'KillSignal=SIGINT')), 'host, line 3')
    t.equal(outcome(service('Type=oneshot', run, run)), 'host, line 4')
  },
)

t.test('a mistake in a container unit does not make it a host unit', async (t) => {
  t.match(outcome(service(run, 'Restrat=always')), /^refused.*did you mean Restart=/)
  t.match(outcome(service(run, 'Restart=alwys')), /^refused/)
  t.match(outcome(service('ExecStart=docker run --nmae a busybox')), /^refused/)
  t.match(outcome(service('ExecStart=docker run "busybox')), /^refused.*not closed/)
  t.match(outcome('[Container]\nImage=busybox\n[Service]\nKillSignal=SIGINT'), /^refused/)
})

t.test('RunAs= overrides the choice between container and host', async (t) => {
  t.equal(outcome(service(run, '[X-Fleet]', 'RunAs=host')), 'host, line 4')
  t.match(
    outcome(service('ExecStart=/opt/bin/agent', '[X-Fleet]', 'RunAs=container')),
    /^refused.*in an image/,
  )
  t.match(outcome(service(run, '[X-Fleet]', 'RunAs=vm')), /^refused.*expected container or host/)
})

t.test('other unit types are host units, and name the unit that they activate', async (t) => {
  const activated = (name: string, text: string): unknown => {
    const parsed = parseUnit(name, text)
    return parsed.ok && parsed.spec.runsAs === 'host' && parsed.spec.activates
  }
  t.equal(activated('a@1.timer', '[Timer]\nOnCalendar=daily'), 'a@1.service')
  t.equal(activated('a@1.path', '[Path]\nPathExists=/x\nUnit=b@%i.service'), 'b@1.service')
  t.equal(activated('a.socket', '[Socket]\nListenStream=80'), 'a.service')
  t.equal(activated('data.automount', '[Automount]\nWhere=/data'), 'data.mount')
  t.match(outcome('[Timer]\nUnit=backup', 'a.timer'), 'write backup.service')
  t.match(outcome('[Timer]\nUnit=b@.service', 'a.timer'), 'a template does not run')
  t.match(outcome('[Socket]\nListenStream=80\nAccept=yes', 'a.socket'), 'use Accept=no')
  t.match(outcome(service(run), 'a.timer'), 'needs settings in [Timer]')
  t.match(
    outcome('[Timer]\nOnCalendar=daily\n[X-Fleet]\nFencing=stop', 'a.timer'),
    'write it in the service',
  )
})

t.test(
  'a file is refused if systemd would refuse it, or if it has keys that apply only to containers',
  async (t) => {
    const agent = 'ExecStart=/opt/bin/agent'
    t.match(outcome(service(agent, agent)), 'systemd allows only one')
    t.match(outcome(service(agent, 'Type=oneshot', 'Restart=always')), 'remove one of the two')
    t.match(outcome(service('ExecStart=/opt/bin/agent \\ ')), 'remove the spaces after it')
    t.match(outcome(service(agent, '[X-Fleet]', 'OverlayNetwork=shop')), 'only to containers')
    t.match(outcome(service(agent, '[X-fleet]', 'Global=true')), 'did you mean [X-Fleet]')
  },
)

t.test('a percent sign that systemd would take for an unknown specifier is refused', async (t) => {
  const stamp = (format: string): string =>
    outcome(service(`ExecStart=/opt/bin/agent --format ${format}`))
  t.match(stamp('%F'), 'the specifier %F: write %%')
  t.match(stamp('%%%F'), 'the specifier %F')
  for (const format of ['%%F', '%H', '%{code}', '100%']) t.equal(stamp(format), stamp('plain'))
})

t.test('a space after a backslash is reported on its own line of a long command', async (t) => {
  const text = '[Service]\nExecStart=/opt/bin/agent \\\n  --first \\\n  --second \\ \n'
  t.match(parseUnit('a.service', text, { isNew: true }), { problems: [{ line: 4 }] })
})

t.test('unknown keys and CoreOS-specific settings cause warnings', async (t) => {
  t.match(warnings(service('ExecStart=/opt/bin/agent', 'Restrat=always')), 'did you mean Restart=')
  t.match(warnings(service('ExecStart=/opt/bin/agent', 'User=core')), 'only CoreOS has this user')
  t.match(warnings(service('ExecStart=/bin/sh -c "source /etc/a; /opt/bin/agent"')), 'needs bash')
  t.match(warnings(service('ExecStart=/bin/date -u +%s')), 'write %%s')
  t.equal(warnings(service('ExecStart=/bin/date +%%s')), '')
  t.equal(warnings(service('ExecStart=/bin/bash -c "source /etc/a; /opt/bin/agent"')), '')
})

t.test(
  'with Fencing=stop, a unit must not bypass the Docker proxy or leave its cgroup',
  async (t) => {
    for (const line of [
      'ExecStartPre=/usr/bin/sudo -u web /usr/bin/docker run -d busybox',
      'ExecStartPre=/usr/bin/docker -H unix:///run/docker.sock run -d busybox',
      'Environment=DOCKER_HOST=unix:///run/docker.sock',
      'ExecStartPre=sudo sh -c "cd /srv; docker run -d busybox"',
      'ExecStartPre=su -l root -c "docker run -d busybox"',
      `ExecStartPre=sudo ${'NAME=value '.repeat(50)}docker run -d busybox`,
      String.raw`ExecStartPre=sudo sh -c "echo \"a\"; docker run -d busybox"`,
      'ExecStartPre=env -i docker run -d busybox',
      'ExecStartPre=env -u DOCKER_HOST docker run -d busybox',
      'ExecStartPre=sh -c "unset DOCKER_HOST; docker run -d busybox"',
      'ExecStartPre=docker --debug -Hunix:///run/docker.sock run -d busybox',
      'ExecStartPre=docker-compose -H unix:///run/docker.sock up -d',
      'UnsetEnvironment=LANG DOCKER_HOST',
      'PAMName=login',
    ]) {
      const text = service('ExecStart=/opt/bin/agent', line)
      t.not(warnings(text), '', line)
      t.match(outcome(`${text}\n[X-Fleet]\nFencing=stop`), /^refused/, line)
    }
    for (const line of [
      `ExecStop=sh -c "sudo sh -c 'sync; sync'; docker stop a"`,
      'ExecStop=sudo -E docker stop a',
      'ExecStop=sh -c "sudo sync; docker stop a"',
      'ExecStop=docker exec a curl -H Accept:text/plain localhost',
    ]) {
      t.equal(warnings(service('ExecStart=/opt/bin/agent', line)), '', line)
    }
  },
)

t.test(
  'a timer with a mistake in OnCalendar= is refused, unless it is stored already',
  async (t) => {
    const timer = (value: string): string => `[Timer]\nOnCalendar=${value}`
    t.match(
      outcome(timer('dayly'), 'a.timer'),
      /^refused: OnCalendar=dayly: .*did you mean daily\?/,
    )
    for (const value of ['0 3 * * *', '*:*/5', 'Mon..Fri 9am', 'daily 03:00', '24:00', '12:60'])
      t.match(outcome(timer(value), 'a.timer'), /^refused.*systemd-analyze calendar/, value)
    for (const value of ['', '%i', 'Weekly Europe/Lisbon', 'Mon..Fri *-*~1 9..17:0/15:1.5 UTC'])
      t.match(outcome(timer(value), 'a@.timer'), /^host/, value)
    t.ok(parseUnit('a.timer', timer('dayly')).ok, 'a stored timer is accepted')
  },
)
