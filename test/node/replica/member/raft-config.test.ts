/** Raft with the options that Jangada uses. */
import t from 'tap'
import { memberId } from '../../../../src/base/ids.ts'
import { SeededRandom } from '../../../support/random.ts'
import { raftConfig } from '../../../../src/node/replica/member/raft-config.ts'
import { Cluster } from '../../../core/raft/cluster.ts'

const { id: _, ...options } = raftConfig(memberId(1))

t.test('a leader whose clock stands still answers no read without the other members', async (t) => {
  const cluster = new Cluster(new SeededRandom(1), 3, options)
  const oldLeader = cluster.elect()
  const others = [...cluster.members.values()].filter((member) => member !== oldLeader)
  cluster.partition(oldLeader.id)
  // A second passes for the other members and none for the old leader, which still believes that it leads.
  for (let elapsedMs = 0; elapsedMs < 1000; elapsedMs += 10) {
    cluster.nowMs += 10
    for (const member of others) member.step({ kind: 'tick', nowMs: cluster.nowMs })
    cluster.settle()
  }
  const newLeader = others.find((member) => member.raft.status().role === 'leader')
  if (newLeader === undefined) throw new Error('no leader was elected')
  cluster.propose(newLeader, 'newer')
  cluster.settle()
  t.ok(newLeader.appliedTexts.includes('newer'))
  t.equal(oldLeader.raft.status().role, 'leader')
  t.doesNotThrow(() => cluster.read(oldLeader), 'a stale read would throw')
  cluster.settle()
  t.equal(cluster.safety.readsAnswered, 0)
})

t.test('a follower accepts a late confirmation for as long as its read waits', async (t) => {
  const cluster = new Cluster(new SeededRandom(1), 3, options)
  const leader = cluster.elect()
  cluster.read(cluster.members.values().find((member) => member !== leader)!)
  const delayed = cluster.wire.splice(0)
  cluster.runFor(2900)
  t.equal(cluster.safety.readsAnswered, 0)
  cluster.wire.push(...delayed)
  cluster.settle()
  t.equal(cluster.safety.readsAnswered, 1)
})

t.test('Raft uses the production options, not the options for the etcd test scripts', (t) => {
  t.match(options, {
    preVote: true,
    checkQuorum: true,
    readOnly: 'safe',
    stepDownOnRemoval: true,
    disableMemberChangeValidation: false,
    applyBeforeDurable: false,
    delayCommitIndex: true,
    repeatPreVote: true,
    skipHeartbeatsWhileAppending: true,
  })
  t.end()
})
