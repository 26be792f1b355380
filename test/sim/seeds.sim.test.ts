/**
 * Simulated clusters with faults. This file runs at least 20 seeds, and continues until every kind of fault, and every
 * effect such as a lost write, has happened. `npm run test:long -- seeds` runs all seeds.
 */
import t from 'tap'
import { knownSeeds } from './known-seeds.ts'
import { distributeSeeds, runnerInThisProcess, type SeedRunner, startRunner } from './run-seeds.ts'
import type { SeedResult } from './simulation.ts'
import { printFailure, Totals } from './report.ts'

const isLong = process.env['JANGADA_TEST_LONG'] === '1'
/** To run more by hand: `npm run sim -- --seed 1000 --seeds 2000`. */
const seedsMax = 120
const seedsMin = isLong ? Infinity : 20
/** Two processes share the seeds. To check determinism, each process repeats this many of the other's seeds. */
const repeatedSeeds = isLong ? 10 : 1
const runners = [runnerInThisProcess(), startRunner()]
t.teardown(() => Promise.all(runners.map((runner) => runner.stop())))
/** Allows for slow computers, on which a seed takes 20 s when they are idle, and over twice that when they are busy. */
t.setTimeout(isLong ? 7_200_000 : 1_800_000)

const totals = new Totals()
const results = new Map<SeedRunner, SeedResult[]>(runners.map((runner) => [runner, []]))

function* seeds(): Iterable<number> {
  const newSeeds = Array.from({ length: seedsMax }, (_, at) => at + 1)
  for (const seed of new Set([...knownSeeds(), ...newSeeds])) {
    if (totals.seeds >= seedsMin && totals.missing.length === 0) return
    yield seed
  }
}

t.test('simulated clusters violate no invariant, and recover from all faults', async (t) => {
  const onResult = (result: SeedResult, runner: SeedRunner): void => {
    totals.add(result)
    results.get(runner)?.push(result)
    if (result.failure !== undefined) printFailure(result, (line) => t.comment(line))
    t.equal(result.failure, undefined, `seed ${result.seed}`)
  }
  await distributeSeeds(runners, seeds(), onResult)
  for (const line of totals.lines()) t.comment(line)
  t.same(totals.missing, [], 'every kind of fault and effect happened')
})

t.test('a seed has the same history in another process', async (t) => {
  const repeat = async (first: SeedRunner, second: SeedRunner): Promise<void> => {
    for (const { seed, hash } of (results.get(first) ?? []).slice(-repeatedSeeds)) {
      t.equal((await second.run(seed)).hash, hash, `seed ${seed}`)
    }
  }
  const [here, there] = runners as [SeedRunner, SeedRunner]
  await Promise.all([repeat(here, there), repeat(there, here)])
  const hashes = [...results.values()].flat().map(({ hash }) => hash)
  t.equal(new Set(hashes).size, hashes.length, 'different seeds have different histories')
})
