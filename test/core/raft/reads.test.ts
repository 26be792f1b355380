/** Regression tests for read bugs found in other Raft implementations. */
import t from 'tap'
import { assertPresent } from '../../../src/base/assert.ts'
import { SeededRandom } from '../../../src/base/random.ts'
import { Cluster, restoredWithVoters } from './cluster.ts'
import { at, entry, id, joint, IsolatedMember, readId, term } from './isolated-member.ts'

const answeredReads = (isolated: IsolatedMember) =>
  isolated.effects.flatMap((effect) => (effect.kind === 'readReady' ? [effect] : []))

function answerHeartbeat(isolated: IsolatedMember, from: number, readRound: number): void {
  const { session } = assertPresent(isolated.last('heartbeat', from), 'a heartbeat')
  const response = { kind: 'heartbeatResponse', session, readRound } as const
  isolated.receive({ ...response, from: id(from), term: isolated.status.term })
}

t.test('a read waits until the leader has committed an entry in its own term', async (t) => {
  const isolated = new IsolatedMember({
    ...restoredWithVoters(1, 2, 3),
    hardState: { term: term(2), vote: id(0), commit: at(1) },
    entries: [entry(2, 2)],
  })
  isolated.campaign(2)
  isolated.member.step({ kind: 'readIndex', readId: readId(1) })
  t.equal(isolated.last('heartbeat', 2), undefined, 'no heartbeat round starts for it')
  isolated.accept(2, 3)
  answerHeartbeat(isolated, 2, 1)
  t.match(
    answeredReads(isolated),
    [{ readId: 1, index: 3 }],
    'it sees the commits of the previous leader',
  )
})

t.test('a single voter that lost its commit index serves no read at the stale index', async (t) => {
  const isolated = new IsolatedMember({
    ...restoredWithVoters(1),
    hardState: { term: term(2), vote: id(1), commit: at(1) },
    entries: [entry(2, 2)],
  })
  isolated.member.step({ kind: 'campaign' })
  // Its vote for itself is now durable, but not yet the first entry of its term.
  isolated.member.sync()
  t.equal(isolated.status.role, 'leader')
  isolated.member.step({ kind: 'readIndex', readId: readId(1) })
  t.same(answeredReads(isolated), [])
  isolated.member.syncAll()
  t.match(answeredReads(isolated), [{ readId: 1, index: 3 }])
})

t.test('a response to an earlier round does not confirm a later read', async (t) => {
  const isolated = new IsolatedMember()
  isolated.campaign(2)
  isolated.accept(2, 2)
  isolated.member.step({ kind: 'readIndex', readId: readId(1) })
  isolated.member.step({ kind: 'readIndex', readId: readId(2) })
  answerHeartbeat(isolated, 2, 1)
  t.match(answeredReads(isolated), [{ readId: 1 }])
  answerHeartbeat(isolated, 3, 1)
  t.equal(answeredReads(isolated).length, 1, 'the second read began after that round')
  answerHeartbeat(isolated, 3, 2)
  t.match(answeredReads(isolated), [{ readId: 1 }, { readId: 2 }])
})

t.test('a re-elected leader does not answer a read from its previous term', async (t) => {
  const isolated = new IsolatedMember()
  isolated.campaign(2)
  isolated.accept(2, 2)
  // The member is already deposed and does not know it: entry 3 is committed and acknowledged
  // elsewhere.
  isolated.member.step({ kind: 'readIndex', readId: readId(1) })
  const logPosition = { prevIndex: at(2), prevTerm: isolated.status.term, session: 1 as never }
  const entries = [entry(3, 3)]
  isolated.receive({
    kind: 'append',
    from: id(2),
    term: term(3),
    ...logPosition,
    entries,
    commit: at(3),
  })
  isolated.campaign(2)
  isolated.accept(2, 4)
  isolated.member.step({ kind: 'readIndex', readId: readId(2) })
  answerHeartbeat(isolated, 2, isolated.last('heartbeat', 2)?.readRound ?? 0)
  t.match(answeredReads(isolated), [{ readId: 2, index: 4 }], 'only the read of the current term')
  t.match(
    isolated.effects.filter((effect) => effect.kind === 'readFailed'),
    [{ readId: 1 }],
  )
})

t.test('in a joint configuration a read needs both majorities', async (t) => {
  const isolated = new IsolatedMember(joint([1, 4, 5], [1, 2, 3]))
  isolated.campaign(2, 4)
  for (const follower of [2, 4]) isolated.accept(follower, 2)
  isolated.member.step({ kind: 'readIndex', readId: readId(1) })
  for (const follower of [4, 5]) answerHeartbeat(isolated, follower, 1)
  t.same(answeredReads(isolated), [], 'the outgoing voters may have another leader')
  answerHeartbeat(isolated, 2, 1)
  t.match(answeredReads(isolated), [{ readId: 1, index: 2 }])
})

t.test('the last remaining voter does not read alone until the others have left', async (t) => {
  const isolated = new IsolatedMember(joint([1], [1, 2, 3]))
  isolated.campaign(2)
  isolated.accept(2, 2)
  isolated.member.step({ kind: 'readIndex', readId: readId(1) })
  t.same(answeredReads(isolated), [])
  answerHeartbeat(isolated, 2, 1)
  t.match(answeredReads(isolated), [{ readId: 1 }])
})

