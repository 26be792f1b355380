import { globSync, readFileSync } from 'node:fs'
import path from 'node:path'
import t from 'tap'
import { runAll } from './all.ts'
import { defineBenchmark, requireMeasurements, resultFromFigures } from './benchmark.ts'
import { medianAndWorst } from './figures.ts'
import { benchmarks } from './list.ts'

const ignore = (): void => undefined

const example = defineBenchmark({
  sizes: { swarmCuts: { full: 20, smoke: 0 }, clients: { full: [1, 64], smoke: [2] } },
  choices: { only: ['rows', 'people'] },
  paths: { out: 'FILE' },
  run: async (options) => ({ data: options, lines: [], figures: [] }),
})
const optionsOf = async (...words: string[]) => (await example.parse(words).run(ignore)).data

t.test('--smoke selects the smoke size, and an option overrides either size', async (t) => {
  const defaults = { only: ['rows', 'people'], out: undefined }
  t.strictSame(await optionsOf(), { ...defaults, swarmCuts: 20, clients: [1, 64] })
  t.strictSame(await optionsOf('--smoke'), { ...defaults, swarmCuts: 0, clients: [2] })
  t.strictSame(await optionsOf('--smoke', '--swarm-cuts=3', '--only=rows', '--out=a'), {
    swarmCuts: 3,
    clients: [2],
    only: ['rows'],
    out: 'a',
  })
})

t.test('a benchmark refuses options with which it would measure something else', (t) => {
  for (const word of ['--runs=1', '--only=row', '--clients=1,0', '--swarm-cuts=1.5', 'rows']) {
    t.throws(() => example.parse([word]), word)
  }
  t.end()
})

t.test('only a complete run can be recorded', async (t) => {
  t.ok(example.parse(['--record', '--swarm-cuts=3']).record)
  for (const word of ['--smoke', '--only=rows', '--out=a']) {
    t.throws(() => example.parse(['--record', word]), /--record does not go with/, word)
  }
})

t.test('a benchmark that measures nothing is broken, and one that misses a goal is not', (t) => {
  const check = (samples: number[]) => () => {
    const figures = medianAndWorst('write', 'ms', samples, { median: 1, worst: Infinity })
    requireMeasurements(resultFromFigures(figures).data)
  }
  t.doesNotThrow(check([500]))
  t.throws(check([]), /write: median; write: worst/)
  t.throws(() => requireMeasurements(resultFromFigures([]).data))
  t.throws(() => requireMeasurements({ rows: [{ perSecond: 0, p50Ms: null }] }), /p50Ms/)
  t.end()
})

t.test('a benchmark that crashes or hangs is reported, and the next one still runs', async (t) => {
  const problemsOf = async (timeoutMs: number | undefined, ...scripts: string[]) => {
    const argsOf = (script: string) => ['-e', script]
    const outcomes = await runAll({ names: scripts, argsOf, timeoutMs }, ignore)
    return outcomes.map(({ problem }) => problem !== undefined)
  }
  t.strictSame(await problemsOf(undefined, 'process.exit(1)', '0'), [true, false])
  t.strictSame(await problemsOf(1, 'setTimeout(() => 0, 60_000)'), [true])
})

t.test('the benchmarks take the options that the documentation shows', (t) => {
  const cwd = path.join(import.meta.dirname, '../..')
  const commands = globSync(['*.md', 'docs/**/*.md'], { cwd }).flatMap((page) => [
    ...readFileSync(path.join(cwd, page), 'utf8').matchAll(/npm run bench -- ([a-z][^`#\n]*)/g),
  ])
  t.ok(commands.length > 0)
  for (const [command, text = ''] of commands) {
    const [name = '', ...words] = text.trim().split(' ')
    if (name !== 'all') t.ok(benchmarks.get(name)?.parse(words), command)
  }
  t.end()
})
