import t from 'tap'
import { toYaml } from '../../../src/core/compose/yaml.ts'
import { compose, joinLines, composeWeb } from './helpers.ts'

t.test('unquoted values are interpreted as in Docker Compose', (t) => {
  const { Env } = composeWeb(
    'environment: {A: 1.10, B: 0123, C: 0x1F, D: True, E: no, F: "0123", G: 12345678901234567890, H: 22:22}',
  ).container()
  t.same(Env, [
    'A=1.1',
    'B=83',
    'C=31',
    'D=true',
    'E=no',
    'F=0123',
    'G=12345678901234567890',
    'H=22:22',
  ])
  t.end()
})

t.test(
  'with <<, explicit keys override merged keys, and earlier anchors override later ones',
  (t) => {
    const { merged } = compose(`
x-a: &a {image: a, user: a}
x-b: &b {image: b, user: b, hostname: b}
services:
  web: {user: own, <<: [*a, *b]}
  other: &a {image: redefined}
  last: *a`)
    t.same(merged['web'], { image: 'a', user: 'own', hostname: 'b' })
    t.same(merged['last'], { image: 'redefined' })
    t.end()
  },
)

t.test('a YAML error is reported with its line', (t) => {
  for (const [text, message] of [
    ['services:\n  web:\n\timage: a', /^compose.yaml:3: this is not valid YAML/],
    [
      'services:\n  web: {image: a}\n  web: {image: b}',
      /^compose.yaml:3: the key web appears twice/,
    ],
    [
      'services:\n  web: *later\nx-a: &later {}',
      /^compose.yaml:2: the anchor &later is not defined/,
    ],
    ['services:\n  *web : {image: a}', /^compose.yaml:2: the anchor &web is not defined/],
    ['- web', /^compose.yaml:1: expected keys/],
  ] as const)
    t.match(joinLines(compose(text).errors), message)
  t.end()
})

t.test('aliases cannot make a small file huge', (t) => {
  const levels = (count: number): string =>
    Array.from(
      { length: count },
      (_, at) => `x-${at + 1}: &a${at + 1} [${`*a${at},`.repeat(10)}]\n`,
    ).join('')
  for (const [name, text] of Object.entries({
    'many values': `x-0: &a0 a\n${levels(12)}`,
    'a long text': `x-0: &a0 ${'a'.repeat(50_000)}\n${levels(4)}`,
    'an alias within its anchor': 'x-0: &a [*a, *a]',
  }))
    t.match(joinLines(compose(text).errors), /too large after its aliases/, name)
  t.end()
})

t.test('a printed file has the same values when it is read again', (t) => {
  const services = { web: { image: 'nginx', environment: { A: '$B', C: '0123', D: 'null' } } }
  t.strictSame(compose(toYaml({ services })).merged, services)
  t.end()
})

t.test(
  'a block scalar at the end of a file ends with a newline only if the file has one there',
  async (t) => {
    for (const [written, expected] of [
      ['|\n      one', 'one'],
      ['>\n      one\n      two', 'one two'],
      ['|+\n      one\n\n      two  ', 'one\n\ntwo  '],
      ['|\n      one\n', 'one\n'],
      ['|\n      one\n    ', 'one\n'],
      ['|\n      one\n# comment', 'one\n'],
    ]) {
      const { merged } = compose(`services:\n  web:\n    image: a\n    x-a: ${written}`)
      t.strictSame(merged?.['web'], { image: 'a', 'x-a': expected }, JSON.stringify(written))
    }
  },
)

