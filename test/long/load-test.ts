/**
 * Follows the guide docs/how-to/load-testing.md on a local test cluster: 100 simulated people use a chat server, and one host
 * loses power during the test.
 *
 *     npm run example -- load-test [--people N]
 *     npm run test:long -- load-test [--people N]     (as root)
 */
import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import path from 'node:path'
import { parseArgs } from 'node:util'
import { describeError } from '../../src/base/errors.ts'
import type { RowResult } from '../../src/core/jobs/results.ts'
import type { JobInterruption, JobSummary } from '../../src/node/api/jobs/response-schemas.ts'
import {
  buildBinary,
  waitForCluster,
  removeRack,
  startHosts,
} from '../../rack/demo/cluster-steps.ts'
import { examplesDirectory, hostNames, jangada, stallMs } from '../../rack/demo/expected-state.ts'
import { StepFailed, Steps } from '../../rack/demo/steps.ts'
import { containersOn, isRunning } from '../../rack/demo/view.ts'
import { onInterrupt } from '../../rack/processes/interrupt.ts'
import { snapshotSystem } from '../../rack/lifecycle/leftovers.ts'
import { rackDown } from '../../rack/lifecycle/lifecycle.ts'
import type { Rack } from '../../rack/rack.ts'
import { rackError, until } from '../../rack/until.ts'
import { rackDependencies } from '../rack/dependencies.ts'
import { buildExampleImage, prepareStandIns } from './stand-ins/table.ts'

const example = path.join(examplesDirectory, 'load-test')
const outputDirectory = path.join(import.meta.dirname, '../../.cache/load-test')
const logFile = path.join(outputDirectory, 'run.log')
const graphFile = path.join(outputDirectory, 'people.svg')
const rackName = 'loadtest'
const browsers = 4
const jobMsMax = 600_000

const deps = rackDependencies()
const steps = new Steps({
  clock: deps.clock,
  print: (text) => process.stdout.write(text),
  isTerminal: process.stdout.isTTY,
  logFile,
  totalSteps: 9,
  errorDetails: async () => (await runningRack?.logs('n1')) ?? '',
})
let runningRack: Rack | undefined
let isInterrupted = false

/** No step begins after Ctrl-C. */
const step = <T>(purpose: string, work: () => Promise<T>): Promise<T> =>
  isInterrupted ? Promise.reject(new StepFailed()) : steps.run(purpose, purpose, work)

/** Runs a step whose work resolves with the text to show. */
const show = (purpose: string, work: () => Promise<string>): Promise<void> =>
  step(purpose, async () => steps.showResult(await work()))

async function runExample(people: number): Promise<void> {
  const takeSnapshot = () => snapshotSystem({ name: rackName })
  await rackDown(deps, { name: rackName })
  const before = await takeSnapshot()
  await show('build the binary', () => buildBinary(logFile))
  await step('download Chromium', () =>
    prepareStandIns(['node:26-bookworm-slim'], (what) =>
      steps.showActivity(`download Chromium: ${what}`),
    ),
  )
  const rack = await step('start three hosts and form a cluster', async () => {
    runningRack = await startHosts(deps, { name: rackName, blank: false })
    steps.showResult(await waitForCluster(runningRack))
    return runningRack
  })
  await show('build the image on each host', async () => {
    await buildExampleImage(rack, 'load-test:1')
    return 'Built the image load-test:1 on each host.'
  })
  const host = await step('start the chat and the people', () => start(rack, people))
  const cut = await step('wait until all people are in the chat', () =>
    cutPower(rack, host, people),
  )
  await show('wait for the results', () => waitForJob(rack, host))
  await show('check the results', () => checkResults(rack, host, people, cut))
  await show('remove everything', () => removeRack(deps, rackName, { before, takeSnapshot }))
}

/** Resolves with the chat server's host. The test never powers that host off, so later commands run there. */
async function start(rack: Rack, people: number): Promise<string> {
  await jangada(rack, 'n1', 'start', `${example}/chat.service`)
  const host = await until(
    rack.clock,
    { what: 'the chat runs', timeoutMs: stallMs, pollMs: 500 },
    async () => {
      const containers = await containersOn(rack, hostNames(rack))
      return containers.find(isRunning)?.machine
    },
  )
  const lines = (await readFile(`${example}/people.csv`, 'utf8')).split('\n')
  const command = `jangada job start people.service --table - --batch ${Math.ceil(people / browsers)} --parallel ${browsers} --detach`
  await rack.sh(host, ['env', '-C', example, ...command.split(' ')], {
    input: lines.slice(0, people + 1).join('\n'),
  })
  steps.showResult(`The chat runs on ${host}. Started ${people} people: ${command}`)
  return host
}

interface PowerCut {
  readonly host: string
  /** The instances that ran on the host. */
  readonly units: readonly string[]
  readonly atMs: number
}

