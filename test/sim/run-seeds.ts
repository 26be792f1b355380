/** Runs one simulation for each of many seeds, in this process or in several processes. */
import { fork } from 'node:child_process'
import path from 'node:path'
import { runSeed, type SeedOptions, type SeedResult } from './simulation.ts'

export interface RunOptions extends SeedOptions {
  /** The number of processes. With 1, the seeds run in this process. */
  readonly workers?: number
}

/** A process that simulates one seed after another. */
export interface SeedRunner {
  readonly run: (seed: number) => Promise<SeedResult>
  /** Resolves when the process has ended. */
  readonly stop: () => Promise<void>
}

const main = path.join(import.meta.dirname, 'main.ts')
/**
 * Most objects of a simulation live only briefly. A larger young generation (V8's semi-spaces) saves a tenth of the run
 * time.
 */
const execArgv = ['--max-semi-space-size=32']

export const runnerInThisProcess = (options: SeedOptions = {}): SeedRunner => ({
  run: (seed) => runSeed(seed, options),
  stop: () => Promise.resolve(),
})

/**
 * Starts a process. Its first seeds take twice as long as later ones, because V8 first has to compile the
 * code. A separate process therefore pays off only for many seeds.
 */
export function startRunner({ untilMs }: SeedOptions = {}): SeedRunner {
  const until = untilMs === undefined ? [] : ['--until', String(untilMs)]
  const child = fork(main, ['--worker', ...until], { execArgv })
  let pending: PromiseWithResolvers<SeedResult> | undefined
  const ended = new Promise<void>((resolve, reject) => {
    child.on('error', reject)
    child.on('exit', (code) => {
      if (code === 0) resolve()
      else reject(new Error(`a worker process exited with code ${code}`))
    })
  })
  ended.catch((error: unknown) => pending?.reject(error))
  child.on('message', (result) => pending?.resolve(result as SeedResult))
  return {
    run: (seed) => {
      pending = Promise.withResolvers()
      child.send(seed)
      return pending.promise
    },
    stop: () => {
      child.disconnect()
      return ended
    },
  }
}

/**
 * Calls `onResult` as soon as each seed ends, so the results are not in order. The next seed is taken from
 * `seeds` only when a runner is free, which lets a generator stop once there are enough results.
 */
export async function distributeSeeds(
  runners: readonly SeedRunner[],
  seeds: Iterable<number>,
  onResult: (result: SeedResult, runner: SeedRunner) => void,
): Promise<void> {
  const remaining = seeds[Symbol.iterator]()
  const work = async (runner: SeedRunner): Promise<void> => {
    for (let next = remaining.next(); next.done !== true; next = remaining.next()) {
      onResult(await runner.run(next.value), runner)
    }
  }
  await Promise.all(runners.map(work))
}

export async function runSeeds(
  seeds: Iterable<number>,
  onResult: (result: SeedResult) => void,
  { workers = 1, ...options }: RunOptions = {},
): Promise<void> {
  const runners =
    workers === 1
      ? [runnerInThisProcess(options)]
      : Array.from({ length: workers }, () => startRunner(options))
  await distributeSeeds(runners, seeds, onResult)
  await Promise.all(runners.map((runner) => runner.stop()))
}

/** Runs in the child process that `startRunner` forks, and simulates each seed that the parent sends. */
export function serveSeeds(options: SeedOptions): void {
  process.on('message', (seed) => {
    void runSeed(seed as number, options).then((result) => process.send?.(result))
  })
}
