/**
 * Bugs that other Raft implementations had in their logs. Each test name states the correct behaviour.
 * `entry(2, 3)` has term 2 and index 3.
 */
import t from 'tap'
import { assertPresent } from '../../../src/base/assert.ts'
import { RaftLog } from '../../../src/core/raft/log.ts'
import { Inflights } from '../../../src/core/raft/inflights.ts'
import type { AppendToken } from '../../../src/core/raft/types.ts'
import { restoredWithVoters } from './cluster.ts'
import { at, entry, id, joint, IsolatedMember, session, term } from './isolated-member.ts'

const token = (value: number): AppendToken => value as AppendToken
const newLog = (): RaftLog =>
  new RaftLog(restoredWithVoters(1, 2, 3), { applyBeforeDurable: false, maxApplyingBytes: 1000 })

t.test('a late write completion does not mark the replacement entries as durable', async (t) => {
  const log = newLog()
  log.appendFromLeader(at(1), term(1), [entry(2, 2), entry(2, 3)], at(0))
  log.takeUnwritten(token(1))
  log.appendFromLeader(at(1), term(1), [entry(3, 2), entry(3, 3)], at(0))
  t.same(log.takeUnwritten(token(2)).truncateFrom, 2, 'the disk is told to truncate')
  // The entries with these indexes are replaced a second time.
  log.appendFromLeader(at(1), term(1), [entry(4, 2), entry(4, 3)], at(3))
  log.takeUnwritten(token(3))
  log.markWritten(token(1))
  t.equal(log.durable, 1, 'the first write concerns entries that were replaced')
  log.markWritten(token(2))
  t.equal(log.durable, 1)
  t.same(log.takeCommitted(), [], 'committed entries that are not durable are not applied')
  log.markWritten(token(3))
  t.equal(log.durable, 3)
  t.equal(log.takeCommitted().length, 2)
})

t.test('a write completion from before a snapshot restore marks nothing as durable', async (t) => {
  const log = newLog()
  log.appendFromLeader(
    at(1),
    term(1),
    [2, 3, 4, 5].map((index) => entry(2, index)),
    at(1),
  )
  log.takeUnwritten(token(1))
  const { config } = restoredWithVoters(1, 2, 3).snapshot
  log.restore({ index: at(3), term: term(3), config })
  t.match(log.takeUnwritten(token(2)), { snapshot: { index: 3 }, entries: [] })
  log.markWritten(token(1))
  t.match(log, { durable: 1, lastIndex: 3, restoring: true })
  log.markWritten(token(2))
  t.match(log, { durable: 3, applied: 3, restoring: false })
})

t.test('an acknowledgement waits for the disk', async (t) => {
  const isolated = new IsolatedMember()
  const append = { kind: 'append', from: id(2), to: id(1), term: term(2) } as const
  const logPosition = { prevIndex: at(1), prevTerm: term(1), session: session(7), commit: at(1) }
  const message = { ...append, ...logPosition, entries: [entry(2, 2)] }
  isolated.member.step({ kind: 'receive', message, nowMs: 0 })
  t.equal(isolated.last('appendAccepted', 2), undefined, 'the entry is not durable yet')
  isolated.member.sync()
  t.match(isolated.last('appendAccepted', 2), { match: 2 })
})

t.test('a snapshot must be durable before it is acknowledged', async (t) => {
  const isolated = new IsolatedMember()
  const { config } = isolated.status
  const snapshot = { index: at(9), term: term(2), config }
  const leader = { from: id(2), to: id(1), term: term(2), session: session(7) }
  isolated.member.arrived.set(
    at(9),
    Array.from({ length: 9 }, () => ''),
  )
  isolated.member.step({
    kind: 'receive',
    message: { kind: 'snapshot', ...leader, snapshot },
    nowMs: 0,
  })
  const append = isolated.effects.findLast((effect) => effect.kind === 'append')
  t.match(append, { snapshot: { index: 9 }, mustSync: true })
  t.equal(isolated.last('appendAccepted', 2), undefined)
  isolated.member.sync()
  t.match(isolated.last('appendAccepted', 2), { match: 9 })
})

