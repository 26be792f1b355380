/**
 * Takes a large cluster through its life: they join, get units, are idle, and lose their leader,
 * a rack, and the power of the whole site. All but four of them are hollow (`hollow-process.ts`).
 */
import { setTimeout as pause } from 'node:timers/promises'
import { jangadaPath, waitForNode } from '../../../rack/cluster.ts'
import { votersOf, waitForStatus } from '../../../rack/demo/expected-state.ts'
import { deadlines } from '../../../src/core/liveness/deadlines.ts'
import type { Progress } from '../benchmark.ts'
import { type Figure, figureLines, singleFigure } from '../figures.ts'
import { type LargeCluster, nodes, realWorker, voters, withLargeCluster } from './large-cluster.ts'
import { allServices, submit, updatedService } from './workload.ts'

export interface ScaleOptions {
  readonly machines: readonly number[]
  readonly units: number
  readonly idleSeconds: number
  readonly only: readonly string[]
  readonly clone: string | undefined
}

/** `expected` has the disturbances that the scenario causes on purpose. */
type Scenario = (
  cluster: LargeCluster,
  options: ScaleOptions,
) => Promise<{ figures: Figure[]; expected?: Partial<Disturbances> }>
type Disturbances = Record<'elections' | 'machines lost' | 'containers stopped', number>

const unitsPerMachine = 20
const machinesPerRack = 40

export async function benchScale(options: ScaleOptions, progress: Progress): Promise<Figure[]> {
  const { clone, only } = options
  const chosen = Object.entries(scenarios).filter(([name]) =>
    ['join', 'start', ...only].includes(name),
  )
  const all: Figure[] = []
  for (const machines of options.machines) {
    const units = options.units || machines * unitsPerMachine
    await withLargeCluster({ machines, units, clone }, progress, async (cluster) => {
      for (const [name, scenario] of chosen) {
        const title = `${machines} machines, ${name}`
        progress(title)
        const figures = await measure(scenario, cluster, options)
        for (const line of figureLines(figures)) progress(`  ${line}`)
        all.push(...figures.map((each) => ({ ...each, name: `${title}: ${each.name}` })))
      }
    })
  }
  return all
}

async function measure(scenario: Scenario, cluster: LargeCluster, options: ScaleOptions) {
  const read = async (): Promise<Disturbances> => {
    const { term, lost } = await cluster.history()
    const { stopped } = await cluster.workers.count()
    return { elections: term, 'machines lost': lost, 'containers stopped': stopped }
  }
  const before = await read()
  const { figures, expected = {} } = await scenario(cluster, options)
  const after = await read()
  const keys = Object.keys(after) as (keyof Disturbances)[]
  return [
    ...figures,
    ...keys.map((key) => singleFigure(key, '', after[key] - before[key], expected[key] ?? 0)),
  ]
}

/** The hollow workers share the processors, so the leader's own work says more than the duration does. */
const withCost =
  (scenario: Scenario): Scenario =>
  async (cluster, options) => {
    const { leader } = await cluster.history()
    const before = await cluster.usageOfNode(leader)
    const result = await scenario(cluster, options)
    const seconds = ((await cluster.usageOfNode(leader)).cpuMs - before.cpuMs) / 1000
    return {
      ...result,
      figures: [...result.figures, singleFigure('processor time of the leader', 's', seconds)],
    }
  }

const join: Scenario = async (cluster) => {
  const sinceMs = performance.now()
  await cluster.workers.join('n1')
  const seconds = await cluster.secondsUntil({ acknowledged: cluster.workers.size }, sinceMs)
  return { figures: [singleFigure('all have enrolled and are ready', 's', seconds)] }
}

const start: Scenario = async (cluster) => {
  const { units } = cluster
  const sinceMs = performance.now()
  const [placed, stored] = await Promise.all([
    cluster.secondsUntil({ placed: units }, sinceMs),
    submit(cluster, allServices(units)).then(() => (performance.now() - sinceMs) / 1000),
  ])
  const running = await cluster.secondsUntil({ running: units }, sinceMs)
  return {
    figures: [
      singleFigure('all units are stored', 's', stored),
      singleFigure('the agents have all units', 's', placed, units / 5000),
      singleFigure('all units run', 's', running),
    ],
  }
}

