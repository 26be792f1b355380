/**
 * Every command in the documentation is tested: either a *story* (a test that runs the commands of a page) runs it, or
 * the command itself runs tests, such as `npm test`.
 */
import { execFileSync } from 'node:child_process'
import { globSync, readFileSync } from 'node:fs'
import { open } from 'node:fs/promises'
import path from 'node:path'
import t from 'tap'
import { removeCommand } from '../../scripts/container/arguments.mjs'
import { documentedCommands } from '../etcd/compare.ts'
import { firstCluster } from './first-cluster.ts'
import { runnableInlineCommands, inlineStory } from './inline-story.ts'
import { longStories } from './long-stories.ts'
import {
  type Command,
  isTestOrBenchmark,
  parsePage,
  readPage,
  repository,
  userPages,
} from './pages.ts'
import { parseJangada } from './parse.ts'
import { quickStories } from './quick-stories.ts'
import { commandsOf, keyOf, runOnComputer, type Story } from './story.ts'

const pages = userPages.map(readPage)
const commands = pages.flatMap((page) => page.commands)
const slowStories = Object.values(longStories).flat()
const locationsOf = (stories: readonly Story[]): Set<string> =>
  new Set(stories.flatMap(commandsOf).map(({ location }) => location))
const describe = ({ location, text }: Command): string => `${location}: ${text}`

t.test(
  'a story runs each command of a code block, unless the command is a test itself',
  async (t) => {
    const quick = locationsOf([...firstCluster, ...quickStories])
    const inBlocks = slowStories.filter((story) => story.commands === undefined)
    const long = locationsOf(inBlocks).difference(quick)
    const others = commands.filter(({ location }) => !quick.has(location) && !long.has(location))
    t.same(
      pages.flatMap((page) => page.problems),
      [],
    )
    t.same(
      others.filter((each) => !isTestOrBenchmark(each)).map(describe),
      [],
      'add a story to test/docs/quick-stories.ts or long-stories.ts',
    )
    t.comment(
      `${commands.length} in blocks: ${quick.size} in quick stories, ${long.size} in test:long, ${others.length} are tests themselves`,
    )
  },
)

t.test('a story runs each jangada command in inline code', async (t) => {
  const inline = pages.flatMap((page) => page.inlineCommands).map(({ text }) => text)
  const complete = await runnableInlineCommands()
  const run = new Set(
    [inlineStory(complete), ...slowStories].flatMap(commandsOf).map(({ text }) => text),
  )
  t.same(
    complete.filter(({ text }) => !run.has(text)).map(describe),
    [],
    'add a story to test/docs/situation-stories.ts',
  )
  const distinct = new Set(inline).size
  t.comment(
    `${inline.length} in the text, ${distinct} distinct: ${complete.length} in test:long, ${distinct - complete.length} are only names`,
  )
})

