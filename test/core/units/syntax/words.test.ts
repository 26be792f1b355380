import t from 'tap'
import { assertPresent } from '../../../../src/base/assert.ts'
import { parseEnvironmentFile } from '../../../../src/core/units/syntax/environment.ts'
import { parseTimeSpan } from '../../../../src/core/units/syntax/time-span.ts'
import { splitWords } from '../../../../src/core/units/syntax/words.ts'
import { containerOf, refusals, specOf, withService } from '../helpers.ts'

t.test('quotes and escapes are read', async (t) => {
  for (const [text, words] of [
    ['a  b\tc', ['a', 'b', 'c']],
    [`'a b' "c d"`, ['a b', 'c d']],
    [`a'b c'd`, ['ab cd']],
    [`'' ""`, ['', '']],
    ['a\\sb \\x41 \\101 \\u00e9 \\U0001F600', ['a b', 'A', 'A', 'é', '😀']],
    [`"a\\"b" 'c\\'d'`, ['a"b', "c'd"]],
    [`"it's"`, ["it's"]],
  ] as const) {
    t.same(splitWords(text), { ok: true, words }, text)
  }
  t.same(splitWords('\\d+ \\.'), { ok: true, words: ['\\d+', '\\.'], unknownEscape: '\\d' })
  t.same(splitWords('\\xc3\\xa9 \\303\\251'), { ok: true, words: ['é', 'é'] }, 'escapes are bytes')
  for (const text of ['"a', "b 'c", 'a\\', '\\x00']) t.notOk(splitWords(text).ok, text)
})

t.test('escaped bytes are read as a UTF-8 decoder reads them', async (t) => {
  const decoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })
  const edges = [0x7f, 0x80, 0x8f, 0x90, 0x9f, 0xa0, 0xbf, 0xc0]
  const differ: string[] = []
  for (let first = 0x80; first < 0x100; first += 1) {
    const length = first < 0xe0 ? 2 : first < 0xf0 ? 3 : 4
    for (const second of edges) {
      for (const last of edges) {
        const bytes = [first, second, last, last].slice(0, length)
        const written = bytes.map((byte) => `\\x${byte.toString(16)}`).join('')
        const read = splitWords(written)
        const parsedWords =
          read.ok && read.errorOnSubmit === undefined ? read.words.join() : undefined
        if (parsedWords !== decoded(bytes)) differ.push(written)
      }
    }
  }
  t.same(differ, [])

  function decoded(bytes: readonly number[]): string | undefined {
    try {
      return decoder.decode(Uint8Array.from(bytes))
    } catch {
      return undefined
    }
  }
})

/** The container's command when the `docker run` line ends in `tail`. The first word is always `x`. */
const commandOf = (tail: string, ...lines: readonly string[]): readonly string[] | undefined =>
  containerOf(specOf(['[Service]', ...lines, `ExecStart=docker run b x ${tail}`].join('\n'))).Cmd

t.test('variables follow the rules of systemd', async (t) => {
  const lines = ['Environment=ONE=1 "TWO=a  b" EMPTY= \'QUOTED="c d" e\'']
  t.same(commandOf('$TWO', ...lines), ['x', 'a', 'b'], 'an unbraced variable is split')
  t.same(
    commandOf('"$TWO"', ...lines),
    ['x', 'a', 'b'],
    'quotes around the variable do not prevent the split',
  )
  t.same(commandOf('${TWO}', ...lines), ['x', 'a  b'], 'a braced variable is not split')
  t.same(commandOf('a${ONE}b${ONE}', ...lines), ['x', 'a1b1'])
  t.same(commandOf('$EMPTY ${EMPTY} $UNSET ${UNSET}', ...lines), ['x', '', ''])
  t.same(
    commandOf('%i$TWO %%i', ...lines),
    ['x', 'a', 'b', '%i'],
    'an empty specifier before the variable does not prevent the split',
  )
  t.same(commandOf('$QUOTED', ...lines), ['x', 'c d', 'e'], 'quotes in the value prevent the split')
  t.same(commandOf('$$ONE $${ONE} a$$ $ a$', ...lines), ['x', '$ONE', '${ONE}', 'a$', '$', 'a$'])
})

t.test('the value of a variable is split by different rules than the command line', async (t) => {
  const wordsOf = (value: string) => commandOf('$F', `Environment='F=${value}'`)
  t.same(wordsOf('^web\\\\.example'), ['x', '^web.example'], 'every backslash is removed')
  t.same(
    commandOf('$F', 'Environment="F=it\'s a b"'),
    ['x', 'its a b'],
    'an open quote lasts to the end',
  )
})

