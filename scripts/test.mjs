/**
 * `npm test [-- [SELECTION] [FILTER…]]`: sets up and builds the project, then runs the files test/**\/*.test.ts. With
 * filters, it runs only the files whose paths contain one of them. `selections` in lib/test-groups.mjs has the values
 * of SELECTION. The last line is `N passed, N failed`, which counts assertions.
 */
import { buildBinary } from './lib/binary.mjs'
import { inRoot, runMain, say } from './lib/project.mjs'
import { setUp } from './lib/setup.mjs'
import { groupFiles, longScenarios, selectFiles } from './lib/test-groups.mjs'
import { TestReport } from './lib/test-report.mjs'
import { isInterrupted, runInWorkers } from './lib/test-workers.mjs'

/** Runs the groups in their order. Resolves to false if a signal has interrupted them. */
async function runGroups([group, ...later], report) {
  if (group === undefined) return true
  const foreground = later.filter(({ hasIdleTime }) => group.usesIdleTime && hasIdleTime)
  const rest = later.filter((each) => !foreground.includes(each))
  return (await runGroup(group, foreground, report)) && runGroups(rest, report)
}

/**
 * While the `foreground` groups run, `group` has one process with a low priority. Then its remaining files run as usual.
 * Resolves to false if a signal has interrupted the tests.
 */
async function runGroup(group, foreground, report) {
  const progress = report.beginGroup(group.name, group.files.length)
  const remainingFiles = new Set(group.files)
  const runRemainingFiles = (options) =>
    runInWorkers([...remainingFiles], { ...group, ...options }, (file) => {
      remainingFiles.delete(file.name)
      report.addFile(progress, file)
    })
  const codes = []
  let mayContinue = true
  if (foreground.length > 0) {
    const stop = new AbortController()
    const background = runRemainingFiles({ processes: 1, isLowPriority: true, signal: stop.signal })
    mayContinue = await runGroups(foreground, report)
    stop.abort()
    codes.push(...(await background))
  }
  if (mayContinue && !codes.some(isInterrupted)) codes.push(...(await runRemainingFiles()))
  report.endGroup(progress, codes)
  return mayContinue && !codes.some(isInterrupted)
}

await runMain(async () => {
  const words = process.argv.slice(2)
  const options = words.filter((word) => word.startsWith('--'))
  const filters = words.filter((word) => !options.includes(word))
  const isUnitOnly = options.includes('--unit')
  const groups = groupFiles(selectFiles(options, filters))
  await setUp({ machine: !isUnitOnly })
  const report = new TestReport(inRoot('.cache/test.log'))
  if (groups.some(({ isUnit }) => !isUnit)) await buildBinary()

  const runs = groups.map((group) => ({ ...group, isQuick: isUnitOnly }))
  await runGroups(runs, report)
  if (words.length === 0) {
    say(`not run: ${longScenarios.length} long scenarios; "npm test -- --all" includes them`)
  }
  return report.end() ? 0 : 1
})
