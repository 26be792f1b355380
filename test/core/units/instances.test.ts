import assert from 'node:assert/strict'
import t from 'tap'
import { InstanceParser, onceForInstances } from '../../../src/core/units/instances.ts'
import { parseUnit } from '../../../src/core/units/unit.ts'
import { composeWeb } from '../compose/helpers.ts'

const fileWith = (run: string, rest = '') =>
  `[Service]\nExecStart=/usr/bin/docker run ${run}\n${rest}\n`
const names = [1, 2, 3, 7, 22, 4000, 70_000].map((number) => `web@${number}.service`)

/** Checks each instance against `parseUnit`. Returns the number of different parses behind the results. */
function parsesOf(text: string, all = names): number {
  const parser = new InstanceParser({ isNew: true })
  const parses = all.map((name) => {
    const parsed = parser.parse(name, text, 'given')
    assert.deepEqual(
      parsed,
      parseUnit(name, text, { isNew: true, file: 'given' }),
      `${name}: ${text}`,
    )
    return parsed.ok ? parsed.options : parsed
  })
  return new Set(parses).size
}

const ordinary = [
  'ports: ["80:80"]',
  'environment: {A: "50%", B: "a\\nb\\t\\\\", SLOT: "{{.Task.Slot}}"}',
  'healthcheck: {test: [CMD, curl, "localhost/a%20b"]}',
  'volumes: ["data:/data", "/srv/logs:/logs"]',
].join()

t.test('all instances after the first share one parse', async (t) => {
  for (const text of [
    fileWith('busybox', '[X-Fleet]\nConflicts=web@*.service'),
    fileWith('--name web-%i busybox', 'KillMode=none'),
    '[Container]\nImage=busybox\n',
    composeWeb('scale: 3, ports: ["80:80"], healthcheck: {test: "true"}').unitFile(),
    composeWeb(ordinary, undefined, 'volumes: {data: {}}').unitFile(),
    composeWeb('pre_stop: [{command: sync}], hostname: "h{{.Task.Slot}}"').unitFile(),
    fileWith('-v /srv/data:/data busybox'),
    fileWith(
      '--name web-%i --network name=a,alias=web-%i busybox',
      'ExecStartPre=/usr/bin/docker network create a',
    ),
    fileWith(
      '--name %p-%i -l a=%n busybox echo %i',
      'ExecStop=/usr/bin/docker stop %p-%i\n[Unit]\nDescription=Web %i',
    ),
    fileWith('-e B=${A} -e C=\\x25i busybox', 'Environment=A=80%i'),
    fileWith('--name web-2 --label "a= --name web-%i " busybox'),
    fileWith('busybox --name web-%i true'),
    fileWith('$A busybox $A', 'Environment="A= --name web-%i "'),
    '[Container]\nImage=busybox\nContainerName=web-%i\nEnvironment=A=%i\n',
  ])
    t.equal(parsesOf(text), 2, text)
})

t.test('each instance is parsed if its name can change a setting', async (t) => {
  for (const text of [
    fileWith('--name web-%i -p %i:80 busybox'),
    fileWith('--name web-%i --secret key-\\x25i busybox'),
    fileWith('--name web-%i busybox', 'ExecStartPre=-/usr/bin/docker rm web-7'),
    fileWith('--name web-7 busybox', 'ExecStartPre=-/usr/bin/docker rm web-%i'),
    fileWith('--name web-%i -e A=987654321 busybox'),
    fileWith('--network web-%i busybox'),
    fileWith('--network name=web-%i,alias=a busybox'),
    fileWith('-v data-%i:/data busybox'),
    fileWith('-v /srv/%i:/data:ro busybox'),
    fileWith('--cap-add %i busybox'),
    fileWith('--memory %i --memory 1g busybox'),
    fileWith('-l -e --pid=container:a%i busybox'),
    fileWith('-e $A busybox', 'Environment="A=a=b --network n%i"'),
    fileWith('--network ${A} busybox', 'Environment=A=n%i\nEnvironmentFile=/a'),
    fileWith('busybox:%i'),
    fileWith('busybox', 'ExecStartPre=/usr/bin/docker network create n%i'),
    fileWith('busybox', '[X-Fleet]\nMachineOf=db@%i.service'),
    '[Service]\nExecStart=/bin/sh -c "docker run -e A=%i busybox"\n',
    '[Service]\nExecStart=/bin/true\n',
  ])
    t.equal(parsesOf(text), names.length, text)
})

t.test('an instance that the file names, or that is no number, is parsed on its own', async (t) => {
  t.equal(parsesOf(fileWith('busybox', '[X-Fleet]\nMachineOf=web@7.service')), 3)
  const others = ['web@a.service', 'web@.service', 'db@5.service']
  t.equal(parsesOf(fileWith('--name web-%i busybox'), [...names, ...others]), 5)
})

t.test('instances that share a parse share its checks', async (t) => {
  const checksOf = (text: string): number => {
    const parser = new InstanceParser()
    let checks = 0
    const check = onceForInstances(() => (checks += 1))
    for (const name of names) {
      const parsed = parser.parse(name, text)
      assert(parsed.ok && parsed.spec.runsAs === 'container')
      check({ spec: parsed.spec, options: parsed.options })
    }
    return checks
  }
  t.equal(checksOf(fileWith('--name web-%i -p 80:80 busybox')), 2)
  t.equal(checksOf(fileWith('--network web-%i busybox')), names.length)
})
