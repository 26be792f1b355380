import t from 'tap'
import { describeQuorum } from '../../../src/core/voters/quorum.ts'
import { hasAllVoters, timeoutMs } from '../../sim/helpers/cluster-helpers.ts'
import { request } from '../../sim/helpers/unit-helpers.ts'
import { SimulatedCluster } from '../../sim/cluster.ts'
import { clusterInvariants } from '../../sim/invariants/all.ts'

/**
 * A member wrote its commit index only together with the next entry. In an idle cluster, the last entry may be a change
 * of membership. After a restart, the members did not know that this change was committed. They used the previous
 * configuration, in which no quorum was possible without the first voter.
 */
t.test(
  'two of three voters elect a leader after all have lost power in a new, idle cluster',
  async (t) => {
    const shape = { machines: 3, voters: 3 } as const
    const cluster = new SimulatedCluster({ seed: 1, shape, invariants: clusterInvariants })
    t.ok(await cluster.start())
    await cluster.runFor(5000)
    for (const machine of cluster.machines) machine.losePower()
    for (const machine of cluster.machines.slice(1)) machine.restorePower()
    t.ok(await cluster.runUntil(() => cluster.leader !== undefined, timeoutMs))
  },
)

/** The leader counted three voters before the other two knew that the change was committed. */
t.test('the first voter can be lost from the moment at which the leader says so', async (t) => {
  const shape = { machines: 3, voters: 3 } as const
  const cluster = new SimulatedCluster({ seed: 1, shape, invariants: clusterInvariants })
  t.ok(await cluster.start())
  await request(cluster, 'PATCH', '/v1/quorum', { voters: 1 })
  t.ok(await cluster.runUntil(() => hasAllVoters(cluster, 1), timeoutMs))
  const first = cluster.leader!.machine
  const others = cluster.machines.filter((each) => each !== first)
  for (const { disk } of others) disk.syncDelayMs = 30
  await request(cluster, 'PATCH', '/v1/quorum', { voters: 3 })
  const canLoseOne = (): boolean => {
    const { members, isJoint } = first.process!.core!.leaderControllers!.quorum()!
    const voters = members.filter(({ isVoter }) => isVoter).map((each) => ({ ...each, name: '' }))
    return describeQuorum(voters, [], isJoint).failureTolerance === 1
  }
  t.ok(await cluster.runUntil(canLoseOne, timeoutMs))
  for (const machine of cluster.machines) machine.losePower()
  for (const machine of others) machine.restorePower()
  t.ok(await cluster.runUntil(() => cluster.leader !== undefined, timeoutMs))
})
