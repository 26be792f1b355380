/** `npm test`: sets up the project, and runs the test files that this computer can run. */
import { parseArgs } from 'node:util'
import { buildBinary } from './lib/binary.mjs'
import { UserError, inRoot, runMain, say } from './lib/project.mjs'
import { machineObstacle, setUp } from './lib/setup.mjs'
import { kinds, recordDurations, selectFiles } from './lib/test-files.mjs'
import { TestReport, filesText, minutesOf } from './lib/test-report.mjs'
import { isInterrupted, runInWorkers } from './lib/test-workers.mjs'

const help = `npm test -- [--slow | --all] [--record] [FILTER…]

Runs the quick tests. The last line is "N passed, N failed", and counts assertions.

  --slow     run the slow tests instead
  --all      run the quick and the slow tests
  --record   store the durations of the files in test/durations.json; use an idle computer
  FILTER     run the files whose paths contain this text, quick or slow`

function parseArguments() {
  const flag = { type: 'boolean' }
  const options = { slow: flag, all: flag, record: flag, help: { ...flag, short: 'h' } }
  try {
    const { values, positionals } = parseArgs({ options, allowPositionals: true })
    return { ...values, filters: positionals }
  } catch (error) {
    throw new UserError(`${error.message.split('. ')[0]}\n\n${help}`)
  }
}

function groupOf({ slow, all, filters }) {
  if (all) return 'all'
  if (slow) return 'slow'
  return filters.length > 0 ? 'all' : 'quick'
}

/** Why this computer cannot run the tests of a kind, or undefined if it can. */
function obstacleOf({ needs }) {
  if (needs === 'debian') return machineObstacle()
  if (needs === 'linux' && process.platform !== 'linux') return 'they need Linux'
  return undefined
}

/** Runs the batches in their order. Resolves to false if a signal has interrupted them. */
async function runBatches([batch, ...later], report) {
  if (batch === undefined) return true
  const foreground = later.filter(({ hasIdleTime }) => batch.usesIdleTime && hasIdleTime)
  const rest = later.filter((each) => !foreground.includes(each))
  return (await runBatch(batch, foreground, report)) && runBatches(rest, report)
}

/**
 * A batch is a kind with its `files`. While the `foreground` batches run, `batch` has one process with a low priority.
 * Then its remaining files run as usual. Resolves to false if a signal has interrupted the tests.
 */
async function runBatch(batch, foreground, report) {
  const progress = report.beginBatch(batch.name)
  const remainingFiles = new Map(batch.files.map((file) => [file.name, file]))
  const runRemainingFiles = (options) =>
    runInWorkers([...remainingFiles.values()], { ...batch, ...options }, (result) => {
      remainingFiles.delete(result.name)
      report.addFile(progress, result)
    })
  const codes = []
  let mayContinue = true
  if (foreground.length > 0) {
    const stop = new AbortController()
    const background = runRemainingFiles({ processes: 1, isLowPriority: true, signal: stop.signal })
    mayContinue = await runBatches(foreground, report)
    stop.abort()
    codes.push(...(await background))
  }
  if (mayContinue && !codes.some(isInterrupted)) codes.push(...(await runRemainingFiles()))
  report.endBatch(progress, codes)
  return mayContinue && !codes.some(isInterrupted)
}

/** Lines that say which batches and single tests this computer could not run, and how to run them. */
function describeLeftOut(batches, skipCounts = new Map()) {
  const lines = []
  for (const { name, files, obstacle } of batches) {
    lines.push(`left out: ${name} (${filesText(files.length)}): ${obstacle}`)
  }
  for (const [reason, count] of skipCounts) {
    lines.push(`left out: single tests (${count}): ${reason}`)
  }
  if (batches.length > 0) {
    lines.push(
      'To run them, use .devcontainer, or Debian 12 or 13 and: sudo env "PATH=$PATH" npm test',
    )
  }
  return lines
}

await runMain(async () => {
  const args = parseArguments()
  if (args.help) {
    say(help)
    return 0
  }
  const group = groupOf(args)
  const selected = selectFiles(group, args.filters)
  if (selected.length === 0) throw new UserError('no test file has a path that contains a filter')
  const batches = kinds
    .map((kind) => ({
      ...kind,
      files: selected.filter((file) => file.kind === kind),
      obstacle: obstacleOf(kind),
    }))
    .filter(({ files }) => files.length > 0)
  const runnable = batches.filter(({ obstacle }) => obstacle === undefined)
  const leftOut = batches.filter(({ obstacle }) => obstacle !== undefined)
  if (runnable.length === 0) throw new UserError(describeLeftOut(leftOut).join('\n'))

  const needsMachine = runnable.some(({ needs }) => needs === 'debian')
  await setUp({ machine: needsMachine })
  if (needsMachine) await buildBinary()

  const logFile = inRoot(group === 'slow' ? '.cache/test-slow.log' : '.cache/test.log')
  const report = new TestReport(
    runnable.flatMap(({ files }) => files),
    logFile,
  )
  await runBatches(runnable, report)
  if (args.record) recordDurations(report.durations)
  const notes = describeLeftOut(leftOut, report.skipCounts)
  if (group === 'quick') {
    const slow = selectFiles('slow')
    notes.unshift(
      `"npm test -- --all" adds the slow tests: ${filesText(slow.length)}, ${minutesOf(slow)}`,
    )
  }
  return report.end(notes) ? 0 : 1
})