t.test('an append from index 0 to a compacted log adds no entry twice', async (t) => {
  const isolated = new IsolatedMember()
  const append = { kind: 'append', from: id(2), term: term(2), session: session(7) } as const
  const entries = [entry(2, 2), entry(2, 3)]
  isolated.receive({ ...append, prevIndex: at(1), prevTerm: term(1), entries, commit: at(3) })
  isolated.member.compact(0)
  t.equal(isolated.status.firstIndex, 4)
  const old = [entry(1, 1), ...entries]
  isolated.receive({ ...append, prevIndex: at(0), prevTerm: term(0), entries: old, commit: at(3) })
  t.equal(isolated.status.lastIndex, 3)
  t.match(isolated.last('appendAccepted', 2), { match: 3, session: 7 })
})

t.test('a snapshot that contradicts committed entries is rejected', async (t) => {
  const isolated = new IsolatedMember()
  const leader = { from: id(2), term: term(2), session: session(7) }
  const entries = [entry(2, 2), entry(2, 3)]
  isolated.receive({
    kind: 'append',
    ...leader,
    prevIndex: at(1),
    prevTerm: term(1),
    entries,
    commit: at(3),
  })
  const { config } = isolated.status
  const snapshot = { index: at(3), term: term(1), config }
  isolated.receive({ kind: 'snapshot', ...leader, snapshot })
  t.equal(isolated.status.applied, 3)
  t.notOk(isolated.effects.some((effect) => effect.kind === 'append' && effect.snapshot))
})

t.test('a commit index beyond the log neither crashes a member nor commits', async (t) => {
  const isolated = new IsolatedMember()
  const leader = { from: id(2), term: term(2), session: session(7) }
  isolated.receive({ kind: 'heartbeat', ...leader, commit: at(100), readRound: 3 })
  t.equal(isolated.status.commit, 1)
  t.match(isolated.last('heartbeatResponse', 2), { readRound: 3, session: 7 })
})

t.test('freeing in-flight messages also frees their bytes', async (t) => {
  const inflights = new Inflights(4, 100)
  inflights.add(at(3), 60)
  inflights.add(at(5), 70)
  t.ok(inflights.full, 'the message that exceeds the bound was still accepted')
  inflights.freeUpTo(at(3))
  t.match(inflights, { bytes: 70, count: 1, full: false })
  inflights.freeUpTo(at(9))
  t.match(inflights, { bytes: 0, count: 0 })
})

t.test('a single voter commits nothing before it is durable on its own disk', async (t) => {
  const isolated = new IsolatedMember(restoredWithVoters(1))
  isolated.member.step({ kind: 'campaign' })
  t.equal(isolated.status.role, 'candidate', 'even its own vote must be durable first')
  isolated.member.sync()
  t.equal(isolated.status.role, 'leader')
  t.equal(isolated.status.commit, 1)
  isolated.member.sync()
  t.equal(isolated.status.commit, 2)
})

t.test(
  'Raft paper, figure 8: counting replicas does not commit an entry of an earlier term',
  async (t) => {
    const isolated = new IsolatedMember({
      ...restoredWithVoters(1, 2, 3),
      hardState: { term: term(3), vote: id(0), commit: at(1) },
      entries: [entry(2, 2)],
    })
    isolated.campaign(2)
    t.match(isolated.status, { role: 'leader', term: 4, lastIndex: 3 })
    isolated.accept(2, 2)
    t.equal(isolated.status.commit, 1, 'two of three hold entry 2, but it may still be lost')
    isolated.accept(2, 3)
    t.equal(isolated.status.commit, 3, 'with an entry of this term it is safe')
  },
)

