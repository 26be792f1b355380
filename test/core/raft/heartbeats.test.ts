/** A leader sends no heartbeats to followers that answer its appends. */
import t from 'tap'
import { SeededRandom } from '../../support/random.ts'
import type { ProposalId } from '../../../src/core/raft/types.ts'
import { Cluster } from './cluster.ts'
import { id, MemberWithScriptedPeers, readId } from './scripted-peers.ts'

const quietOptions = { skipHeartbeatsWhileAppending: true, delayCommitIndex: true } as const
const tickMs = 10

function newLeader(
  options: typeof quietOptions | Record<string, never> = quietOptions,
): MemberWithScriptedPeers {
  const subject = new MemberWithScriptedPeers(undefined, options)
  subject.campaign({ votesFrom: [2] })
  for (const other of [2, 3]) subject.receiveAccepted({ from: other, match: 2 })
  return subject
}

let proposals = 0
function propose(subject: MemberWithScriptedPeers): void {
  proposals += 1
  const proposal = { proposalId: proposals as ProposalId, data: new Uint8Array(3) }
  subject.member.step({ kind: 'propose', proposals: [proposal] })
  subject.member.syncAll()
}

/**
 * Makes one write every 10 ms. The followers in `answering` accept each write. Returns the number
 * of heartbeats to each follower.
 */
function heartbeatsDuringWrites(
  subject: MemberWithScriptedPeers,
  ms: number,
  answering: readonly number[],
): Record<number, number> {
  const sentBefore = subject.sent.length
  for (const untilMs = subject.nowMs + ms; subject.nowMs < untilMs;) {
    subject.nowMs += tickMs
    subject.member.step({ kind: 'tick', nowMs: subject.nowMs })
    propose(subject)
    for (const other of answering)
      subject.receiveAccepted({ from: other, match: subject.status.lastIndex })
  }
  const heartbeats = subject.sent.slice(sentBefore).filter(({ kind }) => kind === 'heartbeat')
  const count = (to: number): number => heartbeats.filter((message) => message.to === id(to)).length
  return { 2: count(2), 3: count(3) }
}

t.test('a follower that answers its appends gets no heartbeats', async (t) => {
  const subject = newLeader()
  heartbeatsDuringWrites(subject, 50, [2, 3])
  t.same(heartbeatsDuringWrites(subject, 300, [2, 3]), { 2: 0, 3: 0 })
  t.same(
    heartbeatsDuringWrites(newLeader({}), 300, [2, 3]),
    { 2: 10, 3: 10 },
    'without these options, heartbeats are sent',
  )
})

t.test('a follower with unanswered appends gets heartbeats, as its disk may be slow', async (t) => {
  const subject = newLeader()
  heartbeatsDuringWrites(subject, 50, [2, 3])
  const { 2: two, 3: three } = heartbeatsDuringWrites(subject, 300, [2])
  t.equal(two, 0)
  t.ok((three ?? 0) >= 8, `follower 3 got ${three} of 10 heartbeats`)
})

t.test('heartbeats resume within one heartbeat interval after the last write', async (t) => {
  const subject = newLeader()
  heartbeatsDuringWrites(subject, 50, [2, 3])
  const sentBefore = subject.sent.length
  for (let waited = 0; waited < 40; waited += tickMs) {
    subject.nowMs += tickMs
    subject.member.step({ kind: 'tick', nowMs: subject.nowMs })
  }
  const heartbeats = subject.sent.slice(sentBefore).filter(({ kind }) => kind === 'heartbeat')
  t.same(
    heartbeats.map(({ to }) => to),
    [2, 3],
  )
})

t.test('a read’s lost heartbeats are resent, even while writes continue', async (t) => {
  const subject = newLeader()
  heartbeatsDuringWrites(subject, 50, [2, 3])
  subject.member.step({ kind: 'readIndex', readId: readId(1) })
  const { 2: two } = heartbeatsDuringWrites(subject, 100, [2, 3])
  t.ok((two ?? 0) >= 2, `follower 2 got ${two} more heartbeats`)
})

t.test('sendCommitIndex sends a new commit index only once', async (t) => {
  const subject = newLeader()
  propose(subject)
  subject.receiveAccepted({ from: 2, match: subject.status.lastIndex })
  const { commit } = subject.status
  t.not((subject.last('append', 3) as { commit: number }).commit, commit)
  subject.member.step({ kind: 'sendCommitIndex' })
  t.match(subject.last('append', 3), { commit, entries: [] })
  const sent = subject.sent.length
  subject.member.step({ kind: 'sendCommitIndex' })
  t.equal(subject.sent.length, sent, 'the second call sends nothing')
})

t.test('a committed membership change is announced immediately', async (t) => {
  const subject = newLeader()
  const steps = [{ kind: 'addLearner', id: id(4) }] as const
  subject.member.step({
    kind: 'changeMembers',
    proposalId: 99 as ProposalId,
    change: { kind: 'simple', steps },
  })
  subject.member.syncAll()
  const { lastIndex } = subject.status
  subject.receiveAccepted({ from: 2, match: lastIndex })
  t.match(subject.last('append', 3), { commit: lastIndex, entries: [] })
})

t.test('a busy leader keeps its quorum while no write becomes durable', async (t) => {
  const cluster = new Cluster(new SeededRandom(5), 3, quietOptions)
  const leader = cluster.elect()
  for (let turn = 0; turn < 100; turn += 1) {
    cluster.tick(tickMs)
    cluster.propose(leader, `${turn}`)
    // Messages arrive and are answered, but nothing becomes durable.
    for (let moves = 0; moves < 4; moves += 1) {
      for (const member of cluster.members.values()) member.run()
      for (const packet of cluster.wire.splice(0)) cluster.deliverPacket(packet)
    }
  }
  t.equal(leader.raft.status().role, 'leader', 'it still leads after 1 s, far beyond the timeout')
})
