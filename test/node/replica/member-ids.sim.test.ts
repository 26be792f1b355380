import t from 'tap'
import { stateMachineSafety } from '../../sim/invariants/state-machine-safety.ts'
import { SimulatedCluster } from '../../sim/cluster.ts'

const limitMs = 20_000

/**
 * A new member with an empty log receives all earlier membership changes. If it had the id of a former
 * member, it would replay those changes and take itself for a voter, perhaps the only one.
 */
t.test('a machine gets a new member id each time that it loses its disk', async (t) => {
  // The seed also decides how many machines the cluster has.
  let cluster = new SimulatedCluster({ seed: 1, invariants: [stateMachineSafety] })
  for (let seed = 2; cluster.machines.length !== 3; seed += 1) {
    cluster = new SimulatedCluster({ seed, invariants: [stateMachineSafety] })
  }
  t.ok(await cluster.start(), 'the cluster is up')
  const voters = (): readonly number[] => cluster.leader?.store.member.status().config.voters ?? []
  t.ok(await cluster.runUntil(() => voters().length === 3, limitMs), 'there are three voters')
  const machine = cluster.machines.find((each) => each !== cluster.leader?.machine)
  if (machine === undefined) throw new Error('there is no follower')
  const id = (): number => machine.process?.core?.memberId ?? 0
  const usedIds = new Set(voters())
  for (const time of ['first', 'second', 'third']) {
    const lostId = id()
    machine.losePower()
    machine.replaceDisk()
    machine.restorePower()
    t.ok(
      await cluster.runUntil(() => id() !== 0, limitMs),
      `after the ${time} loss the machine runs a member again`,
    )
    if (!t.notOk(usedIds.has(id()), `after the ${time} loss the machine has a new member id`))
      return
    const votesAgain = (): boolean => voters().includes(id()) && !voters().includes(lostId)
    t.ok(await cluster.runUntil(votesAgain, limitMs), 'it replaces the lost voter')
    usedIds.add(id())
  }
})
