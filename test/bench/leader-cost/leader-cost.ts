/** Measures the leader's processor time for each unit, beside Nomad's and, with `--baseline`, beside another build's. */
import { jangadaPath } from '../../../rack/cluster.ts'
import type { Progress } from '../benchmark.ts'
import { type Figure, singleFigure } from '../figures.ts'
import { type LargeCluster, withLargeCluster } from '../scale/large-cluster.ts'
import { allServices, submit, updatedService } from '../scale/workload.ts'
import { type Cost, costOf, type Workload } from './meter.ts'
import { nomadCosts } from './nomad-cost.ts'
import { stepMicroseconds } from './rollout-step.ts'

export interface LeaderCostOptions extends Workload {
  readonly only: readonly string[]
  readonly baseline: string | undefined
}

/** For the main thread, beside ca6a41aab. */
const baselineGoals = { start: 0.4, update: 0.3, 'compose up': 0.3 }
type Operation = keyof typeof baselineGoals
type Costs = Partial<Record<Operation, Cost>>

export async function benchLeaderCost(
  options: LeaderCostOptions,
  progress: Progress,
): Promise<Figure[]> {
  const { only, baseline } = options
  const measure = (clone?: string): Promise<Costs> =>
    withLargeCluster({ ...options, clone }, progress, (cluster) => jangadaCosts(cluster, options))
  const figures = only.includes('step') ? stepFigures() : []
  const own = only.includes('jangada') ? await measure() : {}
  const earlier = baseline === undefined ? {} : await measure(baseline)
  const nomad: Costs = only.includes('nomad') ? await nomadCosts(options) : {}
  for (const operation of Object.keys(baselineGoals) as Operation[]) {
    figures.push(
      ...compare(`${operation}, main thread`, own[operation]?.mainThread, [
        { name: 'baseline', cost: earlier[operation]?.mainThread, goal: baselineGoals[operation] },
      ]),
      ...compare(`${operation}, whole process`, own[operation]?.process, [
        { name: 'baseline', cost: earlier[operation]?.process, goal: Infinity },
        { name: 'Nomad', cost: nomad[operation]?.process, goal: 1 },
      ]),
    )
  }
  return figures
}

/** A cost is undefined if it was not measured. */
function* compare(
  title: string,
  own: number | undefined,
  others: readonly { name: string; cost: number | undefined; goal: number }[],
): Generator<Figure> {
  if (own !== undefined) yield singleFigure(`${title}: Jangada`, 'µs', own)
  for (const { name, cost, goal } of others) {
    if (cost === undefined) continue
    yield singleFigure(`${title}: ${name}`, 'µs', cost)
    if (own !== undefined) yield singleFigure(`${title}, ratio to ${name}`, 'x', own / cost, goal)
  }
}

function stepFigures(): Figure[] {
  const [small = NaN, large = NaN] = stepMicroseconds([500, 5000])
  return [
    singleFigure('a rollout step with one change: 500 replicas', 'µs', small),
    singleFigure('a rollout step with one change: 5000 replicas', 'µs', large, 2 * small),
  ]
}

/** The leader also takes the requests. */
async function jangadaCosts(cluster: LargeCluster, workload: Workload): Promise<Costs> {
  const { units, machines } = workload
  await cluster.workers.join('n1')
  await cluster.secondsUntil({ acknowledged: machines }, performance.now())
  const { leader, term } = await cluster.history()
  const readLeader = () => cluster.usageOfNode(leader)
  const start = await costOf(workload, readLeader, async () => {
    await submit(cluster, allServices(units), leader)
    await cluster.secondsUntil({ running: units }, performance.now())
  })
  const updated = updatedService(units)
  const update = await costOf({ ...workload, units: updated.replicas }, readLeader, async () => {
    await submit(cluster, [updated], leader)
    await cluster.secondsUntil({ updated: updated.replicas, running: units }, performance.now())
  })
  const up = await costOf({ ...workload, units: updated.replicas }, readLeader, () =>
    composeUp(cluster, leader, updated.replicas),
  )
  if ((await cluster.history()).term !== term) throw new Error('an election has spoilt the run')
  return { start, update, 'compose up': up }
}

/** One service with a port. */
async function composeUp({ rack }: LargeCluster, host: string, replicas: number): Promise<void> {
  const web = {
    image: 'busybox:jangada',
    pull_policy: 'never',
    ports: ['8081:80'],
    deploy: { replicas, placement: { constraints: ['node.labels.kind == hollow'] } },
  }
  const file = '/run/site.yaml'
  await rack.sh(host, ['tee', file], { input: JSON.stringify({ services: { web } }) })
  await rack.sh(host, [jangadaPath, 'compose', '-p', 'site', '-f', file, 'up'], {
    timeoutMs: 600_000,
  })
}
