import t from 'tap'
import { deadlines } from '../../../../src/core/liveness/deadlines.ts'
import { SimulatedCluster } from '../../../sim/cluster.ts'
import { stateMachineSafety } from '../../../sim/invariants/state-machine-safety.ts'
import { eventMessages, votersOf } from '../../../sim/helpers/cluster-helpers.ts'

async function startWithWorkers() {
  const shape = { machines: 6, voters: 3, workers: 3 } as const
  const cluster = new SimulatedCluster({ seed: 1, shape, invariants: [stateMachineSafety] })
  t.ok(await cluster.start())
  await cluster.runFor(15_000)
  return { cluster, workers: cluster.machines.slice(3) }
}

t.test('each voter gets the heartbeats of its own share of the workers', async (t) => {
  const { cluster, workers } = await startWithWorkers()
  const calls = votersOf(cluster).map(({ process }) => {
    const { relay } = process!.core!
    return t.capture(relay, 'receive', relay.receive.bind(relay)).args
  })
  await cluster.runFor(20_000)
  for (const senders of calls.map((args) => args().map(([machine]) => machine))) {
    const counts = workers.map(({ id }) => senders.filter((each) => each === id).length)
    const [none, rare = 0, usual = 0] = counts.toSorted((a, b) => a - b)
    t.ok(none === 0 && rare >= 1 && rare <= 2 && Math.abs(usual - 80) <= 2, String(counts))
  }
})

for (const at of [0, 1, 2]) {
  t.test(
    `no worker comes near its fencing deadline when voter ${at + 1} loses power`,
    async (t) => {
      const { cluster, workers } = await startWithWorkers()
      votersOf(cluster)[at]!.losePower()
      const isNear = (): boolean =>
        workers.some(
          ({ process }) =>
            process!.clock.monotonicMs() - process!.agent!.lastAckedSentAtMs! >
            0.6 * deadlines(6).fenceMs,
        )
      t.notOk(await cluster.runUntil(isNear, 15_000))
      t.equal((await eventMessages(cluster, 'machine.lost')).length, 1)
    },
  )
}
