/** What a container got from Docker Compose 5.5.1 in the long test `beside-compose`, where Jangada once differed. */
import t from 'tap'
import { fromUtf8 } from '../../../src/base/encoding/bytes.ts'
import { parseEnvironmentFile } from '../../../src/core/units/syntax/environment.ts'
import { compose, composeWeb, joinLines, type Outcome } from './helpers.ts'

const variablesOf = ({ service }: Outcome) =>
  Object.fromEntries(
    service().secrets.flatMap(({ value }) => parseEnvironmentFile(fromUtf8(value))),
  )

t.test('an unquoted number has the value that Docker Compose gives it', async (t) => {
  for (const [written = '', value = written] of [
    ['1_000', '1000'],
    ['1e3', '1000'],
    ['1.5e-3', '0.0015'],
    ['0b101', '5'],
    ['-010', '-8'],
    ['-0x1f', '-31'],
    ['089', '89'],
    ['.5', '0.5'],
    ['1.', '1'],
    ['1e'],
    ['_1'],
    ['1.2.3'],
    ['.'],
    // Docker Compose rewrites these, to 1e-05, 1.234e+59 and 2024-01-01 00:00:00 +0000 UTC.
    ['0.00001'],
    ['1234e56'],
    ['2024-01-01'],
  ])
    t.same(composeWeb(`environment: {A: ${written}}`).container().Env, [`A=${value}`], written)
})

t.test("a variable without a value removes the image's variable", async (t) => {
  const outcome = composeWeb('env_file: a.env, environment: [MODE]', {
    files: { 'a.env': 'MODE=file' },
  })
  t.same([outcome.container().Env, variablesOf(outcome)], [['MODE'], {}])
})

t.test('an env file has the syntax that it has in Docker Compose', async (t) => {
  const files = { 'a.env': 'A=a\t#b #c\nB="\\0101\\x41"\nÄ=1' }
  const outcome = composeWeb('env_file: a.env', { files })
  t.same(variablesOf(outcome), { A: 'a\t#b', B: 'A\\x41' })
  t.same(outcome.container().Env, ['Ä=1'])
})

t.test('an env file that is named twice counts at its first position', async (t) => {
  const files = { 'a.env': 'WHO=a', 'b.env': 'WHO=b' }
  t.same(variablesOf(composeWeb('env_file: [a.env, b.env, a.env]', { files })), { WHO: 'b' })
})

t.test('a config or a secret keeps the permissions of its file', async (t) => {
  for (const [mode, use, others, expected] of [
    [0o644, 'one', '', 'uid=0,gid=0,mode=0444'],
    [0o755, 'one', '', 'uid=0,gid=0,mode=0555'],
    [0o600, 'one', '', 'uid=1000,gid=50,mode=0600'],
    [0o640, '{source: one, target: /a}', '', 'uid=1000,gid=50,mode=0640'],
    [0o600, '{source: one, uid: "7"}', '', 'uid=7,gid=0,mode=0444'],
    [0o700, '{source: one, uid: "7"}', '', 'uid=7,gid=0,mode=0555'],
    [0o755, '{source: one, mode: 0440}', '', 'uid=0,gid=0,mode=0440'],
    // Swarm ignores the permissions of the file. But Docker Compose runs stack files too, so a script stays executable.
    [0o755, 'one', 'deploy: {mode: global}', 'uid=0,gid=0,mode=0555'],
    [0o600, 'one', 'deploy: {mode: global}', 'uid=0,gid=0,mode=0444'],
  ] as const) {
    const { secrets, blobMounts } = composeWeb(
      `secrets: [${use}], configs: [${use}], ${others}`,
      { files: { one: '' }, modes: { one: mode } },
      'secrets: {one: {file: one}}\nconfigs: {one: {file: one}}',
    ).service()
    t.match(secrets[0]?.options, expected)
    t.has(blobMounts[0]?.source, { access: { mode: Number.parseInt(expected.slice(-4), 8) } })
  }
})

