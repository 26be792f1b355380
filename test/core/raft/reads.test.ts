/** Regression tests for read bugs found in other Raft implementations. */
import t from 'tap'
import { assertPresent } from '../../../src/base/assert.ts'
import { SeededRandom } from '../../support/random.ts'
import { Cluster, restoredWithVoters } from './cluster.ts'
import {
  logIndex,
  entry,
  id,
  joint,
  MemberWithScriptedPeers,
  readId,
  term,
} from './scripted-peers.ts'

const answeredReads = (subject: MemberWithScriptedPeers) =>
  subject.effects.flatMap((effect) => (effect.kind === 'readReady' ? [effect] : []))

function answerHeartbeat(subject: MemberWithScriptedPeers, from: number, readRound: number): void {
  const { session } = assertPresent(subject.last('heartbeat', from), 'a heartbeat')
  const response = { kind: 'heartbeatResponse', session, readRound } as const
  subject.receive({ ...response, from: id(from), term: subject.status.term })
}

t.test('a read waits until the leader has committed an entry in its own term', async (t) => {
  const subject = new MemberWithScriptedPeers({
    ...restoredWithVoters(1, 2, 3),
    hardState: { term: term(2), vote: id(0), commit: logIndex(1) },
    entries: [entry(2, 2)],
  })
  subject.campaign({ votesFrom: [2] })
  subject.member.step({ kind: 'readIndex', readId: readId(1) })
  t.equal(subject.last('heartbeat', 2), undefined, 'no heartbeat round starts for it')
  subject.receiveAccepted({ from: 2, match: 3 })
  answerHeartbeat(subject, 2, 1)
  t.match(
    answeredReads(subject),
    [{ readId: 1, index: 3 }],
    'the read sees the commits of the previous leader',
  )
})

t.test('a single voter that lost its commit index serves no read at the stale index', async (t) => {
  const subject = new MemberWithScriptedPeers({
    ...restoredWithVoters(1),
    hardState: { term: term(2), vote: id(1), commit: logIndex(1) },
    entries: [entry(2, 2)],
  })
  subject.member.step({ kind: 'campaign' })
  // This sync makes the member's own vote durable. The first entry of its term is not durable yet.
  subject.member.sync()
  t.equal(subject.status.role, 'leader')
  subject.member.step({ kind: 'readIndex', readId: readId(1) })
  t.same(answeredReads(subject), [])
  subject.member.syncAll()
  t.match(answeredReads(subject), [{ readId: 1, index: 3 }])
})

t.test('a response to an earlier round does not confirm a later read', async (t) => {
  const subject = new MemberWithScriptedPeers()
  subject.campaign({ votesFrom: [2] })
  subject.receiveAccepted({ from: 2, match: 2 })
  subject.member.step({ kind: 'readIndex', readId: readId(1) })
  subject.member.step({ kind: 'readIndex', readId: readId(2) })
  answerHeartbeat(subject, 2, 1)
  t.match(answeredReads(subject), [{ readId: 1 }])
  answerHeartbeat(subject, 3, 1)
  t.equal(answeredReads(subject).length, 1, 'the second read began after that round')
  answerHeartbeat(subject, 3, 2)
  t.match(answeredReads(subject), [{ readId: 1 }, { readId: 2 }])
})

t.test('a re-elected leader does not answer a read from its previous term', async (t) => {
  const subject = new MemberWithScriptedPeers()
  subject.campaign({ votesFrom: [2] })
  subject.receiveAccepted({ from: 2, match: 2 })
  // The member is already deposed and does not know it: entry 3 is committed and acknowledged
  // elsewhere.
  subject.member.step({ kind: 'readIndex', readId: readId(1) })
  const logPosition = { prevIndex: logIndex(2), prevTerm: subject.status.term, session: 1 as never }
  const entries = [entry(3, 3)]
  subject.receive({
    kind: 'append',
    from: id(2),
    term: term(3),
    ...logPosition,
    entries,
    commit: logIndex(3),
  })
  subject.campaign({ votesFrom: [2] })
  subject.receiveAccepted({ from: 2, match: 4 })
  subject.member.step({ kind: 'readIndex', readId: readId(2) })
  answerHeartbeat(subject, 2, subject.last('heartbeat', 2)?.readRound ?? 0)
  t.match(
    answeredReads(subject),
    [{ readId: 2, index: 4 }],
    'only the read of the current term is answered',
  )
  t.match(
    subject.effects.filter((effect) => effect.kind === 'readFailed'),
    [{ readId: 1 }],
  )
})

t.test('in a joint configuration a read needs both majorities', async (t) => {
  const subject = new MemberWithScriptedPeers(joint([1, 4, 5], [1, 2, 3]))
  subject.campaign({ votesFrom: [2, 4] })
  for (const follower of [2, 4]) subject.receiveAccepted({ from: follower, match: 2 })
  subject.member.step({ kind: 'readIndex', readId: readId(1) })
  for (const follower of [4, 5]) answerHeartbeat(subject, follower, 1)
  t.same(answeredReads(subject), [], 'the outgoing voters might have another leader')
  answerHeartbeat(subject, 2, 1)
  t.match(answeredReads(subject), [{ readId: 1, index: 2 }])
})

