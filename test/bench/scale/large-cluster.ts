/** A cluster of three real voters, one real worker and many hollow workers, and the meters on it. */
import { resolve } from 'node:path'
import { setTimeout as pause } from 'node:timers/promises'
import { jangadaPath, nodeService, nodeSocket } from '../../../rack/cluster.ts'
import { votersOf, waitForStatus } from '../../../rack/demo/expected-state.ts'
import { requestSocket } from '../../../rack/host/socket.ts'
import type { Rack } from '../../../rack/rack.ts'
import { until } from '../../../rack/until.ts'
import type { Progress } from '../benchmark.ts'
import { withRack } from '../rack.ts'
import { HollowWorkers } from './hollow-workers.ts'
import type { Counts } from './messages.ts'
import { type Usage, usageOf, usageOfService } from './usage.ts'

export const voters = ['n1', 'n2', 'n3']
export const realWorker = 'n4'
export const nodes = [...voters, realWorker]

const waitMsMax = 600_000
const pollMs = 250
const reportEveryMs = 10_000

export class LargeCluster {
  readonly rack: Rack
  readonly workers: HollowWorkers
  readonly units: number
  readonly #progress: Progress

  constructor(rack: Rack, machines: number, units: number, progress: Progress) {
    this.rack = rack
    this.workers = new HollowWorkers(rack, 'n5', machines)
    this.units = units
    this.#progress = progress
  }

  /** Resolves with the seconds from `sinceMs` until the workers have these counts. Rejects after ten minutes. */
  async secondsUntil(wanted: Partial<Counts>, sinceMs: number): Promise<number> {
    for (let reportMs = performance.now() + reportEveryMs; ; await pause(pollMs)) {
      const counts = await this.workers.count()
      const nowMs = performance.now()
      const keys = Object.keys(wanted) as (keyof Counts)[]
      if (keys.every((key) => counts[key] === wanted[key])) return (nowMs - sinceMs) / 1000
      const text = `waiting for ${JSON.stringify(wanted)}, at ${JSON.stringify(counts)}`
      if (nowMs - sinceMs > waitMsMax) throw new Error(`gave up ${text}`)
      if (nowMs < reportMs) continue
      reportMs = nowMs + reportEveryMs
      this.#progress(`  ${text}`)
    }
  }

  /**
   * A unit keeps its placement on a lost machine until the leader knows that its replacement runs. If the site started
   * again before that, both copies would start, and one would count as a stopped container.
   */
  async untilMovesEnd(): Promise<void> {
    const list = [jangadaPath, 'kv', 'ls', '/jangada/placements/', '--fields=key', '--no-legend']
    await until(this.rack.clock, { what: 'all moves end', timeoutMs: waitMsMax }, async () => {
      const keys = (await this.rack.sh('n1', list)).trim().split('\n')
      if (keys.length === this.units) return true
      this.#progress(`  ${keys.length} placements for ${this.units} units`)
      return undefined
    })
  }

  async request(host: string, path: string, body?: unknown): Promise<string> {
    const json = { text: JSON.stringify(body), type: 'application/json' }
    const what =
      body === undefined ? { method: 'GET' as const } : { method: 'POST' as const, body: json }
    return requestSocket(await nodeSocket(this.rack, host), { ...what, path, timeoutMs: waitMsMax })
  }

  /** From the voters' logs, so that asking costs the nodes nothing. */
  async history(): Promise<{ leader: string; term: number; lost: number }> {
    const history = { leader: '', term: 0, lost: 0 }
    for (const host of voters) {
      for (const line of (await this.rack.logs(host, nodeService, Infinity)).split('\n')) {
        if (line.includes('"message":"machine lost"')) history.lost += 1
        const term = line.includes('"role":"leader"') ? Number(/"term":(\d+)/.exec(line)?.[1]) : 0
        if (term > history.term) Object.assign(history, { leader: host, term })
      }
    }
    return history
  }

  usageOfNode(host: string): Promise<Usage> {
    return usageOfService(this.rack, host, nodeService)
  }

  usageOfHollowWorkers(): Promise<Usage> {
    return usageOf(this.workers.pids.map((pid) => `/proc/${pid}`))
  }
}

export interface LargeClusterOptions {
  readonly machines: number
  readonly units: number
  /** Another clone of the repository, in which `npm run build` has run. The binary and the hollow workers come from it. */
  readonly clone?: string | undefined
}

/** When `work` begins, the real machines have joined, and the hollow workers have not. */
export function withLargeCluster<T>(
  options: LargeClusterOptions,
  progress: Progress,
  work: (cluster: LargeCluster) => Promise<T>,
): Promise<T> {
  const rackOptions = {
    hosts: 5,
    clusterHosts: nodes,
    workers: [realWorker],
    ...(options.clone && { binary: resolve(options.clone, 'dist/jangada') }),
  }
  return withRack(rackOptions, async (rack) => {
    const cluster = new LargeCluster(rack, options.machines, options.units, progress)
    try {
      await cluster.workers.open(options.clone)
      for (const host of nodes) await cluster.workers.routeFrom(host)
      await waitForStatus(rack, 'n1', 'three voters', (status) => votersOf(status).length === 3)
      return await work(cluster)
    } finally {
      cluster.workers.close()
    }
  })
}
