/** Time limits for builds and tests, which must not fail only because the computer is slow or busy. */
import { readdirSync, readFileSync } from 'node:fs'
import { availableParallelism, loadavg } from 'node:os'

const loadFactorMax = 10
/** How often `watchForStall` samples the processes within one time limit. */
const samplesPerLimit = 10

/**
 * Extends a time limit on an overloaded computer. `idleMs` is the limit for an idle computer. With three runnable
 * processes for each processor, for example, the limit is tripled.
 */
export const timeLimit = (idleMs: number): number => {
  const [load = 0] = loadavg()
  return Math.round(idleMs * Math.min(loadFactorMax, Math.max(1, load / availableParallelism())))
}

/**
 * Calls `onStall` once when the process and its descendants have made no progress for `timeLimit(stallMs)`: none of
 * them has used or waited for a processor, read or written, started or ended. `onStall` gets a text such as
 * `made no progress for 60 s`. Returns a function that ends the watch.
 */
export function watchForStall(
  pid: number,
  stallMs: number,
  onStall: (problem: string) => void,
): () => void {
  const sampleMs = (): number => timeLimit(stallMs) / samplesPerLimit
  let previous: string | undefined
  let progressMs = performance.now()
  // Count samples instead of elapsed time, so that a build does not fail after it was suspended with Ctrl-Z.
  let idleSamples = 0
  const sample = (): void => {
    const counters = idleCounters(pid)
    idleSamples = counters !== undefined && counters === previous ? idleSamples + 1 : 0
    previous = counters
    if (idleSamples === 0) progressMs = performance.now()
    if (idleSamples < samplesPerLimit) timer = setTimeout(sample, sampleMs())
    else onStall(`made no progress for ${Math.round((performance.now() - progressMs) / 1000)} s`)
  }
  let timer = setTimeout(sample, sampleMs())
  return () => clearTimeout(timer)
}

/**
 * A text that changes whenever the process or one of its descendants makes progress. Undefined if one of them is
 * runnable, or without `/proc`. The reads are synchronous: they take about 10 ms, but in the thread pool of a busy
 * computer they take seconds.
 */
function idleCounters(root: number): string | undefined {
  if (readProcessFile('self', 'stat') === '') return undefined
  const processes = readdirSync('/proc')
    .filter((name) => /^\d+$/.test(name))
    .map((pid) => {
      const stat = readProcessFile(pid, 'stat')
      // The second field is a name in parentheses that may contain anything, so count the fields after it.
      const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ')
      // utime, stime, cutime and cstime of proc_pid_stat(5). The last two cover children that have ended.
      return { pid, state: fields[0], parent: fields[1], ticks: fields.slice(11, 15) }
    })
  const tree = new Set(processes.filter(({ pid }) => pid === String(root)))
  const counters: string[] = []
  for (const { pid, state, ticks } of tree) {
    if (state === 'R') return undefined
    counters.push(pid, ...ticks, readProcessFile(pid, 'io'))
    for (const other of processes) if (other.parent === pid) tree.add(other)
  }
  return counters.join(' ')
}

/** Empty if the process has ended, or if this user may not read the file. */
function readProcessFile(pid: string, name: string): string {
  try {
    return readFileSync(`/proc/${pid}/${name}`, 'utf8')
  } catch {
    return ''
  }
}
