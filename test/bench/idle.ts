/** What a cluster without containers costs, beside Nomad on the same hosts and at the same time. */
import { sleep } from '../../src/ports/clock.ts'
import { nodeService } from '../../rack/cluster.ts'
import { hostNames, leaderOf, votersOf, waitForStatus } from '../../rack/demo/expected-state.ts'
import type { Rack } from '../../rack/rack.ts'
import type { Progress } from './benchmark.ts'
import { type Figure, median, singleFigure } from './figures.ts'
import { nomadLeader, startNomad } from './nomad.ts'
import { withRack } from './rack.ts'
import { usageOfService } from './scale/usage.ts'

export interface IdleOptions {
  /** Three are voters, and at least one is a worker. */
  readonly hosts: number
  readonly settleSeconds: number
  readonly idleSeconds: number
  /** Another binary, which runs on a second rack at the same time. */
  readonly baseline?: string | undefined
}

interface System {
  readonly name: string
  readonly rack: Rack
  readonly service: keyof typeof ports
  readonly leader: string
}

const voterCount = 3
const ports = { [nodeService]: '7380-7382', nomad: '4646-4648' }
const ethernetHeaderBytes = 14

const measures = {
  worker: { name: 'processor time of a worker', unit: '%' },
  follower: { name: 'processor time of a follower', unit: '%' },
  leader: { name: 'processor time of the leader', unit: '%' },
  cluster: { name: 'processor time of the cluster', unit: '%' },
  memory: { name: 'private memory of a worker', unit: 'MB' },
  sent: { name: 'sent by a worker', unit: 'KB/s' },
} as const
type Cost = Record<keyof typeof measures, number>

/** The goal for the baseline holds beside ca6a41aab. */
const ratioGoals: Readonly<Record<string, Partial<Cost>>> = {
  Nomad: { worker: Infinity, cluster: Infinity },
  baseline: { worker: Infinity, cluster: 0.75, memory: Infinity, sent: Infinity },
}

export function benchIdle(options: IdleOptions, progress: Progress): Promise<Figure[]> {
  const { hosts, baseline, settleSeconds, idleSeconds } = options
  const workers = Array.from({ length: hosts }, (_, at) => `n${at + 1}`).slice(voterCount)
  const compare = async (rack: Rack, baselineRack?: Rack): Promise<Figure[]> => {
    await startNomad(rack)
    progress(`${hosts} hosts are idle; waiting ${settleSeconds} s, and measuring ${idleSeconds} s`)
    await sleep(rack.clock, settleSeconds * 1000)
    const systems: System[] = [
      await jangadaOn(rack, 'Jangada'),
      { name: 'Nomad', rack, service: 'nomad', leader: await nomadLeader(rack) },
      ...(baselineRack === undefined ? [] : [await jangadaOn(baselineRack, 'baseline')]),
    ]
    const costs = await Promise.all(systems.map((each) => costOf(each, idleSeconds)))
    return (Object.keys(measures) as (keyof Cost)[]).flatMap((key) =>
      systems.flatMap(({ name }, at) => {
        const title = `idle ${measures[key].name}`
        const value = costs[at]![key]
        const goal = ratioGoals[name]?.[key]
        const figure = singleFigure(`${title}: ${name}`, measures[key].unit, value)
        if (goal === undefined) return [figure]
        return [
          figure,
          singleFigure(`${title}, ratio to ${name}`, 'x', costs[0]![key] / value, goal),
        ]
      }),
    )
  }
  return withRack({ hosts, workers }, (rack) =>
    baseline === undefined
      ? compare(rack)
      : withRack({ hosts, workers, binary: baseline }, (other) => compare(rack, other)),
  )
}

async function jangadaOn(rack: Rack, name: string): Promise<System> {
  const settled = await waitForStatus(
    rack,
    'n1',
    'three voters',
    (status) => votersOf(status).length === voterCount,
  )
  return { name, rack, service: nodeService, leader: leaderOf(settled) }
}

async function costOf(system: System, seconds: number): Promise<Cost> {
  const all = await Promise.all(
    hostNames(system.rack).map((host) => measureHost(system, host, seconds)),
  )
  const voters = all.slice(0, voterCount)
  const workers = all.slice(voterCount)
  const sum = (hosts: typeof all): number =>
    hosts.reduce((total, { percent }) => total + percent, 0)
  const leader = sum(voters.filter(({ host }) => host === system.leader))
  return {
    worker: sum(workers) / workers.length,
    follower: (sum(voters) - leader) / (voterCount - 1),
    leader,
    cluster: sum(all),
    memory: median(workers.map(({ megabytes }) => megabytes)),
    sent: median(workers.map(({ kilobytesPerSecond }) => kilobytesPerSecond)),
  }
}

/** The processor time includes that of the programs that the service starts, but not that of the engine. */
async function measureHost({ rack, service }: System, host: string, seconds: number) {
  const rules = ['sport', 'dport'].map(
    (end) => `oifname eth0 th ${end} ${ports[service]} counter name sent accept;`,
  )
  const table = `bench_${service}`
  const chain = `chain out { type filter hook output priority 0; ${rules.join(' ')} }`
  await rack.sh(host, ['nft', `table ip ${table} { counter sent {}; ${chain}; }`])
  const read = async () => {
    const counter = await rack.sh(host, ['nft', `list counter ip ${table} sent`])
    const [, packets, bytes] = /packets (\d+) bytes (\d+)/.exec(counter) ?? []
    return {
      atMs: rack.clock.monotonicMs(),
      ...(await usageOfService(rack, host, service)),
      bytes: Number(bytes) + Number(packets) * ethernetHeaderBytes,
    }
  }
  const before = await read()
  await sleep(rack.clock, seconds * 1000)
  const after = await read()
  return {
    host,
    percent: (100 * (after.cpuMs - before.cpuMs)) / (after.atMs - before.atMs),
    kilobytesPerSecond: (after.bytes - before.bytes) / (after.atMs - before.atMs),
    megabytes: after.megabytes,
  }
}
