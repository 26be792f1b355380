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
import {
  logIndex,
  entry,
  id,
  joint,
  MemberWithScriptedPeers,
  session,
  term,
} from './scripted-peers.ts'

const token = (value: number): AppendToken => value as AppendToken
const newLog = (): RaftLog =>
  new RaftLog(restoredWithVoters(1, 2, 3), { applyBeforeDurable: false, maxApplyingBytes: 1000 })

t.test('a late write completion does not mark the replacement entries as durable', async (t) => {
  const log = newLog()
  log.appendFromLeader(logIndex(1), term(1), [entry(2, 2), entry(2, 3)], logIndex(0))
  log.takeUnwritten(token(1))
  log.appendFromLeader(logIndex(1), term(1), [entry(3, 2), entry(3, 3)], logIndex(0))
  t.same(log.takeUnwritten(token(2)).truncateFrom, 2, 'the disk is told to truncate')
  // The entries with these indexes are replaced a second time.
  log.appendFromLeader(logIndex(1), term(1), [entry(4, 2), entry(4, 3)], logIndex(3))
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
    logIndex(1),
    term(1),
    [2, 3, 4, 5].map((index) => entry(2, index)),
    logIndex(1),
  )
  log.takeUnwritten(token(1))
  const { config } = restoredWithVoters(1, 2, 3).snapshot
  log.restore({ index: logIndex(3), term: term(3), config })
  t.match(log.takeUnwritten(token(2)), { snapshot: { index: 3 }, entries: [] })
  log.markWritten(token(1))
  t.match(log, { durable: 1, lastIndex: 3, restoring: true })
  log.markWritten(token(2))
  t.match(log, { durable: 3, applied: 3, restoring: false })
})

t.test('an acknowledgement waits for the disk', async (t) => {
  const subject = new MemberWithScriptedPeers()
  const append = { kind: 'append', from: id(2), to: id(1), term: term(2) } as const
  const logPosition = {
    prevIndex: logIndex(1),
    prevTerm: term(1),
    session: session(7),
    commit: logIndex(1),
  }
  const message = { ...append, ...logPosition, entries: [entry(2, 2)] }
  subject.member.step({ kind: 'receive', message, nowMs: 0 })
  t.equal(subject.last('appendAccepted', 2), undefined, 'the entry is not durable yet')
  subject.member.sync()
  t.match(subject.last('appendAccepted', 2), { match: 2 })
})

t.test('a snapshot must be durable before it is acknowledged', async (t) => {
  const subject = new MemberWithScriptedPeers()
  const { config } = subject.status
  const snapshot = { index: logIndex(9), term: term(2), config }
  const leader = { from: id(2), to: id(1), term: term(2), session: session(7) }
  subject.member.receivedSnapshots.set(
    logIndex(9),
    Array.from({ length: 9 }, () => ''),
  )
  subject.member.step({
    kind: 'receive',
    message: { kind: 'snapshot', ...leader, snapshot },
    nowMs: 0,
  })
  const append = subject.effects.findLast((effect) => effect.kind === 'append')
  t.match(append, { snapshot: { index: 9 }, mustSync: true })
  t.equal(subject.last('appendAccepted', 2), undefined)
  subject.member.sync()
  t.match(subject.last('appendAccepted', 2), { match: 9 })
})

t.test('an append from index 0 to a compacted log adds no entry twice', async (t) => {
  const subject = new MemberWithScriptedPeers()
  const append = { kind: 'append', from: id(2), term: term(2), session: session(7) } as const
  const entries = [entry(2, 2), entry(2, 3)]
  subject.receive({
    ...append,
    prevIndex: logIndex(1),
    prevTerm: term(1),
    entries,
    commit: logIndex(3),
  })
  subject.member.compact(0)
  t.equal(subject.status.firstIndex, 4)
  const old = [entry(1, 1), ...entries]
  subject.receive({
    ...append,
    prevIndex: logIndex(0),
    prevTerm: term(0),
    entries: old,
    commit: logIndex(3),
  })
  t.equal(subject.status.lastIndex, 3)
  t.match(subject.last('appendAccepted', 2), { match: 3, session: 7 })
})

t.test('a snapshot that contradicts committed entries is rejected', async (t) => {
  const subject = new MemberWithScriptedPeers()
  const leader = { from: id(2), term: term(2), session: session(7) }
  const entries = [entry(2, 2), entry(2, 3)]
  subject.receive({
    kind: 'append',
    ...leader,
    prevIndex: logIndex(1),
    prevTerm: term(1),
    entries,
    commit: logIndex(3),
  })
  const { config } = subject.status
  const snapshot = { index: logIndex(3), term: term(1), config }
  subject.receive({ kind: 'snapshot', ...leader, snapshot })
  t.equal(subject.status.applied, 3)
  t.notOk(subject.effects.some((effect) => effect.kind === 'append' && effect.snapshot))
})

t.test('a commit index beyond the log neither crashes a member nor commits', async (t) => {
  const subject = new MemberWithScriptedPeers()
  const leader = { from: id(2), term: term(2), session: session(7) }
  subject.receive({ kind: 'heartbeat', ...leader, commit: logIndex(100), readRound: 3 })
  t.equal(subject.status.commit, 1)
  t.match(subject.last('heartbeatResponse', 2), { readRound: 3, session: 7 })
})

t.test('freeing in-flight messages also frees their bytes', async (t) => {
  const inflights = new Inflights(4, 100)
  inflights.add(logIndex(3), 60)
  inflights.add(logIndex(5), 70)
  t.ok(inflights.full, 'the message that exceeds the bound was still accepted')
  inflights.freeUpTo(logIndex(3))
  t.match(inflights, { bytes: 70, count: 1, full: false })
  inflights.freeUpTo(logIndex(9))
  t.match(inflights, { bytes: 0, count: 0 })
})

