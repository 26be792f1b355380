/**
 * Counts elections and measures writes on three nodes while other processes with the same priority use all
 * processors. Each new term counts as an election. Pre-votes are counted too, from the nodes' logs.
 *
 * Each busy process is a service beside the node's, with the node's weight and nice level. In the root control
 * group of its host, its nice level would count against all of `system.slice`, and leave 2 to 4 % for the node.
 */
import { performance } from 'node:perf_hooks'
import { setTimeout as pause } from 'node:timers/promises'
import { nodeService } from '../../rack/cluster.ts'
import { waitForStatus, votersOf } from '../../rack/demo/expected-state.ts'
import { statusOf } from '../../rack/demo/view.ts'
import type { Rack } from '../../rack/rack.ts'
import { openHttp } from './consensus/http-connection.ts'
import { type Figure, quantile } from './figures.ts'
import { withRack } from './rack.ts'

/** The host of each busy process. */
const busyHosts = ['n1', 'n1', 'n2', 'n3']
const checkEveryMs = 1000
const writeEveryMs = 100
/** The pause after all three nodes have become voters, so that joining does not affect the figures. */
const settleMs = 5000

interface LoadFigures {
  readonly name: string
  readonly elections: number
  /** The number of pre-votes: a node asks whether it would be elected. */
  readonly preVotes: number
  /** The leaders that the nodes reported, and `no leader` if a node reported none. */
  readonly leaders: ReadonlySet<string>
  readonly writesMs: readonly number[]
  readonly failed: number
  /** Machines that were declared lost although they were running. */
  readonly lost: number
}

export function benchStability(
  { minutes, idleSeconds }: { readonly minutes: number; readonly idleSeconds: number },
  progress: (line: string) => void,
): Promise<readonly Figure[]> {
  return withRack({ hosts: 3 }, async (rack) => {
    const [first = ''] = rack.spec.hosts.map(({ name }) => name)
    await waitForStatus(rack, first, 'three voters', (status) => votersOf(status).length === 3)
    await pause(settleMs)
    const idle = await measureLoad(rack, 'without other load', idleSeconds * 1000, progress)
    const seconds = Math.ceil(minutes * 60)
    progress(`stress-ng on ${busyHosts.join(', ')}, for ${seconds} s`)
    const [busy] = await Promise.all([
      measureLoad(rack, 'under full load', seconds * 1000, progress),
      ...busyHosts.map((host) => runStress(rack, host, seconds)),
    ])
    return [...figuresOf(idle), ...figuresOf(busy)]
  })
}

/** Resolves when the load has ended. Rejects with JGD_RACK. */
async function runStress(rack: Rack, host: string, seconds: number): Promise<void> {
  const pid = await rack.servicePid(host, nodeService)
  const nice = Number(await rack.sh(host, ['ps', '-o', 'ni=', '-p', String(pid)]))
  const weight = await rack.sh(host, ['systemctl', 'show', '--property=CPUWeight', nodeService])
  const service = ['systemd-run', '--wait', `--nice=${nice}`, `--property=${weight.trim()}`]
  const stress = ['stress-ng', '--cpu', '1', '--timeout', `${seconds}s`]
  await rack.sh(host, [...service, ...stress], { timeoutMs: seconds * 1000 + 30_000 })
}

async function measureLoad(
  rack: Rack,
  name: string,
  ms: number,
  progress: (line: string) => void,
): Promise<LoadFigures> {
  const hosts = rack.spec.hosts.map((host) => host.name)
  const [writeHost = ''] = hosts
  const untilMs = performance.now() + ms
  const termBefore = await highestTerm(rack, hosts)
  const preVotesBefore = await countInLogs(rack, hosts, preVote)
  const lostBefore = await countInLogs(rack, hosts, machineLost)
  const [leaders, writes] = await Promise.all([
    watchLeaders(rack, hosts, untilMs),
    writeUntil(rack, writeHost, untilMs),
  ])
  const elections = (await highestTerm(rack, hosts)) - termBefore
  const preVotes = (await countInLogs(rack, hosts, preVote)) - preVotesBefore
  const lost = (await countInLogs(rack, hosts, machineLost)) - lostBefore
  const p99 = quantile(writes.tookMs, 0.99).toFixed(0)
  progress(
    `${name}: ${elections} elections, ${preVotes} pre-votes, ${lost} machines lost, ` +
      `${writes.tookMs.length} writes, p99 ${p99} ms`,
  )
  const { tookMs: writesMs, failed } = writes
  return { name, elections, preVotes, leaders, writesMs, failed, lost }
}

const preVote = '"role":"preCandidate"'
const machineLost = '"message":"machine lost"'

/** Counts `text` in the logs since the start of the nodes. */
async function countInLogs(rack: Rack, hosts: readonly string[], text: string): Promise<number> {
  const logs = await Promise.all(hosts.map((host) => rack.logs(host, nodeService, Infinity)))
  return logs.join('\n').split(text).length - 1
}

async function highestTerm(rack: Rack, hosts: readonly string[]): Promise<number> {
  const all = await Promise.all(hosts.map((host) => statusOf(rack, host)))
  return Math.max(...all.map(({ term }) => term))
}

/** The names of all leaders that the nodes report until `untilMs`. */
async function watchLeaders(
  rack: Rack,
  hosts: readonly string[],
  untilMs: number,
): Promise<ReadonlySet<string>> {
  const leaders = new Set<string>()
  for (let at = 0; performance.now() < untilMs; at += 1) {
    const response = await statusOf(rack, hosts[at % hosts.length] ?? '').catch(() => undefined)
    if (response !== undefined) leaders.add(response.leader?.name ?? 'no leader')
    await pause(checkEveryMs)
  }
  return leaders
}

async function writeUntil(
  rack: Rack,
  host: string,
  untilMs: number,
): Promise<{ readonly tookMs: number[]; readonly failed: number }> {
  const path = `/proc/${await rack.initPid(host)}/root/run/jangada/jangada.sock`
  const connection = await openHttp({ kind: 'socket', path }, undefined)
  const tookMs: number[] = []
  let failed = 0
  try {
    while (performance.now() < untilMs) {
      const fromMs = performance.now()
      const ok = await connection.request({
        keys: [`stability-${tookMs.length % 100}`],
        value: 'written',
      })
      if (ok) tookMs.push(performance.now() - fromMs)
      else failed += 1
      await pause(writeEveryMs)
    }
  } finally {
    connection.close()
  }
  return { tookMs, failed }
}

/** Figures with the goal `Infinity` are only reported. */
function figuresOf(figures: LoadFigures): Figure[] {
  const { name, elections, preVotes, leaders, writesMs, failed, lost } = figures
  const figure = (what: string, unit: Figure['unit'], value: number, goal: number): Figure => {
    const samples = unit === 'ms' ? writesMs : [value]
    return { name: `${name}: ${what}`, unit, value, goal, samples }
  }
  return [
    figure('elections', '', elections, 0),
    figure('machines declared lost', '', lost, 0),
    figure('pre-votes', '', preVotes, Infinity),
    figure('leaders', '', leaders.size, 1),
    figure('writes refused', '', failed, 0),
    figure('write, median', 'ms', quantile(writesMs, 0.5), Infinity),
    figure('write, p99', 'ms', quantile(writesMs, 0.99), Infinity),
    figure('write, longest', 'ms', Math.max(...writesMs), Infinity),
  ]
}