t.test('dollar signs and semicolons reach the shell in the container', async (t) => {
  t.same(commandOf("sh -c 'echo $HOME'"), ['x', 'sh', '-c', 'echo $HOME'])
  t.same(commandOf("sh -c 'echo ${A:-b} c'"), ['x', 'sh', '-c', 'echo ${A:-b} c'])
  t.same(commandOf("find / -exec ls {} ';'"), ['x', 'find', '/', '-exec', 'ls', '{}', ';'])
  t.same(commandOf('find / -exec ls {} \\;'), ['x', 'find', '/', '-exec', 'ls', '{}', ';'])
})

t.test('words that systemd would read in an unexpected way are refused', async (t) => {
  const refusalsOf = (tail: string): readonly string[] =>
    refusals(`[Service]\nExecStart=docker run b ${tail}`)
  t.match(refusalsOf('a$ONE'), [/^2: .*write \$\{ONE\}/])
  t.match(refusalsOf('$ONE/x'), [/^2: .*write \$\{ONE\}/])
  t.match(refusalsOf('${ONE:-x}'), [/^2: .*only contain the name of a variable/])
  for (const word of ['$(hostname)', '$1', '$', "'$HOME is'"]) {
    t.match(refusalsOf(word), [/^2: .*write (\$\$|\$\{HOME\}).* for a dollar/], word)
  }
  const environment = refusals(withService('Environment=A=1 RE=\\d B=2'))
  t.match(environment, [/^3: .*does not support the escape \\d, and ignores the rest of the line/])
  t.match(refusalsOf('%h'), [/^2: .*%h: the supported specifiers are/])
  t.match(refusalsOf('a ; docker run c'), [/^2: .*one command on each line/])
})

t.test('environment files are read as systemd reads them', async (t) => {
  const text = [
    '# comment',
    '; comment',
    'A=1',
    ' B = spaced  ',
    'C="two words"  ',
    "D='single $ \\ kept'",
    'E="a\\"b\\\\c\\d"',
    'F=one\\',
    'two',
    'G="over',
    'lines"',
    'H=a"b c"d',
    'nonsense',
    '1X=bad name',
    'I=',
    'export J=1',
    'K=a#b',
  ].join('\n')
  t.same(parseEnvironmentFile(text), [
    ['A', '1'],
    ['B', 'spaced'],
    ['C', 'two words'],
    ['D', 'single $ \\ kept'],
    ['E', 'a"b\\c\\d'],
    ['F', 'onetwo'],
    ['G', 'over\nlines'],
    ['H', 'a"b c"d'],
    ['I', ''],
    ['K', 'a#b'],
  ])
})

t.test('in an environment file, quotes after unquoted text are literal', async (t) => {
  for (const [text, ...variables] of [
    ['CONF={"port":80}\n', ['CONF', '{"port":80}']],
    ["GREETING=it's me\nPORT=80\n", ['GREETING', "it's me"], ['PORT', '80']],
    ['OPTS=-e "A=b c"\n', ['OPTS', '-e "A=b c"']],
    ['A="b" c\n', ['A', 'bc']],
    ['A="x" # n\n', ['A', 'x# n']],
    ['A=b\\ \n# one \\\nB=2\nC=3', ['A', 'b '], ['C', '3']],
  ] as const) {
    t.same(parseEnvironmentFile(text), variables, text)
  }
})

t.test('very long values in an environment file are read completely', async (t) => {
  const text = `A="${'\\a'.repeat(500_000)}"\nB=${"x'".repeat(100_000)}\n# ${'\\a'.repeat(100_000)}`
  t.same(
    parseEnvironmentFile(text).map(([name, value]) => [name, value.length]),
    [
      ['A', 1_000_000],
      ['B', 200_000],
    ],
  )
})

t.test('time spans are read', async (t) => {
  for (const [text, ms] of [
    ['90', 90_000],
    ['0', 0],
    ['500ms', 500],
    ['1min 30s', 90_000],
    ['1h30m', 5_400_000],
    ['2.5s', 2500],
    ['1.5 hours', 5_400_000],
    ['100us', 1],
    ['1d', 86_400_000],
    ['1w 1d', 691_200_000],
    ['infinity', Infinity],
    ['', undefined],
    ['x', undefined],
    ['5 parsecs', undefined],
    ['-1', undefined],
    ['1constructor', undefined],
    ['9999999999999y', undefined],
  ] as const) {
    t.equal(parseTimeSpan(text), ms, text)
  }
  t.equal(assertPresent(parseTimeSpan('1month'), 'a month') * 12, parseTimeSpan('1y'))
})