t.test('an item that an override repeats counts once, so a hook does not run twice', async (t) => {
  const hooks = '[{command: c}, {user: u, command: a}, {command: c}]'
  const { service } = composeWeb('post_start: [{command: a, user: u}, {command: b}]', {
    files: { 'compose.override.yaml': `services: {web: {post_start: ${hooks}}}` },
  })
  t.same(
    service().hooks?.flatMap(({ command }) => command),
    ['a', 'b', 'c'],
  )
})

t.test('a volume hides a secret with the same target', async (t) => {
  const keys = 'volumes: ["/etc/key:/run/secrets/one:ro"], secrets: [one]'
  t.same(composeWeb(keys, {}, 'secrets: {one: {external: true}}').flags('secret'), [])
})

t.test('a mount has the options that it has in Docker Compose', async (t) => {
  for (const [volume, bind] of [
    ['/etc/a:/d:ro,rw', /:\/d$/],
    ['bound:/d', /^\/srv\/media:\/d:ro$/],
    // The files of the image stay hidden.
    ['./empty:/d:ro', /:\/d:ro,nocopy$/],
  ] as const) {
    const bound = 'volumes: {bound: {driver_opts: {type: none, o: "bind,ro", device: /srv/media}}}'
    t.match(composeWeb(`volumes: ["${volume}"]`, {}, bound).flags('volume'), [bind], volume)
  }
})

t.test('networks of equal priority are joined in the order of their names', async (t) => {
  const { container } = composeWeb('networks: [b, a]', {}, 'networks: {b: {}, a: {}}')
  t.equal(container().HostConfig?.NetworkMode, 'shop_a')
})

t.test('"init: false" overrides the default of the engine', async (t) => {
  t.equal(composeWeb('init: false').container().HostConfig?.Init, false)
})

t.test('a warning says that an image is built where Docker Compose pulls it', async (t) => {
  for (const [policy, warning] of [
    ['', /would first try to pull nginx.*--no-build/],
    ['pull_policy: always', /would first try to pull nginx/],
    ['pull_policy: build', /^$/],
    ['pull_policy: never', /^$/],
  ] as const) {
    const { warnings } = composeWeb(`build: ., ${policy}`, { files: { Dockerfile: '' } })
    t.match(joinLines(warnings), warning, policy)
  }
})

t.test(
  'the arguments of an included build do not see the variables of its own project',
  async (t) => {
    const files = {
      'lib/compose.yaml': 'services: {web: {build: {args: [A]}}}',
      'lib/Dockerfile': '',
      'lib/.env': 'A=lib',
    }
    const { service } = compose('include: [lib/compose.yaml]', { files })
    t.notMatch(service().image, { args: { A: 'lib' } })
  },
)

t.test('a host may have several addresses in one entry', (t) => {
  const { container } = composeWeb('extra_hosts: ["a=1.2.3.4,[::1]", "b:::2"]')
  t.same(container().HostConfig?.ExtraHosts, ['a:1.2.3.4', 'a:::1', 'b:::2'])
  t.end()
})

t.test('a count of -1 means all GPUs', (t) => {
  t.has(composeWeb('gpus: [{count: -1}]').container().HostConfig?.DeviceRequests, [{ Count: -1 }])
  t.end()
})

t.test('an empty name is reported once, at its key', (t) => {
  for (const [kind, use] of [
    ['networks', 'a'],
    ['volumes', '"a:/a"'],
  ]) {
    const { errors } = composeWeb(`${kind}: [${use}]`, {}, `${kind}: {a: {name: "$UNSET"}}`)
    t.equal(errors.length, 1)
    t.match(errors[0], `${kind}.a.name`)
  }
  t.end()
})

t.test('a log driver without files is refused if it has their options', (t) => {
  const errorsOf = (driver: string) =>
    composeWeb(`logging: {driver: ${driver}, options: {max-size: 1m}}`).errors
  t.match(errorsOf('journald'), [/max-size/])
  for (const driver of ['local', 'loki']) t.same(errorsOf(driver), [])
  t.end()
})