t.test('a single voter commits nothing before it is durable on its own disk', async (t) => {
  const subject = new MemberWithScriptedPeers(restoredWithVoters(1))
  subject.member.step({ kind: 'campaign' })
  t.equal(subject.status.role, 'candidate', 'even its own vote must be durable first')
  subject.member.sync()
  t.equal(subject.status.role, 'leader')
  t.equal(subject.status.commit, 1)
  subject.member.sync()
  t.equal(subject.status.commit, 2)
})

t.test(
  'Raft paper, figure 8: counting replicas does not commit an entry of an earlier term',
  async (t) => {
    const subject = new MemberWithScriptedPeers({
      ...restoredWithVoters(1, 2, 3),
      hardState: { term: term(3), vote: id(0), commit: logIndex(1) },
      entries: [entry(2, 2)],
    })
    subject.campaign({ votesFrom: [2] })
    t.match(subject.status, { role: 'leader', term: 4, lastIndex: 3 })
    subject.receiveAccepted({ from: 2, match: 2 })
    t.equal(subject.status.commit, 1, 'two of three hold entry 2, but it could still be lost')
    subject.receiveAccepted({ from: 2, match: 3 })
    t.equal(subject.status.commit, 3, 'an entry of the current term commits it')
  },
)

t.test('in a joint configuration both majorities must hold an entry', async (t) => {
  const subject = new MemberWithScriptedPeers(joint([1, 4, 5], [1, 2, 3]))
  subject.campaign({ votesFrom: [2, 4] })
  for (const follower of [4, 5]) subject.receiveAccepted({ from: follower, match: 2 })
  t.equal(subject.status.commit, 1, 'the outgoing voters lack a majority')
  subject.receiveAccepted({ from: 2, match: 2 })
  t.equal(subject.status.commit, 2)
})

t.test('a follower leaves the probe state after a broken connection', async (t) => {
  const subject = new MemberWithScriptedPeers()
  subject.campaign({ votesFrom: [2] })
  subject.receiveAccepted({ from: 2, match: 2 })
  const followerProgress = () => subject.status.progress.find((each) => each.id === 2)
  t.equal(followerProgress()?.state, 'replicate')
  subject.member.step({ kind: 'unreachable', id: id(2) })
  t.equal(followerProgress()?.state, 'probe')
  const sent = assertPresent(subject.last('append', 2), 'an append')
  const sender = { from: id(2), term: sent.term, session: sent.session }
  subject.receive({ kind: 'heartbeatResponse', ...sender, readRound: 0 })
  subject.receiveAccepted({ from: 2, match: 2 })
  t.equal(followerProgress()?.state, 'replicate', 'no new entry was needed')
})

t.test('a follower that lost a whole window of messages catches up again', async (t) => {
  const subject = new MemberWithScriptedPeers(restoredWithVoters(1, 2, 3), {
    maxInflightMessages: 2,
  })
  subject.campaign({ votesFrom: [2] })
  subject.receiveAccepted({ from: 2, match: 2 })
  for (let i = 0; i < 4; i += 1) {
    const proposals = [{ proposalId: i as never, data: new Uint8Array(3) }]
    subject.member.step({ kind: 'propose', proposals })
  }
  const sentBefore = subject.sent.length
  const sent = assertPresent(subject.last('append', 2), 'an append')
  const sender = { from: id(2), term: sent.term, session: sent.session }
  subject.receive({ kind: 'heartbeatResponse', ...sender, readRound: 0 })
  const probes = subject.sent.slice(sentBefore).filter((message) => message.kind === 'append')
  t.match(probes, [{ entries: [], prevIndex: 4 }], 'the leader probes with one empty append')
  subject.receive({
    kind: 'appendRejected',
    ...sender,
    rejected: logIndex(4),
    hintIndex: logIndex(2),
    hintTerm: sent.term,
  })
  t.match(
    subject.last('append', 2),
    { prevIndex: 2 },
    'replication starts again from the known index',
  )
})

t.test(
  'a throttled follower gets a snapshot once the entries it needs are compacted',
  async (t) => {
    const subject = new MemberWithScriptedPeers(restoredWithVoters(1, 2, 3), {
      maxInflightMessages: 2,
    })
    subject.campaign({ votesFrom: [2] })
    for (const follower of [2, 3]) subject.receiveAccepted({ from: follower, match: 2 })
    for (let index = 3; index <= 6; index += 1) {
      const proposals = [{ proposalId: index as never, data: new Uint8Array(3) }]
      subject.member.step({ kind: 'propose', proposals })
      subject.member.syncAll()
      subject.receiveAccepted({ from: 2, match: index })
    }
    const followerProgress = () => subject.status.progress.find((each) => each.id === 3)
    t.match(followerProgress(), { state: 'replicate', match: 2, next: 5, inflightFull: true })
    subject.member.compact(0)
    t.equal(subject.status.firstIndex, 7)
    const sent = assertPresent(subject.last('append', 3), 'an append')
    const sender = { from: id(3), term: sent.term, session: sent.session }
    subject.receive({ kind: 'heartbeatResponse', ...sender, readRound: 0 })
    t.match(followerProgress(), { state: 'snapshot', pendingSnapshot: 6 })
    t.match(
      subject.effects.find((effect) => effect.kind === 'sendSnapshot'),
      { message: { to: 3, snapshot: { index: 6 } } },
    )
    subject.receive({ kind: 'appendAccepted', ...sender, match: logIndex(6) })
    t.match(followerProgress(), { state: 'replicate', match: 6, next: 7 })
  },
)
