/** A leader sends no heartbeats to followers that answer its appends. */
import t from 'tap'
import { SeededRandom } from '../../../src/base/random.ts'
import type { ProposalId } from '../../../src/core/raft/types.ts'
import { Cluster } from './cluster.ts'
import { id, IsolatedMember, readId } from './isolated-member.ts'

const quietOptions = { skipHeartbeatsWhileAppending: true, delayCommitIndex: true } as const
const tickMs = 10

function newLeader(
  options: typeof quietOptions | Record<string, never> = quietOptions,
): IsolatedMember {
  const isolated = new IsolatedMember(undefined, options)
  isolated.campaign(2)
  for (const other of [2, 3]) isolated.accept(other, 2)
  return isolated
}

let proposals = 0
function propose(isolated: IsolatedMember): void {
  proposals += 1
  const proposal = { proposalId: proposals as ProposalId, data: new Uint8Array(3) }
  isolated.member.step({ kind: 'propose', proposals: [proposal] })
  isolated.member.syncAll()
}

/**
 * Makes one write every 10 ms. The followers in `answering` accept each write. Returns the number
 * of heartbeats to each follower.
 */
function heartbeatsDuringWrites(
  isolated: IsolatedMember,
  ms: number,
  answering: readonly number[],
): Record<number, number> {
  const sentBefore = isolated.sent.length
  for (const untilMs = isolated.nowMs + ms; isolated.nowMs < untilMs;) {
    isolated.nowMs += tickMs
    isolated.member.step({ kind: 'tick', nowMs: isolated.nowMs })
    propose(isolated)
    for (const other of answering) isolated.accept(other, isolated.status.lastIndex)
  }
  const heartbeats = isolated.sent.slice(sentBefore).filter(({ kind }) => kind === 'heartbeat')
  const count = (to: number): number => heartbeats.filter((message) => message.to === id(to)).length
  return { 2: count(2), 3: count(3) }
}

t.test('a follower that answers its appends gets no heartbeats', async (t) => {
  const isolated = newLeader()
  heartbeatsDuringWrites(isolated, 50, [2, 3])
  t.same(heartbeatsDuringWrites(isolated, 300, [2, 3]), { 2: 0, 3: 0 })
  t.same(
    heartbeatsDuringWrites(newLeader({}), 300, [2, 3]),
    { 2: 10, 3: 10 },
    'without these options, heartbeats are sent',
  )
})

t.test('a follower with unanswered appends gets heartbeats, as its disk may be slow', async (t) => {
  const isolated = newLeader()
  heartbeatsDuringWrites(isolated, 50, [2, 3])
  const { 2: two, 3: three } = heartbeatsDuringWrites(isolated, 300, [2])
  t.equal(two, 0)
  t.ok((three ?? 0) >= 8, `${three} of 10`)
})

t.test('heartbeats resume within one heartbeat interval after the last write', async (t) => {
  const isolated = newLeader()
  heartbeatsDuringWrites(isolated, 50, [2, 3])
  const sentBefore = isolated.sent.length
  for (let waited = 0; waited < 40; waited += tickMs) {
    isolated.nowMs += tickMs
    isolated.member.step({ kind: 'tick', nowMs: isolated.nowMs })
  }
  const heartbeats = isolated.sent.slice(sentBefore).filter(({ kind }) => kind === 'heartbeat')
  t.same(
    heartbeats.map(({ to }) => to),
    [2, 3],
  )
})

t.test('lost heartbeats for a read are repeated, even while writes continue', async (t) => {
  const isolated = newLeader()
  heartbeatsDuringWrites(isolated, 50, [2, 3])
  isolated.member.step({ kind: 'readIndex', readId: readId(1) })
  const { 2: two } = heartbeatsDuringWrites(isolated, 100, [2, 3])
  t.ok((two ?? 0) >= 2, `${two} more`)
})

t.test('sendCommitIndex sends a new commit index only once', async (t) => {
  const isolated = newLeader()
  propose(isolated)
  isolated.accept(2, isolated.status.lastIndex)
  const { commit } = isolated.status
  t.not((isolated.last('append', 3) as { commit: number }).commit, commit)
  isolated.member.step({ kind: 'sendCommitIndex' })
  t.match(isolated.last('append', 3), { commit, entries: [] })
  const sent = isolated.sent.length
  isolated.member.step({ kind: 'sendCommitIndex' })
  t.equal(isolated.sent.length, sent, 'once')
})

t.test('a committed membership change is announced immediately', async (t) => {
  const isolated = newLeader()
  const steps = [{ kind: 'addLearner', id: id(4) }] as const
  isolated.member.step({
    kind: 'changeMembers',
    proposalId: 99 as ProposalId,
    change: { kind: 'simple', steps },
  })
  isolated.member.syncAll()
  const { lastIndex } = isolated.status
  isolated.accept(2, lastIndex)
  t.match(isolated.last('append', 3), { commit: lastIndex, entries: [] })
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
  t.equal(leader.raft.status().role, 'leader', 'after a second, with an election timeout of 150 ms')
})
