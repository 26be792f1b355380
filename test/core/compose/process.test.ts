import t from 'tap'
import { fromUtf8 } from '../../../src/base/encoding/bytes.ts'
import { isPrivilegedService } from '../../../src/core/compose/project.ts'
import { parseEnvironmentFile } from '../../../src/core/units/syntax/environment.ts'
import { joinLines, type Outcome, composeWeb } from './helpers.ts'

const withCommand = (text: string): Outcome =>
  composeWeb('command: "$TEXT"', { shell: { TEXT: text } })

t.test('a command is split into words as in Docker Compose', (t) => {
  for (const [text, words] of [
    [` a  'b c'"d e" "" # f\n`, ['a', 'b cd e', '', '#', 'f']],
    [String.raw`a\ b "\"c\"" '\n'`, ['a b', '"c"', '\\n']],
    [String.raw`printf "a\nb" c\td`, ['printf', 'a\nb', 'c\td']],
    ['echo $(a; b) `c d` e\u00A0f', ['echo', '$(a; b)', '`c d`', 'e\u00A0f']],
    [`sh -c 'a && b > $C'`, ['sh', '-c', 'a && b > $C']],
  ] as const) {
    const { container, warnings } = withCommand(text)
    t.same([container().Cmd, warnings], [words, []], text)
  }
  t.match(joinLines(withCommand('echo "a').errors), /command: a quote is not closed/)
  t.end()
})

t.test('a later label_file overrides an earlier one, and labels override both', (t) => {
  const files = { first: 'a=1\nb=1\nc=1', second: '# comment\nb="2 $a$SHELL"\ncom.example.d=2' }
  const setup = { files, shell: { SHELL: 'not seen' } }
  const { container } = composeWeb('label_file: [first, second], labels: [c=3]', setup)
  t.has(container().Labels, { a: '1', b: '2 1', c: '3', 'com.example.d': '2' })
  t.match(composeWeb('label_file: gone').errors, [/label_file: the file gone does not exist/])
  t.end()
})

t.test('the name of a CDI device becomes a request for the driver cdi', (t) => {
  const name = 'nvidia.com/gpu=0:1'
  for (const device of [`"${name}"`, `{source: "${name}", target: "${name}", permissions: rwm}`]) {
    const { HostConfig } = composeWeb(`devices: [${device}, /dev/kvm]`).container()
    t.match(HostConfig?.DeviceRequests, [{ Driver: 'cdi', Count: 0, DeviceIDs: [name] }])
    t.match(HostConfig?.Devices, [{ PathOnHost: '/dev/kvm' }])
  }
  t.end()
})

t.test('a command ends at a shell operator, with a warning', (t) => {
  for (const text of ['a b && c', 'a b; c', 'a b|c', 'a b 2>/dev/null']) {
    const { container, warnings } = withCommand(text)
    t.same(container().Cmd, ['a', 'b'], text)
    t.match(joinLines(warnings), /no shell reads this command.*sh -c/)
  }
  t.end()
})

t.test('the words of the entry point come before those of the command', (t) => {
  const { Entrypoint, Cmd } = composeWeb('entrypoint: sh -c, command: ["a b"]').container()
  t.same([Entrypoint, Cmd], [['sh'], ['-c', 'a b']])
  t.same(composeWeb('entrypoint: [], command: a').warnings, [])
  t.match(joinLines(composeWeb('entrypoint: []').warnings), /also removes the command of the image/)
  t.end()
})

t.test('a variable without a value comes from the shell, or stays unset', (t) => {
  t.same(composeWeb('environment: [A, B, C=]', { shell: { A: 'shell' } }).container().Env, [
    'A=shell',
    'B',
    'C=',
  ])
  t.end()
})

t.test('the values of env_file become a secret, and are not in the unit file', (t) => {
  const files = {
    'a.env': `PASSWORD='hunter2 "$\`\\ \n#'\nHOST=a\nMODE=file`,
    '../b.env': 'URL=$HOST/$MODE/$LEVEL\nHOST=b',
    'raw.env': 'RAW="$A"',
  }
  const { service, unitFile, container, warnings } = composeWeb(
    'env_file: [a.env, ~/b.env, {path: raw.env, format: raw}, {path: lost, required: false}], environment: {MODE: own, LEVEL: 3}',
    { files },
  )
  const stored = service().secrets.flatMap(({ value }) => parseEnvironmentFile(fromUtf8(value)))
  t.strictSame(Object.fromEntries(stored), {
    PASSWORD: 'hunter2 "$`\\ \n#',
    HOST: 'b',
    URL: 'a/own/3',
    RAW: '"$A"',
  })
  t.same([container().Env, warnings], [['MODE=own', 'LEVEL=3'], []])
  t.notMatch(unitFile(), /hunter2/)
  t.end()
})

