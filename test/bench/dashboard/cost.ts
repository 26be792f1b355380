/** Measures the processor time that a node spends on serving open dashboards while one unit changes each second. */
import { spawn } from 'node:child_process'
import path from 'node:path'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Figure } from '../figures.ts'

const viewers = 100

export interface CostOptions {
  /** The duration of each measurement. */
  readonly seconds: number
  readonly origin: string
  readonly token: string
  /** The dashboards are divided evenly among these pages. */
  readonly pages: readonly string[]
  /** A command prefix that runs a program in a network namespace from which `origin` is reachable. */
  readonly prefix: readonly string[]
  /** The processor time of the node so far. */
  readonly cpuMs: () => Promise<number>
  readonly changeUnit: (count: number) => Promise<unknown>
}

/** Changes a unit once per second, and returns the node's processor usage meanwhile, in percent of one core. */
async function cpuWhileChanging({ seconds, cpuMs, changeUnit }: CostOptions): Promise<number> {
  const startMs = performance.now()
  const beforeMs = await cpuMs()
  // An even number of changes leaves the unit running.
  for (let count = 0; count < seconds || count % 2 === 1; count += 1)
    await Promise.all([changeUnit(count), sleep(1000)])
  return (100 * ((await cpuMs()) - beforeMs)) / (performance.now() - startMs)
}

/**
 * Discards a first measurement, which includes work that V8 does only once: it collects the garbage of the setup, and
 * compiles the code that handles a change.
 */
async function settledCpu(options: CostOptions): Promise<number> {
  await cpuWhileChanging(options)
  return cpuWhileChanging(options)
}

/** Call this before any dashboard is opened: after a visit, the node keeps watching the records for ten minutes. */
export const measureWithoutDashboards = settledCpu

/** `percentWithoutDashboards`: the result of `measureWithoutDashboards`. */
export async function measureCost(
  name: string,
  options: CostOptions,
  percentWithoutDashboards: number,
): Promise<Figure[]> {
  const { origin, token, pages, prefix } = options
  const script = path.join(import.meta.dirname, 'viewers.ts')
  const [command = '', ...args] = [
    ...prefix,
    process.execPath,
    script,
    origin,
    token,
    `${viewers}`,
    ...pages,
  ]
  const child = spawn(command, args, { stdio: ['pipe', 'pipe', 'inherit'] })
  try {
    const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]()
    if ((await lines.next()).value !== 'open') throw new Error('the dashboards did not open')
    const used = await settledCpu(options)
    child.stdin.end()
    const deltas = Number((await lines.next()).value)
    return [
      {
        name: `${name}: node without dashboards`,
        unit: '%',
        value: percentWithoutDashboards,
        goal: Infinity,
        samples: [],
      },
      {
        name: `${name}: ${viewers} dashboards add`,
        unit: '%',
        value: used - percentWithoutDashboards,
        goal: 5,
        samples: [],
      },
      {
        name: `${name}: changes that they received`,
        unit: '',
        value: deltas,
        goal: Infinity,
        samples: [],
      },
    ]
  } finally {
    child.kill()
  }
}
