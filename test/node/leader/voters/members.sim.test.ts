/**
 * Membership changes in simulated clusters with all invariants checked. `startCluster(5, 3, 1)` starts
 * five machines with three voters, and with binaries of feature level 1.
 */
import t from 'tap'
import { assertPresent } from '../../../../src/base/assert.ts'
import { admissions } from '../../../../src/core/records/keyspace.ts'
import { describeQuorum } from '../../../../src/core/voters/quorum.ts'
import { learnerReplaceAfterMs, standbysMax } from '../../../../src/core/voters/view.ts'
import {
  startCluster,
  configOf,
  memberIdOf,
  hasAllVoters,
  putKey,
  settingsOf,
  timeoutMs,
  eventMessages,
  votersOf,
  putVotingRecord,
  write,
  writeThrough,
} from '../../../sim/helpers/cluster-helpers.ts'
import type { SimulatedMachine } from '../../../sim/machine.ts'
import type { SimulatedCluster } from '../../../sim/cluster.ts'

const leaderOf = (cluster: SimulatedCluster): SimulatedMachine => {
  if (cluster.leader === undefined) throw new Error('there is no leader')
  return cluster.leader.machine
}
const followersOf = (cluster: SimulatedCluster): SimulatedMachine[] =>
  votersOf(cluster).filter((machine) => machine !== leaderOf(cluster))

t.test('five machines have three voters and two standbys, and events report them', async (t) => {
  const cluster = await startCluster(5)
  const hasStandbys = (): boolean => configOf(cluster)?.learners.length === standbysMax
  t.ok(await cluster.runUntil(hasStandbys, timeoutMs), 'there are two standbys')
  await cluster.runFor(5000)
  t.ok(hasAllVoters(cluster, 3) && hasStandbys(), 'the members do not change any more')
  const added = await eventMessages(cluster, 'member.added')
  t.match(added.at(-1), /^m\d is now member \d+: the cluster needs another standby$/)
  t.match(await eventMessages(cluster, 'voters.changed'), [
    /can vote; the cluster now has 3 voters/,
  ])
})

t.test('when the leader stops, there is a new leader within 100 ms', async (t) => {
  const cluster = await startCluster(5, 5)
  for (let round = 0; round < 5; round += 1) {
    const oldLeader = leaderOf(cluster)
    const others = cluster.machines.filter((machine) => machine !== oldLeader)
    const stopping = oldLeader.stop()
    let leaderlessMs = 0
    let lastMs = cluster.time.nowMs
    const measure = (): boolean => {
      const hasLeader = [oldLeader, ...others].some(
        ({ process }) => process?.core?.memberStore?.member.leadership.role === 'leader',
      )
      const nowMs = cluster.time.nowMs
      if (!hasLeader) leaderlessMs += nowMs - lastMs
      lastMs = nowMs
      return oldLeader.process === undefined
    }
    t.ok(await cluster.runUntil(measure, timeoutMs), `${oldLeader.name} has stopped`)
    await stopping
    await cluster.runUntil(() => {
      measure()
      return cluster.leader !== undefined
    }, timeoutMs)
    t.ok(leaderlessMs <= 100, `${leaderlessMs.toFixed(1)} ms without a leader`)
    t.not(cluster.leader?.machine, oldLeader)
    oldLeader.start()
    t.ok(
      await cluster.runUntil(() => oldLeader.process?.core?.memberStore !== undefined, timeoutMs),
    )
    await cluster.runFor(2000)
  }
})

t.test('in an idle cluster, a demoted voter loses its vote within 300 ms', async (t) => {
  for (const idleMs of [10_000, 10_500]) {
    const cluster = await startCluster(5)
    await cluster.runFor(idleMs)
    const demoted = followersOf(cluster)[0]!
    await write(cluster, putVotingRecord(demoted, 'worker'))
    const isReplaced = (): boolean => !votersOf(cluster).includes(demoted)
    t.ok(await cluster.runUntil(isReplaced, 300), `after ${idleMs} ms without a change`)
  }
})

