/** No command of the documentation escapes the tests: a story runs it, or the page says why none can. */
import { globSync, readFileSync } from 'node:fs'
import t from 'tap'
import { completeInlineCommands, inlineStory } from './inline-story.ts'
import { longStories } from './long-stories.ts'
import { parsePage, readPage, repository, userPages } from './pages.ts'
import { parseJangada, shellSyntaxErrorOf } from './parse.ts'
import { quickStories } from './quick-stories.ts'
import { commandsOf, keyOf, type Story } from './story.ts'

const pages = userPages.map(readPage)
const commands = pages.flatMap((page) => page.commands)
const slowStories = Object.values(longStories).flat()
const locationsOf = (stories: readonly Story[]): Set<string> =>
  new Set(stories.flatMap(commandsOf).map(({ location }) => location))

t.test('each command of a block belongs to a story, or has a reason', async (t) => {
  const quick = locationsOf(quickStories)
  const inBlocks = slowStories.filter((story) => story.commands === undefined)
  const long = locationsOf(inBlocks).difference(quick)
  const others = commands.filter(({ location }) => !quick.has(location) && !long.has(location))
  t.same(
    pages.flatMap((page) => page.problems),
    [],
  )
  t.same(
    others.filter((each) => each.notRunBecause === undefined).map((each) => each.location),
    [],
    'add a story to test/docs/quick-stories.ts',
  )
  for (const { location, text } of others) t.equal(shellSyntaxErrorOf(text), '', location)
  t.comment(
    `${commands.length} in blocks: ${quick.size} in npm test, ${long.size} in test:long, ${others.length} not run`,
  )
})

t.test('each story and each step still has a command', async (t) => {
  const unused = [...quickStories, ...slowStories].flatMap((story) => {
    const used = commandsOf(story).map((command) => keyOf(story, command))
    if (used.length === 0) return [story.page]
    const keys = Object.keys(story.steps ?? {})
    return keys.filter((key) => !used.includes(key)).map((key) => `${story.page}: ${key}`)
  })
  t.same(unused, [])
})

t.test('the parser accepts every jangada command of every page', async (t) => {
  const others = globSync(['ARCHITECTURE.md', 'CONTRIBUTING.md', 'docs/*/*.md'], {
    cwd: repository,
  })
  const refused: string[] = []
  for (const page of [...pages, ...others.map(readPage)]) {
    for (const command of [...page.commands, ...page.inlineCommands]) {
      if (!/^(dist\/)?jangada /.test(command.text)) continue
      const { refusal, isComplete } = await parseJangada(command.text)
      const problem = isComplete || page.inlineCommands.includes(command) ? refusal : 'incomplete'
      if (problem !== undefined) refused.push(`${command.location}: ${command.text}: ${problem}`)
    }
  }
  t.same(refused, [])
  const inline = pages.flatMap((page) => page.inlineCommands).map(({ text }) => text)
  const complete = await completeInlineCommands()
  const run = new Set(
    [inlineStory(complete), ...slowStories].flatMap(commandsOf).map(({ text }) => text),
  )
  const onlyParsed = complete.map(({ text }) => text).filter((text) => !run.has(text))
  t.comment(
    `${inline.length} in the text, ${new Set(inline).size} distinct, ${complete.length} complete, ` +
      `${complete.length - onlyParsed.length} in test:long; only parsed: ${onlyParsed.join(', ')}`,
  )
})

t.test('the parser accepts every example of the help texts', async (t) => {
  const examples = globSync(`${repository}/src/tools/cli/**/*.ts`)
    .flatMap((file) => [
      ...readFileSync(file, 'utf8').matchAll(/(?<!usage\(\s*)(['"])\$0 (.*?)\1,/g),
    ])
    .map(([, , words]) => `jangada ${words}`)
  t.ok(examples.length > 50)
  const refused: string[] = []
  for (const example of examples) {
    const { refusal } = await parseJangada(example)
    if (refusal !== undefined) refused.push(`${example}: ${refusal}`)
  }
  t.same(refused, [])
})

t.test('the parser finds mistakes, also in the mere name of a command', async (t) => {
  for (const words of [
    'conjure',
    'kv conjure',
    'why --conjure',
    'token --scope root',
    'user add --conjure',
  ]) {
    t.type((await parseJangada(`jangada ${words}`)).refusal, 'string', words)
  }
})

t.test('the commands, files and marks of a page are found', async (t) => {
  const page = parsePage(
    'a.md',
    [
      '# Title\n| a |\n|---|\n| `jangada logs web \\| cat` |\n',
      '<!-- not run: `fleetctl`, because it is gone -->',
      '```sh\n# a comment\nfleetctl list \\\n  --full\njangada start big   # exits with 3\n```',
      '```console\n$ jangada units\nUNIT  HOST\n```',
      '```ini\n# a.service\n[Unit]\n```',
      '```\nls\n```\n```text\njangada units\n```',
    ].join('\n'),
  )
  t.match(page.inlineCommands, [{ location: 'a.md:4', text: 'jangada logs web | cat' }])
  t.same(
    page.commands.map((each) => [each.location, each.exitCode, each.notRunBecause, each.output[0]]),
    [
      ['a.md:9', 0, 'it is gone', undefined],
      ['a.md:11', 3, undefined, undefined],
      ['a.md:14', 0, undefined, 'UNIT  HOST'],
    ],
  )
  t.same([...page.files.keys()], ['a.service'])
  t.equal(page.problems.length, 2)
})
