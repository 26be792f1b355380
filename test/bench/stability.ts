/**
 * Counts elections and measures writes on three nodes while other processes with the same nice level use all
 * processors. Each new term counts as an election. Pre-votes are counted too, from the nodes' logs.
 *
 * The load runs inside the hosts, because a nice level applies only among the processes of one control group,
 * and each host has its own.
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

/** For each of the three hosts, the number of processes that each use a whole processor. */
const busyProcesses = [2, 1, 1]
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
  { seconds, idleSeconds }: { readonly seconds: number; readonly idleSeconds: number },
  progress: (line: string) => void,
): Promise<readonly Figure[]> {
  return withRack({ hosts: 3 }, async (rack) => {
    const [first = ''] = rack.spec.hosts.map(({ name }) => name)
    await waitForStatus(rack, first, 'three voters', (status) => votersOf(status).length === 3)
    await pause(settleMs)
    const idle = await measureLoad(rack, 'without other load', idleSeconds * 1000, progress)
    const nice = await niceOfNodes(rack)
    progress(`stress-ng --cpu ${busyProcesses.join(' + ')} at nice ${nice}, for ${seconds} s`)
    const [busy] = await Promise.all([
      measureLoad(rack, 'under full load', seconds * 1000, progress),
      ...rack.spec.hosts.map(({ name }, at) =>
        runStress(rack, name, busyProcesses[at] ?? 0, nice, seconds),
      ),
    ])
    return [...figuresOf(idle), ...figuresOf(busy)]
  })
}

/** Resolves when the load has ended. Rejects with JGD_RACK. */
async function runStress(
  rack: Rack,
  host: string,
  cpus: number,
  nice: number,
  seconds: number,
): Promise<void> {
  const stress = ['stress-ng', '--cpu', String(cpus), '--timeout', `${seconds}s`]
  const timeoutMs = seconds * 1000 + 30_000
  await rack.sh(host, ['nice', '-n', String(nice), ...stress], { timeoutMs })
}

/** The nice level of all nodes. */
async function niceOfNodes(rack: Rack): Promise<number> {
  const levels = await Promise.all(
    rack.spec.hosts.map(async ({ name }) => {
      const pid = await rack.servicePid(name, nodeService)
      return Number(await rack.sh(name, ['ps', '-o', 'ni=', '-p', String(pid)]))
    }),
  )
  const [level = NaN] = levels
  if (!levels.every((other) => other === level)) {
    throw new Error(`the nodes run at several nice levels: ${levels.join(', ')}`)
  }
  return level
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
