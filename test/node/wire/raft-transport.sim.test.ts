import t from 'tap'
import { SimulatedCluster } from '../../sim/cluster.ts'
import { clusterInvariants } from '../../sim/invariants/all.ts'

t.test('a member that stalls again and again keeps its connections', async (t) => {
  const shape = { machines: 3, voters: 3 } as const
  const cluster = new SimulatedCluster({ seed: 1, shape, invariants: clusterInvariants })
  t.ok(await cluster.start())
  const follower = cluster.machines.find((each) => each !== cluster.leader!.machine)!
  const connectionsInTenStalls = async (): Promise<number> => {
    const { sent } = cluster.network
    sent.clear()
    for (let stall = 0; stall < 10; stall += 1) {
      follower.pause()
      await cluster.runFor(2000)
      follower.resume()
      await cluster.runFor(300)
    }
    return sent.values().reduce((sum, { connections }) => sum + connections, 0)
  }
  await connectionsInTenStalls()
  const count = await connectionsInTenStalls()
  t.ok(count <= 3, `${count} new connections`)
})
