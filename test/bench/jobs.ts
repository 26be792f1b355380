/**
 * Measures the time to run `true` in many containers ("rows") on three Docker engines: as a Jangada job, with GNU
 * parallel and `docker run --rm`, and as a `replicated-job` of Docker Swarm. No image has to be pulled.
 */
import path from 'node:path'
import { jangadaPath } from '../../rack/cluster.ts'
import { hostNames } from '../../rack/demo/expected-state.ts'
import { engineSocket } from '../../rack/host/engine.ts'
import { busyboxImage } from '../../rack/lifecycle/images.ts'
import { runOrThrow } from '../../rack/processes/processes.ts'
import type { Rack } from '../../rack/rack.ts'
import { until } from '../../rack/until.ts'
import { debianPrograms } from './debian-programs.ts'
import { startSwarm, swarmImage } from './failover-swarm.ts'
import type { Figure } from './figures.ts'
import { withRack } from './rack.ts'

export interface JobRowsOptions {
  readonly rows: number
  /** Each system tries these values on `trialRows` rows, and then runs all rows with its fastest value. */
  readonly parallelisms: readonly number[]
  /** Must differ from `rows`, because the number of rows is part of a job's name. */
  readonly trialRows: number
}

const timeoutMs = 1_800_000

/** Runs `rows` containers, `parallel` at a time. Throws unless all succeed. */
type Runner = (rows: number, parallel: number) => Promise<unknown>

export function benchJobRows(
  { rows, parallelisms, trialRows }: JobRowsOptions,
  progress: (line: string) => void,
): Promise<Figure[]> {
  return withRack({ hosts: 3 }, async (rack) => {
    const measure = async (name: string, count: number, run: () => Promise<unknown>) => {
      const startMs = rack.clock.monotonicMs()
      await run()
      const value = (rack.clock.monotonicMs() - startMs) / 1000
      progress(`${name}: ${count} rows in ${value.toFixed(1)} s, ${(count / value).toFixed(2)}/s`)
      return { name, unit: 's', value, goal: Infinity, samples: [value] } as const
    }
    const atFastest = async (name: string, run: Runner): Promise<Figure> => {
      const at = (count: number, parallel: number) =>
        measure(`${name}, ${parallel} at a time`, count, () => run(count, parallel))
      const times: number[] = []
      for (const parallel of parallelisms) times.push((await at(trialRows, parallel)).value)
      return at(rows, parallelisms[times.indexOf(Math.min(...times))] ?? 1)
    }
    const own = await atFastest('jangada job start', jangadaJobs(rack))
    for (const host of hostNames(rack)) await rack.stopService(host, 'jangada')
    const direct = await atFastest('GNU parallel', await gnuParallel(rack))
    const swarm = await atFastest("Swarm's replicated-job", await swarmJobs(rack))
    const ratio = (name: string, other: Figure, goal: number): Figure => {
      const value = own.value / other.value
      return { name: `ratio of the time to ${name}`, unit: 'x', value, goal, samples: [value] }
    }
    return [own, direct, swarm, ratio('GNU parallel', direct, 1 / 0.9), ratio('Swarm', swarm, 1)]
  })
}

/** Compares this build with another one, at the first of `parallelisms`. Each build gets a new rack. */
export async function benchJobRowsAgainst(
  { rows, parallelisms: [parallel = 1], trialRows }: JobRowsOptions,
  baseline: string,
  progress: (line: string) => void,
): Promise<Figure[]> {
  const measure = (name: string, build: { readonly binary?: string }) =>
    withRack({ hosts: 3, ...build }, async (rack): Promise<Figure> => {
      await jangadaJobs(rack)(trialRows, parallel)
      const startMs = rack.clock.monotonicMs()
      await jangadaJobs(rack)(rows, parallel)
      const value = (rack.clock.monotonicMs() - startMs) / 1000
      progress(`${name}: ${rows} rows in ${value.toFixed(1)} s`)
      return { name: `${rows} rows: ${name}`, unit: 's', value, goal: Infinity, samples: [value] }
    })
  const own = await measure('this build', {})
  const other = await measure('baseline', { binary: baseline })
  const value = own.value / other.value
  return [own, other, { name: 'ratio of the times', unit: 'x', value, goal: 1, samples: [value] }]
}

/** `jangada job start` returns when the result of every row is stored on two machines. */
function jangadaJobs(rack: Rack): Runner {
  const input = `[Container]\nImage=${busyboxImage}\nExec=true\n`
  return async (rows, parallel) => {
    const file = `/run/rows${rows}by${parallel}.service`
    await rack.sh('n1', ['sh', '-c', `cat > ${file}`], { input })
    const options = ['--range', `1..${rows}`, '--parallel', `${parallel}`]
    await rack.sh('n1', [jangadaPath, 'job', 'start', file, ...options], { timeoutMs })
  }
}

/**
 * Each job slot of GNU parallel always uses the same engine, so that all engines have the same number of containers.
 */
async function gnuParallel(rack: Rack): Promise<Runner> {
  const directory = await debianPrograms(['parallel'])
  const pids = await Promise.all(hostNames(rack).map((host) => rack.initPid(host)))
  const engine = `{= $_ = (qw(${pids.map(engineSocket).join(' ')}))[slot() % ${pids.length}] =}`
  const script = `seq "$1" | PARALLEL_HOME="$0" "$0/usr/bin/parallel" --will-cite -j "$2" "$3"`
  const command = `docker -H unix://${engine} run --rm ${busyboxImage} true`
  return (rows, parallel) =>
    runOrThrow(['sh', '-c', script, path.resolve(directory), `${rows}`, `${parallel}`, command], {
      timeoutMs,
    })
}

async function swarmJobs(rack: Rack): Promise<Runner> {
  await startSwarm(rack)
  for (const host of hostNames(rack)) await rack.sh(host, ['docker', 'pull', swarmImage])
  const service = (...words: string[]) => rack.sh('n1', ['docker', 'service', ...words])
  return async (rows, parallel) => {
    const name = `rows${rows}by${parallel}`
    const job = ['--mode=replicated-job', `--replicas=${rows}`, `--max-concurrent=${parallel}`]
    await service('create', '--detach', '--name', name, ...job, swarmImage, 'true')
    // Poll instead of letting the Docker client wait: its progress display would list all tasks several times a second.
    await until(rack.clock, { what: `${name} has completed`, timeoutMs, pollMs: 500 }, async () => {
      const counts = await service('ls', '--filter', `name=${name}`, '--format', '{{.Replicas}}')
      return counts.includes(`(${rows}/${rows} completed)`) ? true : undefined
    })
  }
}