t.test('a demoted leader transfers its leadership and is no longer a voter', async (t) => {
  const cluster = await startCluster(4)
  await cluster.runFor(2000)
  const oldLeader = leaderOf(cluster)
  await write(cluster, putVotingRecord(oldLeader, 'worker'))
  const isWorker = (): boolean => oldLeader.process?.core?.memberId === 0
  t.ok(await cluster.runUntil(isWorker, timeoutMs), 'the old leader is no longer a member')
  t.ok(
    await cluster.runUntil(() => hasAllVoters(cluster, 3), timeoutMs),
    'three other machines are voters',
  )
  t.notOk(votersOf(cluster).includes(oldLeader))
  t.match(
    (await eventMessages(cluster, 'leader.transfer')).at(-1),
    /leadership moves to m\d: m\d was demoted/,
  )
  await cluster.runFor(3000)
  t.ok(isWorker(), 'it does not become a member again')
  await write(cluster, putVotingRecord(oldLeader, 'voter'))
  const votesAgain = (): boolean =>
    hasAllVoters(cluster, 3) && votersOf(cluster).includes(oldLeader)
  t.ok(await cluster.runUntil(votesAgain, timeoutMs), 'it is a voter again after `promote`')
})

t.test(
  'a standby replaces a powered-off voter as soon as an operator demotes that voter',
  async (t) => {
    const cluster = await startCluster(4)
    t.ok(await cluster.runUntil(() => configOf(cluster)?.learners.length === 1, timeoutMs))
    const [failedVoter] = followersOf(cluster) as [SimulatedMachine]
    failedVoter.losePower()
    await cluster.runFor(4000)
    await write(cluster, putVotingRecord(failedVoter, 'worker'))
    t.ok(
      await cluster.runUntil(() => hasAllVoters(cluster, 3), 5000),
      'the replacement does not wait the usual ten minutes',
    )
    failedVoter.restorePower()
    const isWorker = (): boolean => failedVoter.process?.core?.memberId === 0
    t.ok(
      await cluster.runUntil(isWorker, timeoutMs),
      'the demoted machine is not a member after it restarts',
    )
  },
)

/** Does what `machine admit --no-voter` does. */
async function forbidVoting(cluster: SimulatedCluster, { id }: SimulatedMachine): Promise<void> {
  const item = assertPresent(cluster.records.get(admissions.key(id)), 'the machine is admitted')
  const admission = assertPresent(admissions.read(item), 'its admission is valid').value
  await write(cluster, admissions.put({ ...admission, roleCeiling: 'worker' }, id))
}

t.test('a standby that may no longer vote does not block the replacement of a voter', async (t) => {
  const cluster = await startCluster(5)
  t.ok(await cluster.runUntil(() => configOf(cluster)?.learners.length === 2, timeoutMs))
  const [first, second] = (configOf(cluster)?.learners ?? []).flatMap(
    (id) => cluster.machineOfMember(id) ?? [],
  ) as [SimulatedMachine, SimulatedMachine]
  await forbidVoting(cluster, first)
  await write(cluster, putVotingRecord(followersOf(cluster)[0]!, 'worker'))
  t.ok(await cluster.runUntil(() => votersOf(cluster).includes(second), timeoutMs))
  t.ok(await cluster.runUntil(() => first.process?.core?.memberId === 0, timeoutMs))
})

t.test('a leader that may no longer vote is replaced, and is no longer a member', async (t) => {
  const cluster = await startCluster(4)
  const oldLeader = leaderOf(cluster)
  await forbidVoting(cluster, oldLeader)
  t.ok(await cluster.runUntil(() => oldLeader.process?.core?.memberId === 0, timeoutMs))
  t.ok(await cluster.runUntil(() => hasAllVoters(cluster, 3), timeoutMs))
})

t.test('a standby without power does not delay the replacement of a voter', async (t) => {
  const cluster = await startCluster(5)
  t.ok(await cluster.runUntil(() => configOf(cluster)?.learners.length === 2, timeoutMs))
  const standbys = (configOf(cluster)?.learners ?? []).flatMap(
    (id) => cluster.machineOfMember(id) ?? [],
  )
  const [first, second] = standbys as [SimulatedMachine, SimulatedMachine]
  const [failedVoter] = followersOf(cluster) as [SimulatedMachine]
  first.losePower()
  failedVoter.losePower()
  await cluster.runFor(3000)
  await write(cluster, putVotingRecord(failedVoter, 'worker'))
  t.ok(
    await cluster.runUntil(() => hasAllVoters(cluster, 3), learnerReplaceAfterMs),
    'the other standby is a voter',
  )
  t.ok(votersOf(cluster).includes(second))
})

