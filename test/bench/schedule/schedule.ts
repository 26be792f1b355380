/** Measures what the scheduler's plans cost for clusters of several sizes. */
import path from 'node:path'
import { runOrThrow } from '../../../rack/processes/processes.ts'
import { type Figure, median, worst } from '../figures.ts'
import type { SizeFigures } from './one-size.ts'
import type { DeliveryFigures } from './delivery.ts'

/** The store's log is written here. It must be on a real disk, which `/tmp` often is not. */
const directory = '/var/tmp'
/** The number of units for which the goals apply. */
const goalUnits = 100_000
/**
 * `coldMs` is for a plan that places all units, and `lostMs` for the plan after the loss of one machine.
 * `stretchMs` is the longest time for which the main thread may work without a pause.
 */
const goals = { coldMs: 2000, lostMs: 20, stretchMs: 50 }
const oneSizeMsMax = 1_800_000
/** For clusters with more units, only planning is measured, not the delivery through the store to the agents. */
const storeUnitsMax = 100_000
/** The heap must be large, because one process holds the whole cluster and the records of the bench. */
const heapFlag = '--max-old-space-size=12000'
const planFlags = [heapFlag, '--expose-gc', '--max-semi-space-size=32']

export interface ScheduleOptions {
  readonly sizes: readonly number[]
  readonly seed: number
  readonly runs: number
  /** The file to which the largest cluster and its placements are written. */
  readonly out: string | undefined
}

export interface ScheduleReport {
  readonly seed: number
  readonly sizes: readonly SizeFigures[]
  readonly delivery: readonly DeliveryFigures[]
  readonly figures: readonly Figure[]
}

export async function benchSchedule(
  { sizes, seed, runs, out }: ScheduleOptions,
  progress: (line: string) => void,
): Promise<ScheduleReport> {
  const measured: SizeFigures[] = []
  const delivery: DeliveryFigures[] = []
  for (const units of sizes) {
    progress(`planning ${units} units`)
    const isLargest = units === Math.max(...sizes)
    const args = [units, seed, runs].map(String)
    const toFile = isLargest && out !== undefined ? [out] : []
    measured.push(await run<SizeFigures>(planFlags, 'one-size.ts', [...args, ...toFile]))
    if (units > storeUnitsMax) continue
    progress(`the same cluster with a store and ${measured.at(-1)?.machines ?? 0} agents`)
    delivery.push(
      // Pass on this process's V8 flags: `npm run bench` sets the same flags as the binary.
      await run<DeliveryFigures>([...process.execArgv, heapFlag, '--expose-gc'], 'delivery.ts', [
        String(units),
        String(seed),
        directory,
      ]),
    )
  }
  const figures = [...measured.flatMap(figuresOf), ...delivery.flatMap(deliveryFiguresOf)]
  return { seed, sizes: measured, delivery, figures }
}

/** Runs a script in a separate process. */
async function run<T>(
  flags: readonly string[],
  script: string,
  words: readonly string[],
): Promise<T> {
  const file = path.join(import.meta.dirname, script)
  const text = await runOrThrow([process.execPath, ...flags, file, ...words], {
    timeoutMs: oneSizeMsMax,
  })
  return JSON.parse(text) as T
}

function deliveryFiguresOf({
  units,
  machines,
  coldMs,
  lostMs,
  movedPerMachine,
  stretchMs,
}: DeliveryFigures): Figure[] {
  const newFigure = (name: string, unit: Figure['unit'], samples: readonly number[]): Figure => ({
    name: `${units} units on ${machines} machines, delivery to the agents: ${name}`,
    unit,
    value: median(samples),
    goal: Infinity,
    samples,
  })
  const longestStretch = (phase: string, ms: number): Figure => ({
    name: `${units} units on ${machines} machines, longest stretch on the main thread: ${phase}`,
    unit: 'ms',
    value: ms,
    samples: [ms],
    goal: units === goalUnits ? goals.stretchMs : Infinity,
  })
  return [
    newFigure('new leader', 'ms', [coldMs]),
    newFigure('one machine lost, median', 'ms', lostMs),
    newFigure('one machine lost, worst', 'ms', [worst(lostMs)]),
    newFigure('units moved after the loss of a machine', '', [movedPerMachine]),
    longestStretch('all units are placed', stretchMs.cold),
    longestStretch('machines are lost', stretchMs.lost),
    longestStretch('a new leader finds all units placed', stretchMs.elected),
    longestStretch('all units are stopped', stretchMs.stopped),
  ]
}

function figuresOf(size: SizeFigures): Figure[] {
  const { units, coldMs, lostMs, violations } = size
  const isGoal = units === goalUnits
  const withSize = (name: string): string => `${units} units on ${size.machines} machines: ${name}`
  const newFigure = (name: string, unit: Figure['unit'], value: number): Figure => ({
    name: withSize(name),
    unit,
    value,
    goal: Infinity,
    samples: [value],
  })
  const figureWithGoal = (
    name: string,
    value: number,
    goal: number,
    samples: readonly number[],
  ): Figure => ({
    name: withSize(name),
    unit: 'ms',
    value,
    goal: isGoal ? goal : Infinity,
    samples,
  })
  return [
    figureWithGoal('cold plan, best', Math.min(...coldMs), goals.coldMs, coldMs),
    newFigure('cold plan, first', 'ms', coldMs[0] ?? NaN),
    figureWithGoal('one machine lost, median', median(lostMs), goals.lostMs, lostMs),
    newFigure('one machine lost, worst', 'ms', worst(lostMs)),
    newFigure('units moved after the loss of a machine', '', size.movedPerMachine),
    newFigure('units without a place', '', size.unplaced),
    { ...newFigure('broken rules that the plan verifier found', '', violations), goal: 0 },
    newFigure('check of the whole plan', 'ms', size.checkMs),
    newFigure('memory of the scheduler between plans', 'MB', size.keptMb),
    newFigure('memory of the process', 'MB', size.residentMb),
  ]
}