async function readJob(rack: Rack, host: string): Promise<JobSummary> {
  const status = await jangada(rack, host, 'job', 'show', 'people', '--json')
  return (JSON.parse(status) as { job: JobSummary }).job
}

async function cutPower(rack: Rack, chatHost: string, people: number): Promise<PowerCut> {
  const wait = { what: 'all people are in the chat', timeoutMs: 3 * stallMs, pollMs: 5000 }
  await until(rack.clock, wait, async () => {
    const output = await jangada(rack, chatHost, 'logs', 'chat')
    const open = Number([...output.matchAll(/(\d+) sockets are open/g)].at(-1)?.[1] ?? 0)
    steps.showActivity(`${open} of ${people} people are in the chat`)
    if (open >= people) return true
    const { failed } = await readJob(rack, chatHost)
    if (failed === 0) return undefined
    throw rackError(
      `${failed} of ${people} people have failed before all were in the chat`,
      'The browsers need two idle processors. Stop other programs, or start fewer people.',
    )
  })
  const others = hostNames(rack).filter((name) => name !== chatHost)
  const instances = Map.groupBy(await containersOn(rack, others), ({ machine }) => machine)
  const [host, containers] = [...instances].toSorted(([, a], [, b]) => a.length - b.length)[0]!
  const atMs = rack.clock.wallMs()
  await rack.powerOff(host)
  const units = containers.map(({ unit }) => unit)
  steps.showResult(
    `All people are in the chat. Cut the power of ${host}, which ran ${units.join(', ')}.`,
  )
  return { host, units, atMs }
}

async function waitForJob(rack: Rack, host: string): Promise<string> {
  const wait = { what: 'the job ends', timeoutMs: jobMsMax, pollMs: 5000 }
  const job = await until(rack.clock, wait, async () => {
    const now = await readJob(rack, host)
    steps.showActivity(
      `${now.running} people are running, ${now.done} are done, ${now.failed} have failed`,
    )
    return now.state === 'running' ? undefined : now
  })
  return `The job has ${job.state}: ${job.done} rows are done, and ${job.failed} have failed.`
}

async function checkResults(
  rack: Rack,
  host: string,
  people: number,
  cut: PowerCut,
): Promise<string> {
  const report = await rack.sh(host, [
    process.execPath,
    `${example}/report/main.js`,
    'people',
    graphFile,
  ])
  steps.showResult(`The report:\n${report}`)
  const lines = await jangada(rack, host, 'job', 'results', 'people', '--format', 'json')
  const results = lines
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line) as RowResult)
  assert.deepEqual(
    results.toSorted((a, b) => a.row - b.row).map(({ row, status }) => `${row} ${status}`),
    Array.from({ length: people }, (_, index) => `${index + 1} done`),
  )

  const listed = await jangada(rack, host, 'job', 'interruptions', 'people', '--json')
  const { interruptions } = JSON.parse(listed) as { interruptions: JobInterruption[] }
  const repeated = cut.units.flatMap((unit) => {
    const interruption = interruptions.find(
      (each) => each.unit === unit && each.machineName === cut.host,
    )
    assert.ok(interruption, `the job lists no interruption of ${unit}`)
    const [[first = 0, last = 0] = []] = interruption.rows
    assert.ok(
      report.includes(`${cut.host} lost: rows ${first}..${last} `),
      'the report lacks these rows',
    )
    return results.filter(({ row }) => row >= first && row <= last)
  })
  for (const { row, startedMs, machineName } of repeated) {
    assert.ok(startedMs > cut.atMs && machineName !== cut.host, `row ${row} has not run again`)
  }
  return (
    `Each of the ${people} rows has exactly one result. The ${repeated.length} rows of ${cut.host} ran again on ` +
    `${[...new Set(repeated.map(({ machineName }) => machineName))].join(', ')}, and the report lists them.`
  )
}

function readPeople(): number {
  const { values } = parseArgs({ options: { people: { type: 'string', default: '100' } } })
  const people = Number(values.people)
  if (Number.isInteger(people) && people >= browsers && people <= 100) return people
  throw new Error(`--people must be a whole number from ${browsers} to 100`)
}

const removeEverything = () => rackDown(deps, { name: rackName })
try {
  const people = readPeople()
  mkdirSync(outputDirectory, { recursive: true })
  writeFileSync(logFile, '')
  process.stdout.write(`A load test with ${people} people on this computer. Details: ${logFile}\n`)
  const run = runExample(people)
  const release = onInterrupt(deps.clock, async () => {
    isInterrupted = true
    process.stdout.write('\nInterrupted: removing everything\n')
    await removeEverything()
    // The run may have started a host in the meantime.
    await Promise.allSettled([run])
    await removeEverything()
  })
  try {
    await run
  } finally {
    await removeEverything()
    release()
  }
  process.stdout.write(`${steps.summary()}\n`)
} catch (error) {
  if (!(error instanceof StepFailed)) process.stderr.write(`${describeError(error)}\n`)
  process.exitCode = 1
}