t.test('a variable of env_file that cannot be a secret gets a warning', (t) => {
  const { container, warnings } = composeWeb('env_file: a.env', {
    files: { 'a.env': 'db.password=hunter2' },
  })
  t.same(container().Env, ['db.password=hunter2'])
  t.match(joinLines(warnings), /the value of db.password is visible in the unit file/)
  t.end()
})

t.test('each form of a health check is passed on to the container', (t) => {
  for (const [keys, expected] of [
    [
      'test: "a || b", interval: 1m30s, retries: 2',
      { Test: ['CMD-SHELL', 'a || b'], Interval: 90e9, Retries: 2 },
    ],
    ['test: [CMD, a, "b c"], start_period: 1s', { Test: ['CMD', 'a', 'b c'], StartPeriod: 1e9 }],
    ['timeout: 2s', { Timeout: 2e9 }],
    ['test: [NONE], interval: 1s', { Test: ['NONE'] }],
    ['test: a, disable: true', { Test: ['NONE'] }],
  ] as const)
    t.strictSame(composeWeb(`healthcheck: {${keys}}`).container().Healthcheck, expected, keys)
  t.end()
})

t.test('simple keys become settings of the container', (t) => {
  const { container } = composeWeb(
    'user: "1:2", read_only: true, privileged: "false", mem_limit: 64m, cap_drop: [ALL], tmpfs: /t, ulimits: {nofile: {soft: 1, hard: 2}}, sysctls: [net.a=1], hostname: ""',
  )
  t.has(container(), {
    User: '1:2',
    Hostname: undefined,
    HostConfig: {
      ReadonlyRootfs: true,
      Privileged: undefined,
      Memory: 64 * 2 ** 20,
      CapDrop: ['ALL'],
      Tmpfs: { '/t': '' },
      Ulimits: [{ Name: 'nofile', Soft: 1, Hard: 2 }],
      Sysctls: { 'net.a': '1' },
    },
  })
  t.end()
})

t.test('a raw env_file may have indented lines and names without values', (t) => {
  const setup = {
    files: { raw: '  A="a" #b\r\nSHELL_ONLY\nUNSET\n #C=c\n' },
    shell: { SHELL_ONLY: 's' },
  }
  const { service } = composeWeb('env_file: [{path: raw, format: raw}]', setup)
  t.same(parseEnvironmentFile(fromUtf8(service().secrets[0]?.value ?? new Uint8Array())), [
    ['A', '"a" #b'],
    ['SHELL_ONLY', 's'],
  ])
  const broken = composeWeb('env_file: [{path: raw, format: raw}]', { files: { raw: 'A B=1' } })
  t.match(joinLines(broken.errors), /^raw:0: line 1 has spaces in the name/)
  t.end()
})

t.test('a duration may have days and weeks', (t) => {
  const { service, container } = composeWeb(
    'stop_grace_period: 1w2d1s, healthcheck: {test: a, interval: 1.5d}',
  )
  t.equal(service().stopTimeoutSeconds, 9 * 86_400 + 1)
  t.equal(container().Healthcheck?.Interval, 36 * 3600e9)
  t.end()
})

t.test('a seccomp profile of the project becomes part of the unit file', async (t) => {
  const profile = '{ "comment": "a  \\"b\\" = 1% $(c) `d`",\n "value": 18446744073709551615 }\n'
  const files = { 'conf/p.json': profile, 'text.json': 'text', 'list.json': '[]' }
  const withOption = (option: string) => composeWeb(`security_opt: ["${option}"]`, { files })
  for (const option of ['=conf/p.json', ':./conf/p.json', '=/home/ana/shop/conf/p.json']) {
    const { container, plan, service, warnings } = withOption(`seccomp${option}`)
    const [value = ''] = container().HostConfig?.SecurityOpt ?? []
    t.same(JSON.parse(value.replace(/^seccomp=/, '')), JSON.parse(profile), option)
    t.match(value, '"value":18446744073709551615}', 'a 64-bit number keeps its digits')
    t.same([isPrivilegedService(plan, service()), warnings], [true, []])
  }
  for (const option of ['seccomp:unconfined', 'seccomp=/etc/p.json', 'label=disable'])
    t.same(withOption(option).flags('security-opt'), [option])
  t.match(withOption('seccomp=no.json').errors, [/the file no.json does not exist/])
  for (const file of ['text.json', 'list.json'])
    t.match(withOption(`seccomp=${file}`).errors, [`${file} is not a JSON object`])
})