t.test(
  'the continuation lines of a list, a mapping or a quoted string need no indentation',
  (t) => {
    for (const [written, expected] of [
      ['["a",\n    "b"]', ['a', 'b']],
      ['[\n    a, # one\n\n# two\n    b\n  ]', ['a', 'b']],
      ['{\n    a: [b,\n    c],\nd: e}', { a: ['b', 'c'], d: 'e' }],
      ['"a\n    b\n\n  # c\nd"', 'a b\n# c d'],
      ["'a\r\n    b'", 'a b'],
      ['\n    - "a\n    b"\n    - c', ['a b', 'c']],
    ] as const) {
      const { merged, errors } = compose(
        `services:\n  web:\n    x-a: ${written}\n    image: a\n    lost: 1\n`,
      )
      t.strictSame(merged?.['web'], { 'x-a': expected, image: 'a', lost: 1 }, written)
      t.match(errors, [`compose.yaml:${written.split('\n').length + 4}: services.web.lost`])
    }
    for (const open of ['[a,', '"a'])
      t.match(
        joinLines(compose(`services:\n  web:\n    x-a: ${open}\n    image: a\n`).errors),
        /^compose.yaml:[45]: this is not valid YAML/,
      )
    t.end()
  },
)

t.test('invalid YAML that Docker Compose accepts has the same values here', async (t) => {
  const read = (written: string) =>
    compose(`services:\n  web:\n    x-a: ${written}\n    image: a\n    lost: 1\n`)
  for (const [written, expected] of [
    [String.raw`"a\'b\\'c\\\'"`, String.raw`a'b\'c\'`],
    [String.raw`['a\', b\'c, "\'"]`, ['a\\', "b\\'c", "'"]],
    ['|-\n      "\\\'" [-]#c', '"\\\'" [-]#c'],
    ['"\\\'a\n  b\\\'"', "'a b'"],
    ["'a\n  \"\\''\" [-]'", 'a "\\\'" [-]'],
    ['"a"#c', 'a'],
    ['[a#b,#c\n  d]#e', ['a#b', 'd']],
    ['>-#c\n      a', 'a'],
    ['[-, "a-, b", -f,-]', ['-', 'a-, b', '-f', '-']],
    ['{a: -, b: [?]}', { a: '-', b: ['?'] }],
  ] as const) {
    const { merged, errors } = read(written)
    t.strictSame(merged?.['web'], { 'x-a': expected, image: 'a', lost: 1 }, written)
    t.match(errors, [`compose.yaml:${written.split('\n').length + 4}: services.web.lost`])
  }
  for (const written of [String.raw`"\q\'"`, '[- a]', '[a, - ]', '[-[a]]', '[a,#c]'])
    t.match(joinLines(read(written).errors), /this is not valid YAML/, written)
})

t.test('unindented lines are not repaired if each repair attempt finds very many errors', (t) => {
  const unindented = (lines: number): string =>
    `services: {web: {image: a}}\nx-a: ${'['.repeat(90)}${'\na'.repeat(lines)}${']'.repeat(90)}`
  t.same(compose(unindented(5)).errors, [])
  t.match(compose(unindented(130)).errors, [/^compose.yaml:3: .* must be sufficiently indented/])
  t.end()
})

t.test('comments without a space count towards the limit on errors in repair attempts', (t) => {
  const withComments = (comment: string, unindentedLines: number): string =>
    `services: {web: {image: a}}\nx-a: [${'\na,'.repeat(unindentedLines)}]\nx-b:\n${`- ""${comment}\n`.repeat(1000)}`
  t.same(compose(withComments('#', 2)).errors, [])
  t.same(compose(withComments(' #', 25)).errors, [], 'the file is within the limit on characters')
  t.match(compose(withComments('#', 25)).errors, [
    /^compose.yaml:3: .* must be sufficiently indented/,
  ])
  t.end()
})

t.test('a key that is a list or a mapping is refused', (t) => {
  for (const value of ['{{ name }}', '{[a]: b}', `${'{'.repeat(40)}${'}'.repeat(40)}`]) {
    const { errors } = compose(`services: {web: {image: a}}\nx-a: ${value}`)
    t.match(errors, [/^compose.yaml:2: a key cannot be a list or a mapping/])
  }
  t.end()
})
