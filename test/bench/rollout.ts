/**
 * Measures deployments on three machines with real engines: `compose up` of an unchanged project, a rolling update, and
 * the bytes that a large service takes in the store. With `--baseline`, another build does the same right afterwards.
 */
import { jangadaPath } from '../../rack/cluster.ts'
import { hostNames } from '../../rack/demo/expected-state.ts'
import { requestNode } from '../../rack/demo/view.ts'
import { busyboxImage } from '../../rack/lifecycle/images.ts'
import type { Rack } from '../../rack/rack.ts'
import { until } from '../../rack/until.ts'
import type { Progress } from './benchmark.ts'
import { type Figure, median } from './figures.ts'
import { withRack } from './rack.ts'

export interface RolloutOptions {
  readonly runs: number
  /** Of the unchanged project. */
  readonly services: number
  /** Of the rolling update. */
  readonly replicas: number
  /** The replicas of the service whose bytes are counted. */
  readonly storedReplicas: number
  /** The replicas of a service that only this build deploys, updates and rolls back. */
  readonly largeReplicas: number
  readonly baseline: string | undefined
}

const timeoutMs = 1_200_000
/** Beside ca6a41aab. */
const goals = { unchanged: Infinity, update: Infinity, checkedUpdate: 0.6, bytes: Infinity }

const service = (version: number, replicas = 1, parallelism = 5) => ({
  image: busyboxImage,
  command: 'sleep 99999',
  stop_grace_period: '0s',
  labels: { version: String(version) },
  deploy: { replicas, update_config: { parallelism } },
})

export async function benchRollout(options: RolloutOptions, progress: Progress): Promise<Figure[]> {
  const { baseline } = options
  const [own, large] = await withRack({ hosts: 3 }, async (rack) => [
    await measure(rack, options, progress),
    await measureLarge(rack, options.largeReplicas, progress),
  ])
  if (baseline === undefined) return [...own, ...large]
  const other = await withRack({ hosts: 3, binary: baseline }, (rack) =>
    measure(rack, options, progress),
  )
  const compared = own.flatMap((figure, at): Figure[] => {
    const theirs = other[at]!
    const value = figure.value / theirs.value
    const goal = Object.values(goals)[at]!
    const ratio = {
      name: `${figure.name}: ratio`,
      unit: 'x',
      value,
      goal,
      samples: [value],
    } as const
    return [figure, { ...theirs, name: `${figure.name}: baseline` }, ratio]
  })
  return [...compared, ...large]
}

/** Returns the figures in the order of `goals`. */
async function measure(rack: Rack, options: RolloutOptions, progress: Progress): Promise<Figure[]> {
  const { runs, replicas, storedReplicas } = options
  const repeat = async (name: string, servicesOf: (run: number) => object): Promise<Figure> => {
    const samples: number[] = []
    await compose(rack, 'up', servicesOf(0))
    for (let run = 1; run <= runs; run += 1)
      samples.push(await compose(rack, 'up', servicesOf(run)))
    await compose(rack, 'down')
    return report(progress, name, 's', samples)
  }
  const many = Array.from({ length: options.services }, (_, at) => [`s${at}`, service(0)] as const)
  const unchanged = await repeat('unchanged project', () => Object.fromEntries(many))
  const update = await repeat(`update of ${replicas}`, (run) => ({ web: service(run, replicas) }))
  const healthcheck = { test: 'true', interval: '2s' }
  const checkedUpdate = await repeat(`update of ${replicas} with health checks`, (run) => ({
    web: { ...service(run, replicas), healthcheck },
  }))
  const bytesBefore = await storeBytes(rack)
  await compose(rack, 'up', { web: service(0, storedReplicas) })
  const bytes = (await storeBytes(rack)) - bytesBefore
  await compose(rack, 'down')
  return [
    unchanged,
    update,
    checkedUpdate,
    report(progress, `bytes of ${storedReplicas} replicas`, '', [bytes]),
  ]
}

async function measureLarge(rack: Rack, replicas: number, progress: Progress): Promise<Figure[]> {
  const figures: Figure[] = []
  const steps = [
    ['deployment', 'up', 1],
    ['update', 'up', 2],
    ['rollback', 'rollback', 1],
  ] as const
  for (const [name, verb, version] of steps) {
    const seconds = await compose(rack, verb, { web: service(version, replicas, 25) })
    const list = ['docker', 'ps', '-q', '--filter', `label=version=${version}`]
    const lists = await Promise.all(hostNames(rack).map((host) => rack.sh(host, list)))
    const count = lists.join('\n').split('\n').filter(Boolean).length
    if (count !== replicas) throw new Error(`${count} of ${replicas} run after the ${name}`)
    figures.push(report(progress, `${name} of ${replicas}`, 's', [seconds]))
  }
  await compose(rack, 'down')
  return figures
}

function report(progress: Progress, name: string, unit: Figure['unit'], samples: number[]): Figure {
  progress(`${name}: ${samples.map((each) => each.toFixed(2)).join(', ')} ${unit}`)
  return { name, unit, value: median(samples), goal: Infinity, samples }
}

/** Resolves with the seconds that the command takes. */
async function compose(rack: Rack, verb: string, services?: object): Promise<number> {
  const file = '/run/bench.yaml'
  if (services !== undefined)
    await rack.sh('n1', ['sh', '-c', `cat > ${file}`], { input: JSON.stringify({ services }) })
  const startMs = rack.clock.monotonicMs()
  await rack.sh('n1', [jangadaPath, 'compose', '-p', 'bench', '-f', file, verb], { timeoutMs })
  return (rack.clock.monotonicMs() - startMs) / 1000
}

/** Waits until two readings in a row agree. */
function storeBytes(rack: Rack): Promise<number> {
  let last = NaN
  return until(rack.clock, { what: 'the store is at rest', timeoutMs, pollMs: 1000 }, async () => {
    const metrics = await requestNode(rack, 'n1', 'GET', '/metrics')
    const earlier = last
    last = Number(/^jangada_store_used_bytes\S* (\S+)$/m.exec(metrics)?.[1])
    return last === earlier ? last : undefined
  })
}