t.test('writes are refused without a majority, and succeed when one voter returns', async (t) => {
  const cluster = await startCluster(3)
  await write(cluster, putKey('before', '1'))
  const [first, other, last] = [...followersOf(cluster), leaderOf(cluster)] as SimulatedMachine[]
  first!.losePower()
  other!.losePower()
  await cluster.runFor(3000)
  t.equal(await writeThrough(cluster, last!, putKey('during', '1')), 'JGD_NO_QUORUM')
  const result = await last!.process!.core!.store.range({ key: 'before' }, 'local')
  t.equal(result.items.length, 1, 'existing keys can be read')
  first!.restorePower()
  t.ok(
    await cluster.runUntil(() => cluster.leader !== undefined, timeoutMs),
    'there is a leader again',
  )
  t.equal(await writeThrough(cluster, last!, putKey('after', '1')), undefined)
})

t.test('all machines keep their member ids when they restart at the same time', async (t) => {
  const cluster = await startCluster(3)
  await write(cluster, putKey('before', '1'))
  const before = cluster.machines.map(memberIdOf)
  for (const machine of cluster.machines) machine.losePower()
  await cluster.runFor(1000)
  for (const machine of cluster.machines) machine.restorePower()
  t.ok(await cluster.runUntil(() => hasAllVoters(cluster, 3), timeoutMs))
  t.same(cluster.machines.map(memberIdOf), before)
  await write(cluster, putKey('after', '1'))
})

t.test(
  'a machine with a new disk becomes a voter again by itself, with a new member id',
  async (t) => {
    const cluster = await startCluster(3)
    const [wiped] = followersOf(cluster) as [SimulatedMachine]
    const before = memberIdOf(wiped)
    wiped.losePower()
    wiped.replaceDisk()
    await cluster.runFor(3000)
    wiped.restorePower()
    const isVoterAgain = (): boolean =>
      hasAllVoters(cluster, 3) && votersOf(cluster).includes(wiped)
    t.ok(await cluster.runUntil(isVoterAgain, 60_000))
    t.ok(memberIdOf(wiped) > before, 'its member id is new')
    await cluster.runFor(500)
    t.match(await eventMessages(cluster, 'voters.changed'), [
      /now has 3/,
      /has lost its disk; .* replaces it as voter/,
    ])
  },
)

t.test(
  'the quorum status names a voter that is behind, and one that does not answer',
  async (t) => {
    const cluster = await startCluster(3)
    const [slowFollower] = followersOf(cluster) as [SimulatedMachine]
    // Names a member by its machine, or by its member id when the machine is off.
    const quorumText = async (): Promise<string> => {
      const core = leaderOf(cluster).process?.core
      const { members } = await cluster.time.runUntilSettled(core!.quorum(), timeoutMs)
      const toName = (id: number): string => cluster.machineOfMember(id as never)?.name ?? `${id}`
      const named = members.map((each) => ({ ...each, name: toName(each.memberId) }))
      return describeQuorum(named, []).summary
    }
    t.equal(await quorumText(), '3 voters, can lose 1')
    slowFollower.disk.faultProbabilities.stalledSync = 1
    // Each sync stalls for a random time, so the follower alternately falls behind and catches up.
    let text = ''
    for (let at = 0; at < 200 && !text.includes('behind'); at += 1) {
      await write(cluster, putKey('key', `${at}`))
      await cluster.runFor(50)
      text = await quorumText()
    }
    t.match(text, new RegExp(`3 voters, .*${slowFollower.name} is \\d\\.\\d s behind`))
    const id = memberIdOf(slowFollower)
    slowFollower.disk.faultProbabilities.stalledSync = 0
    slowFollower.losePower()
    await cluster.runFor(2500)
    t.match(
      await quorumText(),
      new RegExp(`3 voters, 2 answer, can lose none; ${id} has not answered for`),
    )
  },
)

t.test('a cluster uses a new feature level only after all machines are upgraded', async (t) => {
  const cluster = await startCluster(3, 3, 1)
  const featureLevel = (): number | undefined => settingsOf(cluster)?.featureLevel
  const [first, second, third] = cluster.machines as [
    SimulatedMachine,
    SimulatedMachine,
    SimulatedMachine,
  ]
  const upgrade = async (machine: SimulatedMachine): Promise<void> => {
    await machine.stop()
    machine.featureLevel = 2
    machine.start()
  }
  for (const machine of [first, second]) {
    await cluster.time.runUntilSettled(upgrade(machine), timeoutMs)
    t.ok(
      await cluster.runUntil(() => hasAllVoters(cluster, 3), timeoutMs),
      `${machine.name} is upgraded`,
    )
    await cluster.runFor(3000)
    t.equal(await writeThrough(cluster, machine, putKey('mixed', machine.name)), undefined)
  }
  t.equal(featureLevel(), 1, 'the third machine does not support level 2')
  await cluster.time.runUntilSettled(upgrade(third), timeoutMs)
  t.ok(await cluster.runUntil(() => featureLevel() === 2, timeoutMs), 'the level rises')
  t.match(
    (await eventMessages(cluster, 'cluster.feature-level')).at(-1),
    /the feature level of the cluster is now 2/,
  )
})

