/** Runs several benchmarks one after another. Each has its own process, so that a crash ends only that benchmark. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { systemClock } from '../../src/platform/clock.ts'
import { onInterrupt } from '../../rack/processes/interrupt.ts'
import type { Progress } from './benchmark.ts'

export interface Outcome {
  readonly name: string
  readonly seconds: number
  /** Why the benchmark is broken; undefined if it works. */
  readonly problem: string | undefined
}

export interface RunAllOptions {
  readonly names: readonly string[]
  /** The arguments for Node that run one benchmark. */
  readonly argsOf: (name: string) => readonly string[]
  /** After this time, a benchmark gets SIGTERM, on which it removes its rack. Undefined means no limit. */
  readonly timeoutMs: number | undefined
}

export async function runAll(
  { names, argsOf, timeoutMs }: RunAllOptions,
  progress: Progress,
): Promise<Outcome[]> {
  const outcomes: Outcome[] = []
  let isInterrupted = false
  for (const [at, name] of names.entries()) {
    progress(`\n[${at + 1}/${names.length}] ${name}`)
    const startMs = performance.now()
    const child = spawn(process.execPath, argsOf(name), { stdio: 'inherit', timeout: timeoutMs })
    const exited = once(child, 'exit')
    const release = onInterrupt(systemClock(), () => {
      isInterrupted = true
      child.kill()
      return exited
    })
    const [code, signal] = await exited
    if (isInterrupted) break
    release()
    const failure = child.killed ? 'exceeded its time limit' : `ended with ${code ?? signal}`
    const seconds = (performance.now() - startMs) / 1000
    outcomes.push({ name, seconds, problem: code === 0 ? undefined : failure })
  }
  return outcomes
}

export function outcomeLines(outcomes: readonly Outcome[]): string[] {
  const line = (name: string, time: string, result: string): string =>
    `${name.padEnd(14)}${time.padStart(8)}  ${result}`
  const total = outcomes.reduce((sum, { seconds }) => sum + seconds, 0)
  const broken = outcomes.filter(({ problem }) => problem !== undefined)
  return [
    line('BENCHMARK', 'SECONDS', 'RESULT'),
    ...outcomes.map(({ name, seconds, problem }) =>
      line(name, seconds.toFixed(0), problem === undefined ? 'works' : `BROKEN: ${problem}`),
    ),
    line('all', total.toFixed(0), `${broken.length} of ${outcomes.length} broken`),
  ]
}