const idle: Scenario = async (cluster, { idleSeconds }) => {
  await pause(Math.min(20, idleSeconds) * 1000)
  const { leader } = await cluster.history()
  const meters = {
    'the leader': () => cluster.usageOfNode(leader),
    'a follower': () => cluster.usageOfNode(voters.findLast((host) => host !== leader)!),
    'the real worker': () => cluster.usageOfNode(realWorker),
    'all hollow workers': () => cluster.usageOfHollowWorkers(),
  }
  const measured = Object.entries(meters).map(async ([name, read]) => {
    const before = await read()
    const sinceMs = performance.now()
    await pause(idleSeconds * 1000)
    const { cpuMs, megabytes } = await read()
    const percent = (100 * (cpuMs - before.cpuMs)) / (performance.now() - sinceMs)
    const hasGoal = name === 'the leader' && cluster.workers.size <= 2000
    return [
      singleFigure(`processor time of ${name}`, '%', percent, hasGoal ? 100 / 3 : Infinity),
      singleFigure(`private memory of ${name}`, 'MB', megabytes, hasGoal ? 1000 : Infinity),
    ]
  })
  return { figures: (await Promise.all(measured)).flat() }
}

/** Asks a follower, which has prepared nothing for these requests. */
const commands: Scenario = async (cluster) => {
  const { leader } = await cluster.history()
  const host = voters.findLast((each) => each !== leader)!
  const listing = await cluster.rack.sh(host, [
    jangadaPath,
    'machines',
    '--no-legend',
    '--fields',
    'name',
  ])
  const worker = listing.split(/\s+/).find((name) => name !== '' && !/^n\d$/.test(name))
  const figures: Figure[] = []
  for (const line of [
    'jangada ps',
    'jangada status',
    'jangada why web@1',
    `jangada machine what-if ${worker}`,
    'GET /metrics',
    'GET /',
  ]) {
    const [first, ...words] = line.split(' ')
    const argv =
      first === 'GET'
        ? ['busybox', 'wget', '-qO', '/dev/null', `http://127.0.0.1:7380${words[0]}`]
        : [jangadaPath, ...words]
    const sinceMs = performance.now()
    await cluster.rack.sh(host, argv)
    figures.push(singleFigure(line, 's', (performance.now() - sinceMs) / 1000, 1))
  }
  return { figures }
}

const update: Scenario = async (cluster) => {
  const service = updatedService(cluster.units)
  const sinceMs = performance.now()
  await submit(cluster, [service])
  const wanted = { updated: service.replicas, running: cluster.units }
  return {
    figures: [
      singleFigure('all replicas are new', 's', await cluster.secondsUntil(wanted, sinceMs)),
    ],
    expected: { 'containers stopped': service.replicas },
  }
}

/** The leader's own machine is lost, because it has no power. */
const leader: Scenario = async (cluster) => {
  const { rack, workers } = cluster
  const { leader: host } = await cluster.history()
  await rack.powerOff(host)
  await pause(3 * deadlines(workers.size).hungMs)
  await powerOn(cluster, host)
  await waitForStatus(rack, host, 'three voters', (status) => votersOf(status).length === 3)
  return { figures: [], expected: { elections: 1, 'machines lost': 1 } }
}

const rack: Scenario = async (cluster) => {
  const count = Math.min(machinesPerRack, Math.floor(cluster.workers.size / 2.5))
  const sinceMs = performance.now()
  await cluster.workers.powerOff(count)
  const seconds = await cluster.secondsUntil({ running: cluster.units }, sinceMs)
  await cluster.untilMovesEnd()
  return {
    figures: [singleFigure('its units run elsewhere', 's', seconds)],
    expected: { 'machines lost': count },
  }
}

/** The voters are back first, and wait for the workers. */
const site: Scenario = async (cluster) => {
  const { workers, units } = cluster
  await Promise.all(nodes.map((host) => cluster.rack.powerOff(host)))
  await workers.powerOff(workers.size)
  await Promise.all(nodes.map((host) => powerOn(cluster, host)))
  const sinceMs = performance.now()
  await workers.powerOn()
  const ready = await cluster.secondsUntil({ acknowledged: workers.size }, sinceMs)
  const running = await cluster.secondsUntil({ placed: units, running: units }, sinceMs)
  return {
    figures: [
      singleFigure('all are ready again', 's', ready),
      singleFigure('all units run again', 's', running),
    ],
    expected: { elections: Infinity },
  }
}

async function powerOn(cluster: LargeCluster, host: string): Promise<void> {
  await cluster.rack.powerOn(host)
  await cluster.workers.routeFrom(host)
  await waitForNode(cluster.rack, host)
}

const scenarios = {
  join: withCost(join),
  start: withCost(start),
  idle,
  commands,
  update: withCost(update),
  leader,
  rack,
  site,
}
