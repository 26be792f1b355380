/**
 * `node test/corpus/main.ts fleet DIR` reads unit files that were written for fleet. It prints why files are
 * refused, how many are accepted, and how many of these can start without a change. The exit code is 2 for
 * wrong arguments. `compose DIR` does the same for Compose files: see `compose.ts`.
 */
import { parseArgs } from 'node:util'
import { readFleetCorpus, reportOf } from './fleet.ts'

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    most: { type: 'string', default: 'Infinity' },
    list: { type: 'boolean', default: false },
    start: { type: 'boolean', default: false },
  },
})
const [kind, directory, ...rest] = positionals
const filesMax = Number(values.most)
if (kind === 'compose' && directory !== undefined && rest.length === 0) {
  const { composeReport, readComposeCorpus, sampleOf } = await import('./compose.ts')
  const program = process.env['JANGADA_COMPOSE']
  const outcomes = readComposeCorpus(directory, program)
  process.stdout.write(composeReport(outcomes, values.list))
  if (values.start) {
    if (program === undefined) throw new Error('set JANGADA_COMPOSE to the path of Docker Compose')
    const { startComposeFiles } = await import('./compose-starts.ts')
    process.stdout.write(await startComposeFiles(directory, sampleOf(outcomes, filesMax), program))
  }
} else if (kind !== 'fleet' || directory === undefined || rest.length > 0 || !(filesMax > 0)) {
  process.stderr.write(
    'usage: npm run corpus -- fleet DIR [--most N] [--list] [--start]\n' +
      '       npm run corpus -- compose DIR [--list] [--start [--most N]]\n' +
      '  --most N  count at most N files of each directory in DIR; compose: start only N files\n' +
      '  --list    name every file with its outcome\n' +
      '  --start   compare with systemd or Docker Compose, and start every container on a real engine; needs root\n',
  )
  process.exitCode = 2
} else {
  const files = readFleetCorpus(directory, filesMax)
  process.stdout.write(reportOf(files, values.list))
  if (values.start) {
    const { startAll } = await import('./starts.ts')
    const results = await startAll(files)
    for (const { path, problem } of results) {
      if (problem !== undefined) process.stdout.write(`${path}: ${problem}\n`)
    }
    const started = results.filter(({ problem }) => problem === undefined).length
    process.stdout.write(`${String(started).padStart(5)}  started as written\n`)
  }
}
