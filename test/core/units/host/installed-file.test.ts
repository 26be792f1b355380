import t from 'tap'
import { assert } from '../../../../src/base/assert.ts'
import { installedFile, type InstallFacts } from '../../../../src/core/units/host/installed-file.ts'
import { parseHostUnit } from '../../../../src/core/units/unit.ts'

function install(text: string, facts: Partial<InstallFacts> = {}, name = 'a@1.service'): string {
  const parsed = parseHostUnit(name, text, { line: 0, reason: '' })
  assert(parsed.ok, JSON.stringify(parsed))
  const machine = { machineId: 'ID', address: '10.0.0.7', dockerSocket: '/run/proxy.sock' }
  return installedFile(parsed.spec, { ...machine, knownToSystemd: new Set(), ...facts })
}

t.test(
  'the installed file requires only units that systemd knows, and has the variables of CoreOS',
  async (t) => {
    const text = `[Unit]
Requires=docker.service etcd2.service web@%i.service data.mount network-online.target
BindTo=web@%i.service
After=docker.service
RefuseManualStop=yes
[Service]
EnvironmentFile=/etc/environment
Environment=COREOS_PUBLIC_IPV4=192.0.2.1
ExecStart=/opt/bin/agent %m %%m %i
[Install]
WantedBy=multi-user.target
[X-Fleet]
Global=true
`
    t.equal(
      install(text, { knownToSystemd: new Set(['data.mount']) }),
      `[Unit]
Requires=data.mount network-online.target
BindTo=
After=docker.service

[Service]
EnvironmentFile=-/etc/environment
Environment=COREOS_PUBLIC_IPV4=192.0.2.1
ExecStart=/opt/bin/agent ID %%m %i
Environment="COREOS_PRIVATE_IPV4=10.0.0.7"
Environment="DOCKER_HOST=unix:///run/proxy.sock"
`,
    )
  },
)

t.test(
  "the lines that enforce fencing come last, so that the unit's own lines cannot undo them",
  async (t) => {
    const text =
      '[Unit]\nConditionPathExists=\n[Service]\nSlice=own.slice\nExecCondition=\nExecStart=/bin/a'
    const file = install(text, { fence: { slice: 'fence.slice', permitFile: '/run/permit' } })
    t.match(file, /ConditionPathExists=\nConditionPathExists=\/run\/permit\n/)
    t.match(
      file,
      /own\.slice[^]*Slice=fence\.slice\nExecCondition=\+\/usr\/bin\/test -e \/run\/permit\n/,
    )
  },
)

t.test('no [Service] settings are added to a timer', async (t) => {
  t.equal(install('[Timer]\nOnCalendar=daily', {}, 'a.timer'), '[Timer]\nOnCalendar=daily\n')
})

t.test(
  'only a container that reads /etc/environment gets an --env-file with the machine addresses',
  async (t) => {
    const getsFile = (command: string): boolean =>
      install(`[Service]\nExecStart=${command}\n`).includes(
        ' --env-file=/run/jangada-addresses.env --env-file',
      )
    t.ok(getsFile('/usr/bin/docker run --env-file=/etc/environment web'))
    t.ok(getsFile(`/bin/sh -c "docker create --env-file '/etc/environment' web"`))
    t.notOk(getsFile('docker run --env-file=/etc/environment.web web'))
    t.notOk(getsFile('/bin/sh -c "docker run a; docker-compose --env-file /etc/environment up"'))
    t.notOk(getsFile('/usr/bin/node --env-file=/etc/environment web.js'))
  },
)
