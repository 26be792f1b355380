import assert from 'node:assert/strict'
import t from 'tap'
import { InstanceParser } from '../../../src/core/units/instances.ts'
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

t.test('all instances after the first share one parse', async (t) => {
  for (const text of [
    fileWith('busybox', '[X-Fleet]\nConflicts=web@*.service'),
    fileWith('--name web-%i busybox', 'KillMode=none'),
    '[Container]\nImage=busybox\n',
    composeWeb('scale: 3, ports: ["80:80"], healthcheck: {test: "true"}').unitFile(),
  ])
    t.equal(parsesOf(text), 2, text)
})

t.test('each instance is parsed if its name can change a setting', async (t) => {
  for (const text of [
    fileWith('--name web-%i -p %i:80 busybox'),
    fileWith('--name web-%i --secret key-\\x25i busybox'),
    fileWith('--name web-2 --label "a= --name web-%i " busybox'),
    fileWith('busybox --name web-%i true'),
    fileWith('$A busybox $A', 'Environment="A= --name web-%i "'),
    fileWith('--name web-%i busybox', 'ExecStartPre=-/usr/bin/docker rm web-7'),
    fileWith('--name web-%i --network web-999999999 busybox'),
    fileWith('-v /srv/data:/data busybox'),
    '[Service]\nExecStart=/bin/true\n',
  ])
    t.equal(parsesOf(text), names.length, text)
})

t.test('an instance that the file names, or that is no number, is parsed on its own', async (t) => {
  t.equal(parsesOf(fileWith('busybox', '[X-Fleet]\nMachineOf=web@7.service')), 3)
  const others = ['web@a.service', 'web@.service', 'db@5.service']
  t.equal(parsesOf(fileWith('--name web-%i busybox'), [...names, ...others]), 5)
})