t.test(
  'during a change to a single voter, a read still needs a majority of the outgoing voters',
  async (t) => {
    const subject = new MemberWithScriptedPeers(joint([1], [1, 2, 3]))
    subject.campaign({ votesFrom: [2] })
    subject.receiveAccepted({ from: 2, match: 2 })
    subject.member.step({ kind: 'readIndex', readId: readId(1) })
    t.same(answeredReads(subject), [])
    answerHeartbeat(subject, 2, 1)
    t.match(answeredReads(subject), [{ readId: 1 }])
  },
)

t.test('reads that arrive together share one heartbeat round', async (t) => {
  const subject = new MemberWithScriptedPeers()
  subject.campaign({ votesFrom: [2] })
  subject.receiveAccepted({ from: 2, match: 2 })
  const sentBefore = subject.sent.length
  for (const each of [1, 2, 3])
    subject.member.raft.step({ kind: 'readIndex', readId: readId(each) })
  subject.member.run()
  t.equal(subject.sent.length - sentBefore, 2, 'one heartbeat for each follower')
  answerHeartbeat(subject, 3, 1)
  t.equal(answeredReads(subject).length, 3)
})

t.test('a deposed leader answers no read', async (t) => {
  const cluster = new Cluster(new SeededRandom(1), 3)
  const old = cluster.elect()
  cluster.partition(old.id)
  const request = cluster.read(old)
  cluster.runFor(2_000)
  const oldLeaderEffects = cluster.effects
    .filter((each) => each.id === old.id)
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
  const subject = new MemberWithScriptedPeers()
  const leader = { from: id(2), term: term(2) }
  subject.receive({
    kind: 'heartbeat',
    ...leader,
    session: 1 as never,
    commit: logIndex(1),
    readRound: 0,
  })
  subject.member.step({ kind: 'readIndex', readId: readId(1) })
  const request = subject.last('readRequest', 2)
  subject.member.restart(0)
  subject.receive({
    kind: 'heartbeat',
    ...leader,
    session: 1 as never,
    commit: logIndex(1),
    readRound: 0,
  })
  subject.member.step({ kind: 'readIndex', readId: readId(1) })
  const nonce = request?.nonce ?? 0
  subject.receive({ kind: 'readResponse', ...leader, readId: readId(1), nonce, index: logIndex(1) })
  t.same(answeredReads(subject), [])
})

/** Sends a read request to the leader, and returns the kinds of messages that the leader sends in response. */
function requestRead(
  leader: MemberWithScriptedPeers,
  from: number,
  ofTerm = leader.status.term,
): string[] {
  const sentBefore = leader.sent.length
  leader.receive({ kind: 'readRequest', from: id(from), term: ofTerm, readId: readId(1), nonce: 7 })
  return [...new Set(leader.sent.slice(sentBefore).map(({ kind }) => kind))]
}

t.test("among three voters, a follower's read needs no heartbeat round", async (t) => {
  const leader = new MemberWithScriptedPeers(undefined, { delayCommitIndex: true })
  leader.campaign({ votesFrom: [2] })
  leader.receiveAccepted({ from: 2, match: 2 })
  t.same(requestRead(leader, 2), ['append', 'readResponse'])
  t.equal(leader.last('append', 2)?.commit, 2, 'the follower learns that the index is committed')
  t.equal(leader.last('readResponse', 2)?.index, 2)
  t.same(requestRead(leader, 2), ['readResponse'])
  t.same(requestRead(leader, 2, term(1)), [], 'a request from an earlier term is ignored')
  t.same(
    requestRead(leader, 4),
    ['heartbeat'],
    'the request of a non-voter needs a heartbeat round',
  )
})

t.test("a follower's request does not confirm the reads of other members", async (t) => {
  const leader = new MemberWithScriptedPeers()
  leader.campaign({ votesFrom: [2] })
  leader.receiveAccepted({ from: 2, match: 2 })
  // The request may have been sent long before the leader's own read began.
  leader.member.raft.step({ kind: 'readIndex', readId: readId(1) })
  t.same(requestRead(leader, 2), ['readResponse', 'heartbeat'])
  t.same(answeredReads(leader), [])
})

t.test("a follower's read needs a heartbeat round unless two members are a quorum", async (t) => {
  for (const restored of [restoredWithVoters(1, 2, 3, 4, 5), joint([1, 4, 5], [1, 2, 3])]) {
    const leader = new MemberWithScriptedPeers(restored)
    leader.campaign({ votesFrom: [2, 4] })
    for (const follower of [2, 4]) leader.receiveAccepted({ from: follower, match: 2 })
    for (const follower of [2, 4]) t.same(requestRead(leader, follower), ['heartbeat'])
  }
})

t.test("a follower's read also waits for the leader's first commit", async (t) => {
  const leader = new MemberWithScriptedPeers()
  leader.campaign({ votesFrom: [2] })
  t.same(requestRead(leader, 2), [])
  leader.receiveAccepted({ from: 2, match: 2 })
  t.equal(leader.last('readResponse', 2)?.index, 2)
})
