import t from 'tap'
import { isJangadaError } from '../../../src/base/errors.ts'
import { stateMachineSafety } from '../../sim/invariants/state-machine-safety.ts'
import { SimulatedCluster } from '../../sim/cluster.ts'

const limitMs = 15_000
const heartbeat = {
  position: { run: 'r', sequence: 1 },
  bootId: 'b',
  memberId: 0,
  silentForMs: 0,
}

async function startClusterWithSeed(seed: number): Promise<SimulatedCluster> {
  const cluster = new SimulatedCluster({ seed, invariants: [stateMachineSafety] })
  if (!(await cluster.start())) throw new Error('the cluster did not start')
  // Wait until every voter knows that all members vote.
  await cluster.runFor(1000)
  return cluster
}

/**
 * Before a leader acknowledges a heartbeat, it waits until a quorum confirms its leadership. A leader was
 * deposed during this wait, and the next leader answered the confirmation request. The old leader mistook that answer
 * for proof that it still led. So it acknowledged the heartbeat after its term had ended, based on stale records.
 */
t.test('a deposed leader does not acknowledge heartbeats after a partition', async (t) => {
  const cluster = await startClusterWithSeed(4)
  const oldLeader = cluster.leader!.machine
  const others = cluster.machines.filter((machine) => machine !== oldLeader)
  cluster.network.partition(
    [oldLeader.host],
    others.map(({ host }) => host),
  )
  const response = oldLeader.process!.core!.relay.receive(others[0]!.id, heartbeat).then(
    ({ verdict }) => verdict,
    (error: unknown) => isJangadaError(error, 'JGD_NOT_LEADER') && 'not the leader',
  )
  const hasNewLeader = (): boolean =>
    cluster.leader !== undefined && cluster.leader.machine !== oldLeader
  t.ok(await cluster.runUntil(hasNewLeader, limitMs), 'there is a new leader')
  cluster.network.healAll()
  t.equal(await cluster.time.runUntilSettled(response, limitMs), 'not the leader')
})
