/** Load never creates load: when the voters answer more slowly, no worker sends them more. */
import t from 'tap'
import { SimulatedCluster } from '../sim/cluster.ts'
import { eventMessages, votersOf } from '../sim/helpers/cluster-helpers.ts'
import { startUnit, unitFile } from '../sim/helpers/unit-helpers.ts'
import { clusterInvariants } from '../sim/invariants/all.ts'

t.setTimeout(300_000)

/** What each worker sends in a minute in which its containers crash, while the voters stall again and again. */
async function measure(stallMs: number) {
  const shape = { machines: 6, voters: 3, workers: 3 } as const
  const cluster = new SimulatedCluster({ seed: 1, shape, invariants: clusterInvariants })
  t.ok(await cluster.start())
  const voters = votersOf(cluster)
  const workers = cluster.machines.slice(3)
  for (let unit = 0; unit < 10; unit += 1)
    await startUnit(cluster, `web-${unit}.service`, unitFile('Global=true'))
  const runFor = async (ms: number): Promise<void> => {
    for (let passedMs = 0; passedMs < ms; passedMs += stallMs + 300) {
      for (const voter of voters) voter.pause()
      await cluster.runFor(stallMs)
      for (const voter of voters) voter.resume()
      await cluster.runFor(300)
    }
  }
  await runFor(30_000)
  const { sent } = cluster.network
  sent.clear()
  for (const { engine } of workers) for (const { id } of engine.running) engine.killContainer(id)
  await runFor(60_000)
  t.same(await eventMessages(cluster, 'machine.lost'), [])
  return workers.map(({ host }) => sent.get(host)!)
}

const usual = await measure(0)
for (const stallMs of [300, 1200, 2700]) {
  const slow = await measure(stallMs)
  for (const [at, { bytes, connections }] of slow.entries()) {
    t.ok(
      bytes <= usual[at]!.bytes,
      `stalls of ${stallMs} ms: ${bytes} of ${usual[at]!.bytes} bytes`,
    )
    t.ok(connections <= 3, `${connections} new connections: a spare may need one to each voter`)
  }
}
