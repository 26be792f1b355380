import t from 'tap'
import { parseSecretUse } from '../../../src/core/units/secret-uses.ts'
import { expandContainer, refusals, specOf } from './helpers.ts'

const file = { kind: 'file', name: 'db', path: '/run/secrets/db', uid: 0, gid: 0, mode: 0o444 }

t.test('--secret has the syntax and the defaults of podman', async (t) => {
  t.same(parseSecretUse('db'), file)
  t.same(parseSecretUse('db,type=mount,target=key.pem,uid=1001,gid=0x3ea,mode=0400'), {
    ...file,
    path: '/run/secrets/key.pem',
    uid: 1001,
    gid: 1002,
    mode: 0o400,
  })
  t.match(parseSecretUse('db,target=/etc/db/password'), { path: '/etc/db/password' })
  t.same(parseSecretUse('db,type=env'), { kind: 'variable', name: 'db', variable: 'db' })
  t.match(parseSecretUse('db-1,type=env,target=DB_PASSWORD'), { variable: 'DB_PASSWORD' })
})

t.test('wrong values are refused with a reason', async (t) => {
  const cases: readonly (readonly [string, RegExp])[] = [
    ['', /begin with the name/],
    ['../db', /begin with the name/],
    ['a'.repeat(129), /begin with the name/],
    ['db,type=file', /must be mount, env or env-file/],
    ['db,type=env-file,target=A', /env-file has no other options/],
    ['db,src=x', /src is not an option.*type, target/],
    ['db,target', /target needs a value/],
    ['db,target=../../etc/passwd', /not the path of a file/],
    ['db,target=/etc//x', /not the path of a file/],
    ['db,mode=rw', /not a mode/],
    ['db,uid=postgres', /must be numbers/],
    ['db-1,type=env', /db-1 is not the name of a variable.*target=/],
    ['db,type=env,mode=0400', /no owner and no mode/],
  ]
  for (const [text, reason] of cases) t.match(parseSecretUse(text), reason, text)
})

const unit = (words: string, ...lines: readonly string[]): string =>
  ['[Service]', ...lines, `ExecStart=/usr/bin/docker run ${words} busybox`].join('\n')

t.test('a unit names its secrets in a docker run line or a [Container] section', async (t) => {
  t.same(specOf(unit('--secret db --secret=db,type=env --secret key')).secrets, ['db', 'key'])
  const quadlet = '[Container]\nImage=busybox\nSecret=db,target=password'
  t.same(specOf(quadlet).secrets, ['db'])
  t.match(expandContainer(specOf(quadlet)), {
    secrets: [{ name: 'db', path: '/run/secrets/password' }],
  })
  t.same(refusals(unit('--secret a --secret b,target=a')), [
    '2: --secret: two secrets have the target /run/secrets/a',
  ])
  t.match(refusals('[Container]\nImage=busybox\nSecret="a b"'), [/^3: Secret="a b": .*name/])
  t.same(specOf('[Container]\nImage=busybox\nSecret=a type=env,source=b').secrets, ['a', 'b'])
})

t.test('each instance of a template can have its own secret', async (t) => {
  const text = unit('--secret all --secret db-%i')
  t.same(specOf(text, 'db@.service').secrets, ['all'])
  t.same(specOf(text, 'db@7.service').secrets, ['all', 'db-7'])
})

t.test('the name of a secret cannot depend on the machine', async (t) => {
  const reason = /cannot depend on the machine/
  for (const name of ['db-%m', '%H', '${DB}']) {
    t.match(refusals(unit(`--secret ${name}`, 'EnvironmentFile=/etc/db')), [reason], name)
  }
  t.same(refusals(unit('--secret ${DB}', 'Environment=DB=main')), [])
})

t.test("systemd's keys for credentials are refused, and the error suggests --secret", async (t) => {
  t.match(refusals(unit('', 'LoadCredential=db:/etc/db')), [/jangada secret set NAME.*--secret/])
})
