/**
 * Load never creates load. A seed chooses a cluster, its units and a cause of slow answers. The cluster runs once with
 * fast answers and once with slow ones, while all its containers crash, and what its machines send is compared.
 */
import { unpack } from 'msgpackr/unpack'
import { assert } from '../../../src/base/assert.ts'
import { checkRelay, relayHeartbeatsCall } from '../../../src/node/replica/heartbeat-messages.ts'
import { FrameReader } from '../../../src/node/wire/frames.ts'
import { frameKind } from '../../../src/node/wire/kinds.ts'
import { SeededRandom } from '../../support/random.ts'
import { SimulatedCluster } from '../cluster.ts'
import { clusterInvariants } from '../invariants/all.ts'
import type { SimulatedMachine } from '../machine.ts'
import { votersOf } from './cluster-helpers.ts'
import { startUnit, unitFile } from './unit-helpers.ts'

const causes = ['voters stall', 'a follower stalls', 'the leader stalls', 'slow links'] as const
/** The time in which timeouts adapt, before anything is counted. */
const adaptMs = 15_000
const measuredMs = 30_000
/** The time between two stalls. */
const awakeMs = 300

/** Other timing makes other batches. A loop multiplies its calls. */
const growthMax = 1.25
/** Calls that the fast run does not need, such as new watches after a change of the member. A loop of 2 Hz exceeds this. */
const failoverCallsMax = 45

function scenarioOf(seed: number) {
  const random = new SeededRandom(seed)
  const voters = random.chance(0.75) ? 3 : 5
  const workers = random.integer(1, 3)
  return {
    seed,
    shape: { machines: voters + workers + random.integer(0, 1), voters, workers } as const,
    units: random.integer(2, 8),
    cause: causes[seed % causes.length]!,
    delayMs: random.integer(200, 2700),
  }
}
type Scenario = ReturnType<typeof scenarioOf>

/**
 * Describes what the slow run has sent too much. Roles move between machines, so each machine is compared with the one
 * that has made the same call most often in the fast run. The bytes include Raft's messages.
 */
export async function findAddedLoad(seed: number): Promise<string[]> {
  const scenario = scenarioOf(seed)
  const fast = await measure({ ...scenario, delayMs: 0 })
  const slow = await measure(scenario)
  assert(fast.calls.size > 0, 'calls are counted')
  const found: string[] = []
  for (const [name, byHost] of slow.calls) {
    // Whether two heartbeats share a call depends only on when they arrive.
    const usualByHost = name === relayHeartbeatsCall.name ? fast.relayed : fast.calls.get(name)
    const usual = Math.max(0, ...(usualByHost?.values() ?? []))
    for (const [host, count] of byHost) {
      if (count > usual * growthMax + failoverCallsMax)
        found.push(`${host} calls ${name} ${count} times in place of ${usual}`)
    }
  }
  if (slow.bytes > fast.bytes * growthMax)
    found.push(`the cluster sends ${slow.bytes} bytes in place of ${fast.bytes}`)
  return found.map((each) => `${scenario.cause}, ${scenario.delayMs} ms: ${each}`)
}

async function measure(scenario: Scenario) {
  const { seed, shape, units, delayMs } = scenario
  const cluster = new SimulatedCluster({ seed, shape, invariants: clusterInvariants })
  assert(await cluster.start(), 'the cluster starts')
  for (let unit = 0; unit < units; unit += 1)
    await startUnit(cluster, `web-${unit}.service`, unitFile('Global=true'))
  await cluster.runFor(3000)
  const stalling = delayMs === 0 ? [] : slowDown(cluster, scenario)
  const runFor = async (ms: number): Promise<void> => {
    for (let leftMs = ms; leftMs > 0; leftMs -= delayMs + awakeMs) {
      for (const machine of stalling) machine.pause()
      await cluster.runFor(Math.min(delayMs, Math.max(0, leftMs - awakeMs)))
      for (const machine of stalling) machine.resume()
      await cluster.runFor(Math.min(awakeMs, leftMs))
    }
  }
  await runFor(adaptMs)
  const sent = countWrites(cluster)
  for (const { engine } of cluster.machines)
    for (const { id } of engine.running) engine.killContainer(id)
  await runFor(measuredMs)
  return sent
}

/** Slows the links, or returns the machines that are to stall. */
function slowDown(cluster: SimulatedCluster, { cause, delayMs }: Scenario): SimulatedMachine[] {
  const voters = votersOf(cluster)
  const leader = cluster.leader!.machine
  if (cause === 'voters stall') return voters
  if (cause === 'the leader stalls') return [leader]
  if (cause === 'a follower stalls') return [voters.find((each) => each !== leader)!]
  // An answer takes several hops.
  const quality = { delayMsMin: delayMs / 20, delayMsMax: delayMs / 10 }
  for (const { host } of voters) {
    for (const other of cluster.machines)
      if (other.host !== host) cluster.network.setQuality(host, other.host, quality)
  }
  return []
}

/** From now on, counts all bytes, the calls by their name and their host, and the heartbeats that each host relays. */
function countWrites({ network }: SimulatedCluster) {
  const sent = {
    bytes: 0,
    calls: new Map<string, Map<string, number>>(),
    relayed: new Map<string, number>(),
  }
  network.onWrite = (host, bytes) => {
    sent.bytes += bytes.length
    for (const { kind, payload } of new FrameReader().push(bytes) ?? []) {
      if (kind !== frameKind.request) continue
      const [, name, body] = unpack(payload) as [id: number, name: string, body: unknown]
      const byHost = sent.calls.get(name) ?? new Map<string, number>()
      byHost.set(host, (byHost.get(host) ?? 0) + 1)
      sent.calls.set(name, byHost)
      if (name === relayHeartbeatsCall.name)
        sent.relayed.set(host, (sent.relayed.get(host) ?? 0) + checkRelay(body).heartbeats.length)
    }
  }
  return sent
}