t.test('in a joint configuration both majorities must hold an entry', async (t) => {
  const isolated = new IsolatedMember(joint([1, 4, 5], [1, 2, 3]))
  isolated.campaign(2, 4)
  for (const follower of [4, 5]) isolated.accept(follower, 2)
  t.equal(isolated.status.commit, 1, 'no majority of the outgoing voters holds it')
  isolated.accept(2, 2)
  t.equal(isolated.status.commit, 2)
})

t.test('a follower leaves the probe state after a broken connection', async (t) => {
  const isolated = new IsolatedMember()
  isolated.campaign(2)
  isolated.accept(2, 2)
  const followerProgress = () => isolated.status.progress.find((each) => each.id === 2)
  t.equal(followerProgress()?.state, 'replicate')
  isolated.member.step({ kind: 'unreachable', id: id(2) })
  t.equal(followerProgress()?.state, 'probe')
  const sent = assertPresent(isolated.last('append', 2), 'an append')
  const sender = { from: id(2), term: sent.term, session: sent.session }
  isolated.receive({ kind: 'heartbeatResponse', ...sender, readRound: 0 })
  isolated.accept(2, 2)
  t.equal(followerProgress()?.state, 'replicate', 'no new entry was needed')
})

t.test('a follower that lost a whole window of messages catches up again', async (t) => {
  const isolated = new IsolatedMember(restoredWithVoters(1, 2, 3), { maxInflightMessages: 2 })
  isolated.campaign(2)
  isolated.accept(2, 2)
  for (let i = 0; i < 4; i += 1) {
    const proposals = [{ proposalId: i as never, data: new Uint8Array(3) }]
    isolated.member.step({ kind: 'propose', proposals })
  }
  const sentBefore = isolated.sent.length
  const sent = assertPresent(isolated.last('append', 2), 'an append')
  const sender = { from: id(2), term: sent.term, session: sent.session }
  isolated.receive({ kind: 'heartbeatResponse', ...sender, readRound: 0 })
  const probes = isolated.sent.slice(sentBefore).filter((message) => message.kind === 'append')
  t.match(probes, [{ entries: [], prevIndex: 4 }], 'one empty append, which the follower rejects')
  isolated.receive({
    kind: 'appendRejected',
    ...sender,
    rejected: at(4),
    hintIndex: at(2),
    hintTerm: sent.term,
  })
  t.match(
    isolated.last('append', 2),
    { prevIndex: 2 },
    'replication starts again from the known index',
  )
})

t.test(
  'a throttled follower gets a snapshot once the entries it needs are compacted',
  async (t) => {
    const isolated = new IsolatedMember(restoredWithVoters(1, 2, 3), { maxInflightMessages: 2 })
    isolated.campaign(2)
    for (const follower of [2, 3]) isolated.accept(follower, 2)
    for (let index = 3; index <= 6; index += 1) {
      const proposals = [{ proposalId: index as never, data: new Uint8Array(3) }]
      isolated.member.step({ kind: 'propose', proposals })
      isolated.member.syncAll()
      isolated.accept(2, index)
    }
    const followerProgress = () => isolated.status.progress.find((each) => each.id === 3)
    t.match(followerProgress(), { state: 'replicate', match: 2, next: 5, inflightFull: true })
    isolated.member.compact(0)
    t.equal(isolated.status.firstIndex, 7)
    const sent = assertPresent(isolated.last('append', 3), 'an append')
    const sender = { from: id(3), term: sent.term, session: sent.session }
    isolated.receive({ kind: 'heartbeatResponse', ...sender, readRound: 0 })
    t.match(followerProgress(), { state: 'snapshot', pendingSnapshot: 6 })
    t.match(
      isolated.effects.find((effect) => effect.kind === 'sendSnapshot'),
      { message: { to: 3, snapshot: { index: 6 } } },
    )
    isolated.receive({ kind: 'appendAccepted', ...sender, match: at(6) })
    t.match(followerProgress(), { state: 'replicate', match: 6, next: 7 })
  },
)
