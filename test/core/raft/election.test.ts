/** Elections, mostly cases in which other Raft implementations had bugs. */
import t from 'tap'
import { SeededRandom } from '../../support/random.ts'
import { Cluster, restoredWithVoters } from './cluster.ts'
import { logIndex, id, joint, MemberWithScriptedPeers, term, noCommit } from './scripted-peers.ts'

t.test('a vote survives a restart, and is sent only after it is durable', async (t) => {
  const subject = new MemberWithScriptedPeers()
  const request = {
    kind: 'voteRequest',
    lastIndex: logIndex(1),
    lastTerm: term(1),
    ...noCommit,
  } as const
  const message = { ...request, from: id(2), to: id(1), term: term(2), transfer: false }
  subject.member.step({ kind: 'receive', message: message, nowMs: 0 })
  t.equal(subject.last('voteResponse', 2), undefined, 'the vote is not durable yet')
  subject.member.syncAll()
  t.match(subject.last('voteResponse', 2), { granted: true })
  subject.member.restart(0)
  subject.receive({ ...request, from: id(3), term: term(2), transfer: false })
  t.match(subject.last('voteResponse', 3), { granted: false })
})

t.test('a vote must be synced, even without new entries', async (t) => {
  const subject = new MemberWithScriptedPeers()
  const logPosition = { lastIndex: logIndex(1), lastTerm: term(1), ...noCommit }
  subject.receive({
    kind: 'voteRequest',
    from: id(2),
    term: term(2),
    transfer: false,
    ...logPosition,
  })
  const append = subject.effects.find((effect) => effect.kind === 'append')
  t.match(append, { entries: [], hardState: { vote: 2 }, mustSync: true })
})

t.test('a candidate’s vote for itself counts only in the term in which it was cast', async (t) => {
  const subject = new MemberWithScriptedPeers()
  subject.member.step({ kind: 'campaign' })
  subject.member.step({ kind: 'campaign' })
  t.equal(subject.status.term, 3, 'the member has campaigned twice, and neither term is on disk')
  subject.member.sync()
  const granted = { kind: 'voteResponse', from: id(2), term: term(3), granted: true } as const
  subject.member.step({
    kind: 'receive',
    message: { ...granted, to: id(1), ...noCommit },
    nowMs: 0,
  })
  t.equal(subject.status.role, 'candidate', 'its own vote in term 3 is not durable yet')
  subject.member.sync()
  t.equal(subject.status.role, 'leader')
})

t.test('a candidate with a majority does not lead before its own vote is durable', async (t) => {
  // Otherwise it could lose power, become a candidate again in the same term, and lead that term
  // with other entries.
  const subject = new MemberWithScriptedPeers()
  subject.member.step({ kind: 'campaign' })
  for (const from of [id(2), id(3)]) {
    const granted = {
      kind: 'voteResponse',
      from,
      to: id(1),
      term: term(2),
      granted: true,
    } as const
    subject.member.step({ kind: 'receive', message: { ...granted, ...noCommit }, nowMs: 0 })
  }
  t.equal(subject.status.role, 'candidate')
  subject.member.syncAll()
  t.equal(subject.status.role, 'leader')
})

t.test('in a joint configuration an election needs both majorities', async (t) => {
  const subject = new MemberWithScriptedPeers(joint([1, 4, 5], [1, 2, 3]))
  subject.campaign({ votesFrom: [4, 5] })
  t.equal(subject.status.role, 'candidate', 'it lacks a majority of the outgoing voters')
  subject.campaign({ votesFrom: [2, 4] })
  t.equal(subject.status.role, 'leader')
})

t.test('a machine that lost its disk does not vote under its old member id', async (t) => {
  // Five voters. Voter 4 lost its disk and came back with id 6, which is in no configuration.
  const subject = new MemberWithScriptedPeers(restoredWithVoters(1, 2, 3, 4, 5))
  subject.campaign({ votesFrom: [2, 6] })
  t.equal(subject.status.role, 'candidate', 'the vote of id 6 is ignored, so it has two of five')
  subject.receive({
    kind: 'voteResponse',
    from: id(3),
    term: subject.status.term,
    granted: true,
    ...noCommit,
  })
  t.equal(subject.status.role, 'leader')
})

t.test('a partitioned member that returns with a higher term causes no deadlock', async (t) => {
  const cluster = new Cluster(new SeededRandom(1), 3, { preVote: false })
  const leader = cluster.elect()
  const other = cluster.ids.find((each) => each !== leader.id) as number
  cluster.partition(other)
  cluster.runFor(3_000)
  const isolatedTerm = cluster.member(other).raft.status().term
  t.ok(isolatedTerm > leader.raft.status().term + 3, 'its term ran ahead')
  cluster.heal()
  cluster.runFor(2_000)
  const terms = cluster.ids.map((each) => cluster.member(each).raft.status().term)
  t.equal(new Set(terms).size, 1, 'all members have the same term')
  cluster.propose(cluster.elect(), 'on we go')
  cluster.settle()
  t.ok(cluster.member(other).appliedTexts.includes('on we go'))
})

t.test('with pre-vote, a returning member does not disturb the leader', async (t) => {
  const cluster = new Cluster(new SeededRandom(2), 3)
  const leader = cluster.elect()
  const { term: before } = leader.raft.status()
  cluster.partition(...cluster.ids.filter((each) => each !== leader.id).slice(0, 1))
  cluster.runFor(3_000)
  cluster.heal()
  cluster.runFor(2_000)
  t.match(cluster.leader?.raft.status(), { id: leader.id, term: before })
})

