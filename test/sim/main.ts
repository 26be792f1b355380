/**
 * `npm run sim -- [--seeds N] [--seed S] [--workers W]` runs N seeds, beginning with those that failed in the
 * past, and prints how often each fault happened. A run of many seeds fails if a kind of fault never
 * happened. The last line is `N seeds, F failed`.
 *
 * `--seed S --verbose` shows all events of one seed as they happen. `--seed S --until T` stops the seed at T
 * simulated milliseconds and shows the state of every machine. `--campaign` records in `campaign.json` which
 * seeds were run and which of them failed. `--hashes` prints a hash of each seed's history: two runs of a seed must
 * give the same hash.
 *
 * `--workers W` runs the seeds in W processes, which this program starts with `--worker`.
 */
import { parseArgs } from 'node:util'
import { recordCampaign } from './campaign.ts'
import { knownSeeds } from './known-seeds.ts'
import { runSeeds, serveSeeds } from './run-seeds.ts'
import type { SeedOptions, SeedResult } from './simulation.ts'
import { printFailure, Totals } from './report.ts'

/** A run of at least this many seeds must include every kind of fault. */
const seedsForEveryFault = 100
const defaultSeeds = 50
/**
 * Each batch gets new workers. Node keeps a signal of `AbortSignal.any` while it has a listener, and so keeps each
 * cluster that was left in the middle of such a wait.
 */
const seedsPerBatch = 50

const { values } = parseArgs({
  options: {
    seeds: { type: 'string' },
    seed: { type: 'string' },
    workers: { type: 'string' },
    until: { type: 'string' },
    verbose: { type: 'boolean', default: false },
    hashes: { type: 'boolean', default: false },
    campaign: { type: 'boolean', default: false },
    worker: { type: 'boolean', default: false },
  },
})

const say = (line: string): void => {
  process.stdout.write(`${line}\n`)
}

function parseCount(text: string | undefined, fallback: number): number {
  const value = text === undefined ? fallback : Number(text)
  if (Number.isSafeInteger(value) && value >= 0) return value
  throw new Error(`${text} is not a number`)
}

const first = parseCount(values.seed, 1)

/** The seeds from `first` on. Without `--seed` and `--campaign`, the seeds in `seeds.txt` run first. */
function chooseSeeds(): number[] {
  const count = parseCount(values.seeds, values.seed === undefined ? defaultSeeds : 1)
  const selected = Array.from({ length: count }, (_, at) => first + at)
  const includesKnown = values.seed === undefined && !values.campaign
  return includesKnown ? [...new Set([...knownSeeds(), ...selected])] : selected
}

const options: SeedOptions = {
  ...(values.verbose ? { onLine: say } : {}),
  ...(values.until === undefined ? {} : { untilMs: parseCount(values.until, 0) }),
}

function printResult(result: SeedResult): void {
  if (values.hashes) say(`${result.seed} ${result.hash}`)
  else if (result.failure !== undefined) printFailure(result, say)
  else if (result.isStopped) for (const line of result.timeline) say(line)
}

/** With `--campaign`, the results are recorded after each batch of seeds, so that an interrupted run loses little. */
async function run(seeds: readonly number[]): Promise<Totals> {
  const totals = new Totals()
  for (let at = 0; at < seeds.length; at += seedsPerBatch) {
    const batchTotals = new Totals()
    const startMs = Date.now()
    const onResult = (result: SeedResult): void => {
      totals.add(result)
      batchTotals.add(result)
      printResult(result)
    }
    const batch = seeds.slice(at, at + seedsPerBatch)
    await runSeeds(batch, onResult, { ...options, workers: parseCount(values.workers, 1) })
    if (values.campaign) recordCampaign(first + at, batchTotals, (Date.now() - startMs) / 1000)
    const done = at + batch.length
    if (done < seeds.length && !values.hashes) say(`... ${done} of ${seeds.length} seeds`)
  }
  return totals
}

async function main(): Promise<number> {
  const seeds = chooseSeeds()
  const startMs = Date.now()
  const totals = await run(seeds)
  const seconds = (Date.now() - startMs) / 1000
  const isComplete = values.until === undefined
  if (isComplete) for (const line of totals.lines()) say(line)
  const isShort = seeds.length < seedsForEveryFault || !isComplete
  const missing = isShort ? [] : totals.missing
  if (missing.length > 0) say(`never happened: ${missing.join(', ')}`)
  say(`${seconds.toFixed(0)} s, ${(seconds / seeds.length).toFixed(2)} s a seed`)
  say(`${seeds.length} seeds, ${totals.failed.length} failed`)
  return totals.failed.length > 0 || missing.length > 0 ? 1 : 0
}

if (values.worker) serveSeeds(options)
else process.exitCode = await main()