t.test('reads that arrive together share one heartbeat round', async (t) => {
  const isolated = new IsolatedMember()
  isolated.campaign(2)
  isolated.accept(2, 2)
  const sentBefore = isolated.sent.length
  for (const each of [1, 2, 3])
    isolated.member.raft.step({ kind: 'readIndex', readId: readId(each) })
  isolated.member.run()
  t.equal(isolated.sent.length - sentBefore, 2, 'one heartbeat for each follower')
  answerHeartbeat(isolated, 3, 1)
  t.equal(answeredReads(isolated).length, 3)
})

t.test('a deposed leader answers no read', async (t) => {
  const cluster = new Cluster(new SeededRandom(1), 3)
  const old = cluster.elect()
  cluster.partition(old.id)
  const request = cluster.read(old)
  cluster.runFor(2_000)
  const oldLeaderEffects = cluster.effects
    .filter((read) => read.id === old.id)
    .map(({ effect }) => effect)
  t.match(
    oldLeaderEffects.find((effect) => effect.kind === 'readFailed'),
    { readId: request },
  )
  t.notOk(oldLeaderEffects.some((effect) => effect.kind === 'readReady'))
})

t.test('a follower reads through its leader, and gives up if no response arrives', async (t) => {
  const cluster = new Cluster(new SeededRandom(2), 3)
  const leader = cluster.elect()
  const follower = cluster.member(cluster.ids.find((each) => each !== leader.id) as number)
  cluster.read(follower)
  cluster.settle()
  t.equal(cluster.safety.readsAnswered, 1)
  const lost = cluster.read(follower)
  cluster.wire = []
  cluster.runFor(500)
  const failed = cluster.effects.find(({ effect }) => effect.kind === 'readFailed')
  t.match(failed, { id: follower.id, effect: { readId: lost } })
})

t.test('a restarted follower ignores responses to its earlier reads', async (t) => {
  const isolated = new IsolatedMember()
  const leader = { from: id(2), term: term(2) }
  isolated.receive({
    kind: 'heartbeat',
    ...leader,
    session: 1 as never,
    commit: at(1),
    readRound: 0,
  })
  isolated.member.step({ kind: 'readIndex', readId: readId(1) })
  const request = isolated.last('readRequest', 2)
  isolated.member.restart(0)
  isolated.receive({
    kind: 'heartbeat',
    ...leader,
    session: 1 as never,
    commit: at(1),
    readRound: 0,
  })
  isolated.member.step({ kind: 'readIndex', readId: readId(1) })
  const nonce = request?.nonce ?? 0
  isolated.receive({ kind: 'readResponse', ...leader, readId: readId(1), nonce, index: at(1) })
  t.same(answeredReads(isolated), [])
})

/** Returns the kinds of the messages with which the leader reacts to a read request. */
function requestRead(leader: IsolatedMember, from: number, ofTerm = leader.status.term): string[] {
  const sentBefore = leader.sent.length
  leader.receive({ kind: 'readRequest', from: id(from), term: ofTerm, readId: readId(1), nonce: 7 })
  return [...new Set(leader.sent.slice(sentBefore).map(({ kind }) => kind))]
}

t.test("among three voters, a follower's read needs no heartbeat round", async (t) => {
  const leader = new IsolatedMember(undefined, { delayCommitIndex: true })
  leader.campaign(2)
  leader.accept(2, 2)
  t.same(requestRead(leader, 2), ['append', 'readResponse'])
  t.equal(leader.last('append', 2)?.commit, 2, 'the follower learns that the index is committed')
  t.equal(leader.last('readResponse', 2)?.index, 2)
  t.same(requestRead(leader, 2), ['readResponse'])
  t.same(requestRead(leader, 2, term(1)), [], 'a request of an earlier term proves nothing')
  t.same(requestRead(leader, 4), ['heartbeat'], 'nor does the request of a member without a vote')
})

t.test("a follower's request does not confirm the reads of other members", async (t) => {
  const leader = new IsolatedMember()
  leader.campaign(2)
  leader.accept(2, 2)
  // The request may have been sent long before the leader's own read began.
  leader.member.raft.step({ kind: 'readIndex', readId: readId(1) })
  t.same(requestRead(leader, 2), ['readResponse', 'heartbeat'])
  t.same(answeredReads(leader), [])
})

t.test("a follower's read needs a round unless two members are a quorum", async (t) => {
  for (const restored of [restoredWithVoters(1, 2, 3, 4, 5), joint([1, 4, 5], [1, 2, 3])]) {
    const leader = new IsolatedMember(restored)
    leader.campaign(2, 4)
    for (const follower of [2, 4]) leader.accept(follower, 2)
    for (const follower of [2, 4]) t.same(requestRead(leader, follower), ['heartbeat'])
  }
})

t.test("a follower's read also waits for the leader's first commit", async (t) => {
  const leader = new IsolatedMember()
  leader.campaign(2)
  t.same(requestRead(leader, 2), [])
  leader.accept(2, 2)
  t.equal(leader.last('readResponse', 2)?.index, 2)
})