t.test('a test runs each non-jangada command in inline code', async (t) => {
  const inline = pages.flatMap((page) => page.otherCommands)
  const inStories = new Set(
    slowStories.flatMap(commandsOf).map(({ text }) => text.replace(/ +# .*/, '')),
  )
  const compared = new Set(['v2', 'v3'].flatMap(documentedCommands))
  const groups = Object.groupBy(inline, (command) => {
    if (inStories.has(command.text)) return 'in test:long'
    if (compared.has(command.text)) return 'in test/etcd'
    if (command.text === removeCommand) return 'in test:long'
    if (isTestOrBenchmark(command)) return 'are tests themselves'
    return command.isName ? 'are only names' : 'escape'
  })
  t.same(groups.escape?.map(describe) ?? [], [], 'add a story to test/docs/program-stories.ts')
  const distinct = (some: readonly Command[]): number => new Set(some.map(({ text }) => text)).size
  const counts = Object.entries(groups).map(([group, some]) => `${distinct(some)} ${group}`)
  t.comment(`${inline.length} in the text, ${distinct(inline)} distinct: ${counts.join(', ')}`)
})

t.test('a long test runs each long story', async (t) => {
  const read = (name: string) => readFileSync(`${repository}/test/long/${name}.ts`, 'utf8')
  const source = read('docs') + read('boot/arm64')
  const storiesRun = [...source.matchAll(/longStories\.(\w+)/g)].map(([, name]) => name)
  t.same(
    Object.keys(longStories).filter((name) => !storiesRun.includes(name)),
    [],
  )
})

t.test(
  'each story and each step matches a command that is still in the documentation',
  async (t) => {
    const unused = [...firstCluster, ...quickStories, ...slowStories].flatMap((story) => {
      const used = commandsOf(story).map((command) => keyOf(story, command))
      if (used.length === 0) return [story.page]
      const keys = Object.keys(story.steps ?? {})
      return keys.filter((key) => !used.includes(key)).map((key) => `${story.page}: ${key}`)
    })
    t.same(unused, [])
  },
)

t.test('the parser accepts every jangada command of every page', async (t) => {
  const others = globSync(['ARCHITECTURE.md', 'CONTRIBUTING.md', 'docs/decisions/*.md'], {
    cwd: repository,
  })
  const refused: string[] = []
  for (const page of [...pages, ...others.map(readPage)]) {
    for (const command of [...page.commands, ...page.inlineCommands]) {
      if (!/^(dist\/)?jangada(-rack)? /.test(command.text)) continue
      const { refusal, isComplete } = await parseJangada(command.text)
      const problem = isComplete || page.inlineCommands.includes(command) ? refusal : 'incomplete'
      if (problem !== undefined) refused.push(`${command.location}: ${command.text}: ${problem}`)
    }
  }
  t.same(refused, [])
})

t.test('the parser accepts every example of the help texts', async (t) => {
  const examplesIn = (program: string, files: string): string[] =>
    globSync(`${repository}/${files}`)
      .flatMap((file) => [
        ...readFileSync(file, 'utf8').matchAll(/(?<!usage\(\s*)(['"])\$0 (.*?)\1,/g),
      ])
      .map(([, , words]) => `${program} ${words}`)
  const examples = [
    ...examplesIn('jangada', 'src/tools/cli/**/*.ts'),
    ...examplesIn('jangada-rack', 'rack/cli.ts'),
  ]
  t.ok(examples.length > 50)
  const refused: string[] = []
  for (const example of examples) {
    const { refusal } = await parseJangada(example)
    if (refusal !== undefined) refused.push(`${example}: ${refusal}`)
  }
  t.same(refused, [])
})

/** The commands in the strings of a source file, with `1` for each value that is filled in. */
function suggestedCommands(source: string): string[] {
  const strings = source
    .replaceAll(/^\s*(?:\/\*\*|\*|\/\/).*/gm, '')
    .replaceAll(/['`] \+\s+['`]/g, '')
    .replaceAll(/\$\{(?:[^{}]|\{[^{}]*\})*\}/g, '1')
  const command = /(?<![\w/.-])jangada (?!binary|or )[a-z][^"'`;)\n\\]*/g
  const prose = /(?:[.,:]$|[.,:] | \(| (?:shows|lists|prints|waits) ).*/
  return Array.from(strings.matchAll(command), ([text]) => text.replace(prose, ''))
}

t.test('the parser accepts every command that a hint, an alert or a page suggests', async (t) => {
  // These files have the program's name in scripts and in cryptographic labels.
  const exclude = ['**/completion/scripts.ts', '**/sealing.ts', '**/nonce.ts']
  const suggested = globSync('src/**/*.ts', { cwd: repository, exclude }).flatMap((file) =>
    suggestedCommands(readFileSync(`${repository}/${file}`, 'utf8')),
  )
  t.ok(suggested.length > 400)
  const refused: string[] = []
  for (const text of new Set(suggested)) {
    const { refusal = '' } = await parseJangada(text)
    const isPlaceholder = /cannot be "?(?:1|[A-Z]+)\b/.test(refusal)
    const hasVariableVerb = /^jangada (?:job|service|compose -p 1) 1\b/.test(text)
    const isIncomplete = refusal.endsWith(' is missing')
    if (refusal !== '' && !isPlaceholder && !hasVariableVerb && !isIncomplete)
      refused.push(`${text}: ${refusal}`)
  }
  t.same(refused, [])
})

t.test('the parser finds mistakes, even in a command without its arguments', async (t) => {
  for (const words of [
    'conjure',
    'kv conjure',
    'why --conjure',
    'token add --scope root',
    'cluster ca rotate --conjure',
  ]) {
    t.type((await parseJangada(`jangada ${words}`)).refusal, 'string', words)
  }
})

t.test('parsePage finds the commands, files and exit codes of a page', async (t) => {
  const page = parsePage(
    'a.md',
    [
      '# Title\n| a |\n|---|\n| `jangada logs web \\| cat` |\n',
      '```sh\n# a comment\nfleetctl list \\\n  --full\njangada start big   # exits with 3\n```',
      '```console\n$ jangada units\nUNIT  HOST\n```',
      '```ini\n# a.service\n[Unit]\n```',
      '```\nls\n```\n```text\njangada units\n```',
    ].join('\n'),
  )
  t.match(page.inlineCommands, [{ location: 'a.md:4', text: 'jangada logs web | cat' }])
  t.same(
    page.commands.map((each) => [each.location, each.exitCode, each.output[0]]),
    [
      ['a.md:8', 0, undefined],
      ['a.md:10', 3, undefined],
      ['a.md:13', 0, 'UNIT  HOST'],
    ],
  )
  t.same([...page.files.keys()], ['a.service'])
  t.equal(page.problems.length, 2)
})

t.test(
  'a command of another program is distinguished from a mere mention, and from other code',
  async (t) => {
    const names = 'See `ss`, `docker run`, `docker run --rm` and `/bin/sh -c …`.'
    const instructions = 'See `ss -lnp` and `docker port web`. Run\n`docker ps`, and check `dmesg`.'
    const page = parsePage('a.md', `${names} ${instructions} Use \`ExecStop=docker stop web\`.`)
    t.same(
      page.otherCommands.map(({ text, isName }) => (isName ? 'a name' : text)),
      [...Array(4).fill('a name'), 'ss -lnp', 'docker port web', 'docker ps', 'dmesg'],
    )
  },
)

t.test('a command is exempt from stories only if it runs tests or benchmarks', async (t) => {
  const tests = [
    'npm test   # runs all tests',
    'npm run test:long -- reproducible DIR',
    'npm run bench -- settled',
  ]
  const others = [
    'npm start',
    'npm test && npm start',
    'npm run test:long -- conjure',
    'npm run bench -- conjure',
  ]
  const page = parsePage('a.md', ['```sh', ...tests, ...others, '```'].join('\n'))
  t.same(
    page.commands.filter(isTestOrBenchmark).map(({ text }) => text),
    tests,
  )
})

t.test('a late command ends with the processes that it has started', async (t) => {
  const fifo = path.join(t.testdir(), 'fifo')
  execFileSync('mkfifo', [fifo])
  const deadline = new AbortController()
  const script = '(sleep 3600 >"$0"; true); true'
  const result = runOnComputer(['bash', '-c', script, fifo], deadline.signal)
  // A FIFO opens when its writer has started, and ends when the writer has.
  await using reader = await open(fifo)
  deadline.abort()
  t.same(await result, { code: 1, timedOut: true })
  t.equal(await reader.readFile('utf8'), '')
})
