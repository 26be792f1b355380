import t from 'tap'
import { anyCodePoint, fc } from '../../support/fast-check.ts'
import { compose, joinLines, composeWeb } from './helpers.ts'

t.test('a service becomes a unit file that does not depend on the number of replicas', (t) => {
  const keys = 'restart: always, stop_grace_period: 1m, ports: [80], command: [echo, "5% of $$A"]'
  t.equal(
    composeWeb(keys).unitFile(),
    `[Unit]
Description=Service web of the project shop
StartLimitIntervalSec=0

[Service]
Restart=always
TimeoutStopSec=60
ExecStartPre=/usr/bin/docker network create shop_default
ExecStart=/usr/bin/docker run \\
  --name shop-web-%i \\
  --label com.docker.compose.project=shop \\
  --label com.docker.compose.service=web \\
  --network name=shop_default,alias=web,alias=shop-web-%i \\
  --publish 80 \\
  nginx echo "5%% of $$A"

[X-Fleet]
Group=shop
KeepAnonymousVolumes=true

[X-Compose]
Project=shop
Service=web
`,
  )
  t.equal(composeWeb(`${keys}, scale: 3`).unitFile(), composeWeb(keys, { spread: true }).unitFile())
  t.end()
})

const specialTexts = [
  ...'$%"\'\\;#`= \t\r\n,{}\u0085\u00A0\u2028\uFEFF'.split(''),
  '${A}',
  '$A',
  '$(a)',
  '%i',
  '\\\n',
  '\\x41',
  '--',
  '\n[Unit]\n',
]
/** A unit file cannot hold NUL, or the three characters that `units/syntax/words.ts` reserves. */
const anyText = fc
  .string({
    unit: fc.oneof(
      fc.constantFrom(...specialTexts),
      fc.string({ unit: anyCodePoint, maxLength: 1 }),
      fc.string({ maxLength: 2 }),
    ),
  })
  .filter((text) => !text.includes('\0') && !/[\uE000-\uE002]/.test(text))

t.test('any text reaches the container unchanged', async (t) => {
  const keys =
    'environment: {A: "$TEXT"}, labels: {a: "$TEXT"}, command: ["$TEXT", b, "$TEXT"], healthcheck: {test: "$TEXT"}'
  const isPassedUnchanged = (text: string): boolean => {
    const { Env, Labels, Cmd, Healthcheck } = composeWeb(keys, {
      shell: { TEXT: text },
    }).container()
    const expected = [[`A=${text}`], text, [text, 'b', text], ['CMD-SHELL', text]]
    return JSON.stringify([Env, Labels?.['a'], Cmd, Healthcheck?.Test]) === JSON.stringify(expected)
  }
  const examples = specialTexts.map((text): [string] => [text])
  await t.resolves(fc.assert(fc.property(anyText, isPassedUnchanged), { numRuns: 120, examples }))
})

t.test('a value that a unit file cannot hold is refused, and not shown in the error', (t) => {
  for (const escape of ['\\0', '\\uE000']) {
    const { errors } = composeWeb(`environment: {A: "hunter2${escape}"}`)
    t.match(joinLines(errors), /^compose.yaml:1: services.web/, escape)
    t.notMatch(joinLines(errors), /hunter2/)
  }
  t.end()
})

t.test('no value can inject a line or a rule into the unit file', (t) => {
  const line = '\\nMachineMetadata=a=b'
  for (const [keys, topLevel, message] of [
    [
      `deploy: {resources: {reservations: {cpus: "1${line}"}}}`,
      '',
      /expected a number of processors/,
    ],
    [`deploy: {placement: {constraints: ['node.labels.a == b" "c=d']}}`, '', /without quotes/],
    ['', `networks: {unused: {name: "a${line}"}}`, /is not a name for a network/],
  ] as const)
    t.match(joinLines(composeWeb(keys, {}, topLevel).errors), message)
  t.match(
    joinLines(compose(`services: {"a${line}": {image: a}}`).errors),
    /the name of a service has only/,
  )
  t.end()
})

t.test(
  "Swarm's templates are replaced in the host name and in variables, but not in the command",
  (t) => {
    const { Hostname, Env, Cmd } = composeWeb(
      'hostname: "{{.Node.Hostname}}", environment: ["A={{ .Task.Slot }} {{.Other}}"], command: ["{{.Node.ID}}"]',
    ).container()
    t.same([Hostname, Env, Cmd], ['n1', ['A=1 {{.Other}}'], ['{{.Node.ID}}']])
    t.end()
  },
)

t.test(
  'the unit file of a job service has Mode=job, so that a changed secret restarts no replica',
  async (t) => {
    for (const mode of ['replicated-job', 'global-job'])
      t.match(composeWeb(`deploy: {mode: ${mode}}`).unitFile(), /\nMode=job\n$/)
  },
)
