/**
 * `node test/corpus/main.ts fleet DIR` reads unit files that were written for fleet. It prints why files are
 * refused, and how many are accepted. `--start` compares a sample of them with systemd. The exit code is 2 for
 * wrong arguments. `compose DIR` does the same for Compose files: see `compose.ts`.
 */
import { parseArgs } from 'node:util'

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    most: { type: 'string', default: 'Infinity' },
    seed: { type: 'string', default: '1' },
    only: { type: 'string', default: '' },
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
    'usage: npm run corpus -- fleet DIR [--list] [--start [--most N] [--seed S] [--only REGEX]]\n' +
      '       npm run corpus -- compose DIR [--list] [--start [--most N]]\n' +
      '  --most N  start only N files, chosen at random\n' +
      '  --seed S  choose other files; the default is 1\n' +
      '  --only R  start only those of the chosen files whose path matches\n' +
      '  --list    name every file with its outcome\n' +
      '  --start   start the files on a rack, and compare with systemd or Docker Compose; needs root and dist/jangada\n',
  )
  process.exitCode = 2
} else {
  const { readFleetCorpus, reportOf, sampleOf } = await import('./fleet.ts')
  const files = readFleetCorpus(directory)
  process.stdout.write(reportOf(files, values.list))
  if (values.start) {
    const { compareStarts } = await import('./fleet-starts.ts')
    const only = new RegExp(values.only)
    const sample = sampleOf(files, filesMax, values.seed).filter(({ path }) => only.test(path))
    await compareStarts(sample, files, (line) => process.stdout.write(`${line}\n`))
  }
}
