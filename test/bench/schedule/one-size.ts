/**
 * Runs the scheduler on one generated cluster. This is a separate process, so that its memory can be measured. Prints
 * one JSON line.
 *
 *     node --expose-gc one-size.ts UNITS SEED RUNS [FILE]
 */
import { createWriteStream } from 'node:fs'
import { once } from 'node:events'
import { afterPlan, checkPlacements, checkPlan } from '../../../src/core/placement/verify.ts'
import { plan } from '../../../src/core/placement/plan.ts'
import { Scheduler } from '../../../src/core/placement/scheduler.ts'
import type { Plan } from '../../../src/core/placement/decisions.ts'
import type { Snapshot } from '../../../src/core/placement/types.ts'
import { makeCluster } from './cluster.ts'

export interface SizeFigures {
  readonly units: number
  readonly machines: number
  readonly placements: number
  readonly unplaced: number
  /**
   * Processor time of each plan that places all units. The first plan takes longer, because the JIT has not warmed up.
   */
  readonly coldMs: readonly number[]
  /** Processor time of the plan after the loss of one machine, for several machines in turn. */
  readonly lostMs: readonly number[]
  readonly movedPerMachine: number
  /** The number of rule violations that the plan checker found in all plans. */
  readonly violations: number
  readonly checkMs: number
  /** The memory that the scheduler keeps between plans, including its cluster state. */
  readonly keptMb: number
  readonly residentMb: number
}

/**
 * The number of machine losses to simulate. Large clusters get fewer, because the whole cluster is verified after each
 * loss.
 */
const lossesOf = (units: number): number => (units > 100_000 ? 5 : 20)
const planOptions = { runStates: new Map<string, boolean>(), movesMax: undefined }

/** Measures processor time instead of wall time, which other processes would distort. */
function measureTime<T>(work: () => T): { readonly ms: number; readonly result: T } {
  const before = process.cpuUsage()
  const result = work()
  const { user, system } = process.cpuUsage(before)
  return { ms: (user + system) / 1000, result }
}

function measure(
  units: number,
  seed: number,
  runs: number,
): { figures: SizeFigures; after: Snapshot } {
  const cluster = makeCluster(units, seed)
  const coldPlans = Array.from({ length: runs }, () => measureTime(() => plan(cluster)))
  const { decisions, unplaced } = (coldPlans[0] as { result: Plan }).result
  const after = afterPlan(cluster, decisions)
  const checked = measureTime(() => [...checkPlan(cluster, decisions), ...checkPlacements(after)])
  globalThis.gc?.()
  const heapBefore = process.memoryUsage().heapUsed
  const scheduler = new Scheduler()
  scheduler.update(after)
  scheduler.plan(planOptions)
  globalThis.gc?.()
  const keptMb = (process.memoryUsage().heapUsed - heapBefore) / 1e6
  const lost = loseOneByOne(scheduler, after)
  const figures: SizeFigures = {
    units,
    machines: cluster.machines.length,
    placements: after.placements.length,
    unplaced: unplaced.size,
    coldMs: coldPlans.map(({ ms }) => ms),
    lostMs: lost.map(({ ms }) => ms),
    movedPerMachine: lost.reduce((sum, { moved }) => sum + moved, 0) / lost.length,
    violations: checked.result.length + lost.reduce((sum, each) => sum + each.violations, 0),
    checkMs: checked.ms,
    keptMb,
    residentMb: process.memoryUsage.rss() / 1e6,
  }
  return { figures, after }
}

function loseOneByOne(scheduler: Scheduler, start: Snapshot) {
  let snapshot = start
  const losses = lossesOf(start.units.length)
  const step = Math.max(1, Math.floor(start.machines.length / losses))
  return start.machines
    .filter((_, n) => n % step === 0)
    .slice(0, losses)
    .map((machine) => {
      const lost = { ...machine, status: 'lost' as const }
      const machines = snapshot.machines.map((each) => (each.id === machine.id ? lost : each))
      const { ms, result } = measureTime(() => {
        scheduler.update({ machines: [lost] })
        return scheduler.plan(planOptions)
      })
      const withLoss = { ...snapshot, machines }
      const violations = checkPlan(withLoss, result.decisions).length
      const moves = result.decisions.filter(({ kind }) => kind === 'move')
      // Report the moved units as running, so that the next plan removes their old placements. Then the lost
      // machine comes back. It still has the units that could not move.
      const runStates = new Map(moves.map(({ unit, machine: to }) => [`${to}/${unit}`, true]))
      snapshot = afterPlan(withLoss, result.decisions)
      snapshot = afterPlan(snapshot, scheduler.plan({ ...planOptions, runStates }).decisions)
      snapshot = { ...snapshot, machines: start.machines }
      scheduler.update({ machines: [machine], leaving: snapshot.leaving ?? [] })
      snapshot = afterPlan(snapshot, scheduler.plan(planOptions).decisions)
      return { ms, moved: moves.length, violations }
    })
}

/**
 * Writes one item on each line, because a document with a million units exceeds the maximum string length.
 */
async function write(file: string, seed: number, { machines, units, placements }: Snapshot) {
  const stream = createWriteStream(file)
  const put = async (text: string): Promise<void> => {
    if (!stream.write(text)) await once(stream, 'drain')
  }
  await put(`{"v":1,"seed":${seed}`)
  for (const [name, items] of Object.entries({ machines, units, placements })) {
    await put(`,\n"${name}":[`)
    for (const [at, item] of items.entries())
      await put(`${at === 0 ? '' : ','}\n${JSON.stringify(item)}`)
    await put('\n]')
  }
  await put('}\n')
  stream.end()
  await once(stream, 'finish')
}

const [units, seed, runs, file] = process.argv.slice(2)
const { figures, after } = measure(Number(units), Number(seed), Number(runs))
if (file !== undefined) await write(file, Number(seed), after)
process.stdout.write(`${JSON.stringify(figures)}\n`)