t.test('a member that sends but cannot receive does not depose the leader', async (t) => {
  const cluster = new Cluster(new SeededRandom(5), 3, { preVote: false })
  const leader = cluster.elect()
  const { term: before } = leader.raft.status()
  const sendingOnly = cluster.ids.find((each) => each !== leader.id) as number
  for (const each of cluster.ids)
    if (each !== sendingOnly) cluster.cutLinks.add(`${each}>${sendingOnly}`)
  cluster.runFor(3_000)
  t.ok(cluster.member(sendingOnly).raft.status().term > before + 3, 'it started many elections')
  t.match(leader.raft.status(), { role: 'leader', term: before }, 'the other members ignored them')
})

t.test('a leader cut off from its quorum steps down', async (t) => {
  const cluster = new Cluster(new SeededRandom(3), 3)
  const leader = cluster.elect()
  cluster.partition(leader.id)
  cluster.runFor(1_000)
  t.not(leader.raft.status().role, 'leader')
  t.not(cluster.elect().id, leader.id)
})

t.test('leadership is handed over within one round trip', async (t) => {
  const cluster = new Cluster(new SeededRandom(4), 3)
  const leader = cluster.elect()
  const to = cluster.ids.find((each) => each !== leader.id)!
  leader.step({ kind: 'transfer', to })
  const [dropped] = cluster.propose(leader, 'too late')
  cluster.settle()
  t.equal(cluster.leader?.id, to, 'the transfer needed no timer')
  t.match(cluster.effects.find(({ effect }) => effect.kind === 'proposalDropped')?.effect, {
    proposalId: dropped,
    reason: 'transferring',
  })
})

/**
 * Returns how long a cluster of three takes to replace its leader. One follower has an election timeout of
 * 600 ms, and refuses candidates for `voteRefusalMs` after the last message from the leader.
 */
function failoverMs(seed: number, voteRefusalMs: number): number {
  const cluster = new Cluster(new SeededRandom(seed), 3, { repeatPreVote: true })
  const leader = cluster.elect()
  const [slowFollower] = cluster.ids.filter((each) => each !== leader.id)
  cluster
    .member(slowFollower as number)
    .step({ kind: 'setTimers', electionTimeoutMs: 600, voteRefusalMs, heartbeatMs: 30 })
  cluster.runFor(300)
  cluster.partition(leader.id)
  const cutMs = cluster.nowMs
  const replaced = (): boolean => {
    const { id: leaderId } = cluster.leader ?? leader
    return leaderId !== leader.id
  }
  while (!replaced() && cluster.nowMs - cutMs < 2000) cluster.runFor(10)
  return cluster.nowMs - cutMs
}

t.test('a candidate retries until a voter with a long `voteRefusalMs` agrees', async (t) => {
  for (let seed = 1; seed <= 20; seed += 1) {
    const afterMs = failoverMs(seed, 500)
    // The leader's last message came up to 30 ms before the cut, and the candidate asks every 30 ms. The
    // test measures in steps of 10 ms.
    t.ok(afterMs >= 460 && afterMs <= 500 + 30 + 10, `seed ${seed}: ${afterMs} ms`)
  }
})

/** A leader refuses candidates for a whole election timeout, even if `voteRefusalMs` is shorter. */
t.test('a leader keeps leading after a follower was away for a while', async (t) => {
  for (let seed = 1; seed <= 40; seed += 1) {
    const options = { repeatPreVote: true, skipHeartbeatsWhileAppending: true }
    const cluster = new Cluster(new SeededRandom(seed), 3, options)
    const leader = cluster.elect()
    const [absentFollower] = cluster.ids.filter((each) => each !== leader.id)
    const timers = { electionTimeoutMs: 300, voteRefusalMs: 150, heartbeatMs: 30 }
    for (const each of cluster.members.values()) each.step({ kind: 'setTimers', ...timers })
    cluster.runFor(1000 + ((seed * 37) % 300))
    for (const way of [`${leader.id}>${absentFollower}`, `${absentFollower}>${leader.id}`])
      cluster.cutLinks.add(way)
    cluster.runFor(700 + ((seed * 53) % 200))
    cluster.cutLinks.clear()
    cluster.runFor(1000)
    t.equal(cluster.leader?.id, leader.id, `seed ${seed}`)
  }
})

t.test('a voter can vote for another member before its own election timeout ends', async (t) => {
  for (let seed = 1; seed <= 20; seed += 1) {
    const afterMs = failoverMs(seed, 200)
    // The candidate starts its election after at most 300 ms, and asks every 30 ms.
    t.ok(afterMs <= 300 + 30 + 10, `seed ${seed}: ${afterMs} ms`)
  }
})

t.test('a candidate that wins an old term through delayed votes commits nothing', async (t) => {
  const cluster = new Cluster(new SeededRandom(1), 3, { preVote: false, checkQuorum: false })
  const late = cluster.member(1)
  late.step({ kind: 'campaign' })
  late.syncAll()
  for (const packet of cluster.wire.splice(0)) cluster.deliverPacket(packet)
  for (const voter of [2, 3]) cluster.member(voter).syncAll()
  const votes = cluster.wire.splice(0)
  cluster.partition(1)
  const leader = cluster.campaign(2)
  cluster.propose(leader, 'committed in the newer term')
  cluster.settle()

  cluster.heal()
  for (const packet of votes) cluster.deliverPacket(packet)
  t.match(late.raft.status(), { role: 'leader', term: leader.raft.status().term - 1 })
  cluster.propose(late, 'proposed in the old term')
  cluster.runFor(1000)
  t.ok(late.appliedTexts.includes('committed in the newer term'))
  t.notOk(late.appliedTexts.includes('proposed in the old term'))
})
