/** Membership bugs that other Raft implementations had. Each title is the correct behaviour. */
import t from 'tap'
import type { Index } from '../../../src/base/ids.ts'
import { SeededRandom } from '../../support/random.ts'
import { configOfVoters } from '../../../src/core/raft/config.ts'
import type { ConfigEntry, MemberChange, ProposalId } from '../../../src/core/raft/types.ts'
import { Cluster, restoredWithVoters } from './cluster.ts'
import { logIndex, entry, id, MemberWithScriptedPeers, term, noCommit } from './scripted-peers.ts'

const change = (kind: 'addVoter' | 'addLearner' | 'remove', member: number): MemberChange => ({
  kind: 'simple',
  steps: [{ kind, id: id(member) }],
})

const configEntry = (inTerm: number, index: number, memberChange: MemberChange): ConfigEntry => ({
  kind: 'config',
  index: index as Index,
  term: term(inTerm),
  change: memberChange,
})

const propose = (memberChange: MemberChange) =>
  ({ kind: 'changeMembers', proposalId: 9 as ProposalId, change: memberChange }) as const

t.test('a response from before a removal is ignored after the member is re-added', async (t) => {
  const subject = new MemberWithScriptedPeers()
  subject.campaign({ votesFrom: [2] })
  subject.receiveAccepted({ from: 2, match: 2 })
  subject.receiveAccepted({ from: 3, match: 2 })
  const lateResponse = {
    ...subject.last('append', 3),
    kind: 'appendAccepted',
    match: logIndex(2),
    from: id(3),
  }
  subject.member.step(propose(change('remove', 3)))
  subject.member.syncAll()
  subject.receiveAccepted({ from: 2, match: 3 })
  t.same(subject.status.config.voters, [1, 2])
  subject.member.step(propose(change('addVoter', 3)))
  subject.member.syncAll()
  subject.receiveAccepted({ from: 2, match: 4 })
  t.same(subject.status.config.voters, [1, 2, 3])
  subject.receive(lateResponse as never)
  const returned = subject.status.progress.find((each) => each.id === 3)
  t.match(returned, { match: 0, state: 'probe' })
})

t.test('single-step membership changes by two leaders never overlap', async (t) => {
  // The log holds a change that an earlier leader proposed. This member does not know whether it is committed.
  const subject = new MemberWithScriptedPeers({
    ...restoredWithVoters(1, 2, 3, 4),
    hardState: { term: term(2), vote: id(0), commit: logIndex(1) },
    entries: [configEntry(2, 2, change('remove', 4))],
  })
  subject.campaign({ votesFrom: [2, 3] })
  t.equal(subject.status.role, 'leader')
  subject.member.step(propose(change('remove', 3)))
  t.match(subject.effects.at(-1), { kind: 'proposalDropped', reason: 'memberChangePending' })
  subject.member.syncAll()
  subject.receiveAccepted({ from: 2, match: 3 })
  subject.receiveAccepted({ from: 3, match: 3 })
  subject.member.syncAll()
  t.same(subject.status.config.voters, [1, 2, 3])
  subject.member.step(propose(change('remove', 3)))
  t.match(
    subject.effects.find((effect) => effect.kind === 'proposalAppended'),
    { index: 4 },
  )
})

t.test('a learner that does not know of its promotion still votes', async (t) => {
  const restored = restoredWithVoters(2, 3)
  const config = { ...restored.snapshot.config, learners: [id(1)] }
  const subject = new MemberWithScriptedPeers({
    ...restored,
    snapshot: { ...restored.snapshot, config },
  })
  const logPosition = { lastIndex: logIndex(5), lastTerm: term(2), ...noCommit }
  subject.receive({
    kind: 'voteRequest',
    from: id(2),
    term: term(3),
    transfer: false,
    ...logPosition,
  })
  t.match(subject.last('voteResponse', 2), { granted: true })
  subject.member.step({ kind: 'campaign' })
  t.equal(subject.status.role, 'follower', 'but it does not start an election itself')
})

t.test('a leader that removed itself stops leading', async (t) => {
  const cluster = new Cluster(new SeededRandom(1), 3)
  const leader = cluster.elect()
  leader.step(propose(change('remove', leader.id)))
  cluster.settle()
  t.match(leader.raft.status(), { role: 'follower', leader: 0 })
  cluster.propose(leader, 'proposed after the removal')
  t.match(cluster.effects.at(-1)?.effect, { kind: 'proposalDropped', reason: 'notLeader' })
  t.not(cluster.elect().id, leader.id)
  cluster.runFor(1_000)
  t.equal(leader.raft.status().role, 'follower', 'it starts no election either')
})

// A membership change takes effect on each member when that member applies it. Without a leader, some
// members may still use the old configuration, and wait for votes that they cannot get. So vote messages
// contain the sender's commit index, from which the receiver learns that the change is committed.

t.test('a refused vote carries the commit index', async (t) => {
  // The member knows that entry 3 removed it. It appended entry 4 itself, and that entry can never
  // be committed.
  const subject = new MemberWithScriptedPeers({
    hardState: { term: term(2), vote: id(1), commit: logIndex(3) },
    snapshot: { index: logIndex(3), term: term(2), config: configOfVoters(id(2)) },
    entries: [entry(2, 4)],
  })
  const voteRequest = {
    kind: 'voteRequest',
    from: id(2),
    lastTerm: term(2),
    transfer: false,
  } as const
  subject.receive({ ...voteRequest, term: term(3), lastIndex: logIndex(3), ...noCommit })
  t.match(subject.last('voteResponse', 2), { granted: false, commit: 3, commitTerm: 2 })
})