t.test('a machine below the feature level of the cluster does not become a member', async (t) => {
  const cluster = await startCluster(4, 3, 2)
  t.ok(await cluster.runUntil(() => hasAllVoters(cluster, 3), timeoutMs))
  t.ok(await cluster.runUntil(() => settingsOf(cluster)?.featureLevel === 2, timeoutMs))
  const worker = cluster.machines.find((each) => !votersOf(cluster).includes(each))!
  const restartWith = async (level: number): Promise<void> => {
    await cluster.time.runUntilSettled(worker.stop(), timeoutMs)
    worker.featureLevel = level
    worker.start()
    const recorded = () => cluster.records.machines.values.find(({ id }) => id === worker.id)
    t.ok(await cluster.runUntil(() => recorded()?.featureLevel === level, timeoutMs))
  }
  const isVoter = (): boolean => votersOf(cluster).includes(worker)
  // Otherwise the machine becomes a standby before it is downgraded.
  await write(cluster, putVotingRecord(worker, 'worker'))
  await cluster.runFor(10_000)
  t.same(configOf(cluster)?.learners, [])
  await restartWith(1)
  await write(cluster, putVotingRecord(worker, 'voter'))
  t.notOk(await cluster.runUntil(isVoter, timeoutMs))
  t.equal(settingsOf(cluster)?.featureLevel, 2, 'the level never falls')
  await restartWith(2)
  t.ok(await cluster.runUntil(isVoter, timeoutMs), 'it votes after its upgrade')

  const memberStore = () => worker.process?.core?.memberStore
  const id = memberStore()?.member.id
  await restartWith(1)
  await cluster.runFor(1000)
  t.ok(memberStore() === undefined, 'a member stops after a downgrade')
  t.equal(await writeThrough(cluster, worker, putKey('as', 'worker')), undefined)
  await restartWith(2)
  t.equal(memberStore()?.member.id, id, 'and keeps its log for the next upgrade')
})

/** Makes the machine ignore leadership transfers (`timeoutNow`) until the returned function is called. */
function ignoreTransfers(machine: SimulatedMachine): () => void {
  const { member } = assertPresent(machine.process?.core?.memberStore, 'the store of a voter')
  const receive = member.receive.bind(member)
  member.receive = (messages) => receive(messages.filter(({ kind }) => kind !== 'timeoutNow'))
  return () => {
    member.receive = receive
  }
}

t.test('no write fails while a demoted leader waits for a slow successor', async (t) => {
  const cluster = await startCluster(3)
  const oldLeader = leaderOf(cluster)
  const [first, other] = followersOf(cluster) as [SimulatedMachine, SimulatedMachine]
  // The two other members cannot reach each other, their disks are slow, and neither accepts leadership.
  for (const from of [first, other]) {
    for (const to of [first, other]) if (from !== to) cluster.network.cut(from.host, to.host)
  }
  const acceptTransfers = [first, other].map(ignoreTransfers)
  first.disk.faultProbabilities.stalledSync = 1
  other.disk.faultProbabilities.stalledSync = 1
  await write(cluster, putVotingRecord(oldLeader, 'worker'))
  let acceptedWrites = 0
  for (let at = 0; at < 40; at += 1) {
    if ((await writeThrough(cluster, oldLeader, putKey('key', `${at}`))) === undefined)
      acceptedWrites += 1
  }
  t.equal(acceptedWrites, 40)
  first.disk.faultProbabilities.stalledSync = 0
  other.disk.faultProbabilities.stalledSync = 0
  cluster.network.healAll()
  for (const accept of acceptTransfers) accept()
  const isDemoted = (): boolean =>
    cluster.leader !== undefined && !votersOf(cluster).includes(oldLeader)
  t.ok(await cluster.runUntil(isDemoted, 60_000), 'after the faults, the leader is demoted')
})
