import { createHash } from 'node:crypto'
import t from 'tap'
import {
  asWritten,
  formatOptions,
  parseOptions,
  unitHash,
} from '../../../../src/core/units/syntax/options.ts'
import type { OptionsResult } from '../../../../src/core/units/syntax/options.ts'

const withoutLines = (result: OptionsResult): unknown =>
  result.ok
    ? result.options.map(({ section, name, value, line }) => [line, section, name, value])
    : result.problems.map(({ line, reason }) => `${line}: ${reason}`)

t.test('sections, comments and continued lines are read', async (t) => {
  const text = `# before everything
[Unit]
; a comment
Description = Foo = bar \t

[Service]
ExecStart=docker run \\
  --init \\
# a comment between continued lines
  busybox
Environment=
   Restart=always\r
`
  t.same(withoutLines(parseOptions(text)), [
    [4, 'Unit', 'Description', 'Foo = bar'],
    [7, 'Service', 'ExecStart', 'docker run    --init    busybox'],
    [11, 'Service', 'Environment', ''],
    [12, 'Service', 'Restart', 'always'],
  ])
})

t.test('a continued line at the end of the file is still read', async (t) => {
  t.same(withoutLines(parseOptions('[Unit]\nDescription=a\\')), [[2, 'Unit', 'Description', 'a']])
})

t.test('an escaped backslash at the end does not continue the line', async (t) => {
  const text = '[Service]\nExecStart=docker run b printf a\\\\\nRestart=always\n'
  t.same(withoutLines(parseOptions(text)), [
    [2, 'Service', 'ExecStart', 'docker run b printf a\\\\'],
    [3, 'Service', 'Restart', 'always'],
  ])
})

t.test('each broken line is reported with its number', async (t) => {
  t.same(withoutLines(parseOptions('A=1\n[Unit\n[Unit]\nnonsense upon stilts\n=x\nB=\u0007')), [
    '1: a setting comes before the first section header: write [Unit] above it',
    '2: [Unit: this is not a section header',
    '4: nonsense upon stilts: expected name=value',
    '5: =x: expected name=value',
    '6: the line contains the control character U+0007',
  ])
})

t.test('a file that is too large is refused before it is read', async (t) => {
  t.match(withoutLines(parseOptions(`[Unit]\n# ${'x'.repeat(256 * 1024)}`)), [
    /at most 262144 bytes/,
  ])
})

t.test('the hash equals that of fleet', async (t) => {
  // The expected hash comes from fleet's own test (unit/unit_test.go, TestUnitHash).
  const parsed = parseOptions('[Service]\nExecStart=/bin/sleep 100\n')
  t.ok(parsed.ok)
  if (parsed.ok) t.equal(unitHash(parsed.options), '1c6fb6f3684bafb0c173d8b8b957ceff031180c1')
})

t.test('the hash of a canonically formatted file is its SHA-1', async (t) => {
  const text = `[Unit]
Description=Browsers

[Service]
ExecStart=/usr/bin/docker run \\
  --shm-size 1g \\
  example/browser:1
Environment=A=1

[X-Fleet]
Conflicts=browser@*.service
`
  const parsed = parseOptions(text)
  t.ok(parsed.ok)
  if (!parsed.ok) return
  t.equal(unitHash(parsed.options), createHash('sha1').update(text).digest('hex'))
  t.equal(formatOptions(parsed.options), text)
  const [, start] = asWritten(parsed.options)
  t.equal(start?.value, '/usr/bin/docker run \\\n  --shm-size 1g \\\n  example/browser:1')
})

t.test('an empty line ends a continued line, and is kept when the file is rewritten', async (t) => {
  const text = '[Unit]\nDescription=a \\\n\nAfter=b.service\n'
  const parsed = parseOptions(text)
  t.same(withoutLines(parsed), [
    [2, 'Unit', 'Description', 'a'],
    [4, 'Unit', 'After', 'b.service'],
  ])
  t.ok(parsed.ok && formatOptions(parsed.options) === text)
})

t.test('options are written grouped by section, and read back the same', async (t) => {
  const options = [
    { section: 'Unit', name: 'After', value: 'a.service' },
    { section: 'Service', name: 'ExecStart', value: 'docker run b' },
    { section: 'Unit', name: 'After', value: 'b.service' },
  ]
  const text = formatOptions(options)
  t.equal(text, '[Unit]\nAfter=a.service\nAfter=b.service\n\n[Service]\nExecStart=docker run b\n')
  const reparsed = parseOptions(text)
  t.ok(reparsed.ok && unitHash(reparsed.options) === unitHash(options))
})