t.test('a candidate wins alone once it learns that the other voter was removed', async (t) => {
  const subject = new MemberWithScriptedPeers({
    ...restoredWithVoters(1, 2),
    hardState: { term: term(2), vote: id(0), commit: logIndex(1) },
    entries: [configEntry(2, 2, change('remove', 2))],
  })
  subject.member.step({ kind: 'campaign' })
  subject.member.syncAll()
  const refusal = { kind: 'voteResponse', from: id(2), term: term(3), granted: false } as const
  subject.receive({ ...refusal, commit: logIndex(2), commitTerm: term(1) })
  t.equal(subject.status.commit, 1, 'an entry with another term is a different entry')
  subject.member.step({ kind: 'campaign' })
  subject.member.syncAll()
  subject.receive({ ...refusal, term: term(4), commit: logIndex(2), commitTerm: term(2) })
  t.match(subject.status, { role: 'follower', commit: 2, config: { voters: [1] } })
  subject.campaign()
  t.equal(subject.status.role, 'leader')
})

t.test('a member with an outdated configuration does not become a candidate', async (t) => {
  // This member founded the cluster alone. The addition of voter 2 is committed, but this slow machine has
  // not applied it yet.
  const subject = new MemberWithScriptedPeers({
    ...restoredWithVoters(1),
    hardState: { term: term(2), vote: id(0), commit: logIndex(2) },
    entries: [configEntry(2, 2, change('addVoter', 2))],
  })
  // Unlike `member.step`, this carries out no effects, so the committed entry stays unapplied until `run`.
  subject.member.raft.step({ kind: 'campaign' })
  t.equal(subject.status.role, 'follower', 'it waits, although it sees itself as the only voter')
  subject.member.run()
  subject.campaign()
  t.match(subject.status, { role: 'candidate', config: { voters: [1, 2] } })
})

t.test('a candidate that learns of a new voter does not win by the old majority', async (t) => {
  const subject = new MemberWithScriptedPeers({
    ...restoredWithVoters(1, 2, 3),
    hardState: { term: term(2), vote: id(0), commit: logIndex(1) },
    entries: [configEntry(2, 2, change('addVoter', 4))],
  })
  subject.member.step({ kind: 'campaign' })
  subject.member.syncAll()
  const vote = { kind: 'voteResponse', from: id(2), term: term(3), granted: true } as const
  subject.receive({ ...vote, commit: logIndex(2), commitTerm: term(2) })
  t.match(subject.status, { role: 'follower', config: { voters: [1, 2, 3, 4] } })
})

t.test('a learner learns of its promotion from a vote request and may campaign', async (t) => {
  const restored = restoredWithVoters(2)
  const config = { ...restored.snapshot.config, learners: [id(1)] }
  const subject = new MemberWithScriptedPeers({
    hardState: { term: term(2), vote: id(0), commit: logIndex(1) },
    snapshot: { ...restored.snapshot, config },
    entries: [configEntry(2, 2, change('addVoter', 1)), entry(2, 3)],
  })
  const voteRequest = {
    kind: 'voteRequest',
    from: id(2),
    lastTerm: term(2),
    transfer: false,
  } as const
  const logPosition = { lastIndex: logIndex(2), commit: logIndex(2), commitTerm: term(2) }
  subject.receive({ ...voteRequest, term: term(3), ...logPosition })
  t.match(subject.last('voteResponse', 2), { granted: false }, 'its own log is longer')
  subject.campaign({ votesFrom: [2] })
  t.equal(subject.status.role, 'leader')
})

t.test('a joint change replaces a voter and completes by itself', async (t) => {
  const cluster = new Cluster(new SeededRandom(5), 3)
  const leader = cluster.elect()
  const leaving = cluster.ids.find((each) => each !== leader.id) as never
  cluster.add(id(4))
  const steps = [
    { kind: 'remove', id: leaving },
    { kind: 'addVoter', id: id(4) },
  ] as const
  leader.step(propose({ kind: 'enterJoint', steps, autoLeave: true }))
  cluster.runFor(200)
  const { config } = leader.raft.status()
  t.same(config.voters, [...cluster.ids.filter((each) => each !== leaving)])
  t.same(config.outgoing, [])
  t.same(cluster.member(4).appliedTexts.slice(1), leader.appliedTexts.slice(1))
})

t.test('an invalid membership change is refused before it enters the log', async (t) => {
  const subject = new MemberWithScriptedPeers(restoredWithVoters(1))
  subject.campaign()
  subject.member.syncAll()
  for (const memberChange of [change('remove', 1), { kind: 'leaveJoint' } as const]) {
    subject.member.step(propose(memberChange))
    t.match(subject.effects.at(-1), { kind: 'proposalDropped', reason: 'memberChangeInvalid' })
  }
  t.equal(subject.status.lastIndex, 2, "nothing was appended after the leader's empty entry")
})
