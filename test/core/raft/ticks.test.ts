/** A member can sleep until it has something to do, so an idle machine wakes up less often. */
import t from 'tap'
import { SeededRandom } from '../../support/random.ts'
import { Cluster } from './cluster.ts'
import { id } from './scripted-peers.ts'

t.test('a follower that gets heartbeats needs no ticks until its election timeout', async (t) => {
  const cluster = new Cluster(new SeededRandom(1), 3)
  const leader = cluster.elect()
  const [follower] = [...cluster.members.values()].filter((member) => member !== leader)
  if (follower === undefined) throw new Error('there are three members')
  const untilMs = follower.raft.needsNoTickUntilMs
  cluster.partition(follower.id)
  t.ok(untilMs > cluster.nowMs)
  cluster.nowMs = Math.ceil(untilMs) - 1
  follower.step({ kind: 'tick', nowMs: cluster.nowMs })
  t.equal(follower.raft.status().role, 'follower')
  cluster.nowMs += 1
  follower.step({ kind: 'tick', nowMs: cluster.nowMs })
  t.not(follower.raft.status().role, 'follower')
  t.ok(
    follower.raft.needsNoTickUntilMs <= cluster.nowMs,
    'a candidate needs ticks to repeat its requests',
  )
})

t.test('a leader needs no ticks until its next heartbeat', async (t) => {
  for (const skipHeartbeatsWhileAppending of [false, true]) {
    const cluster = new Cluster(new SeededRandom(1), 3, { skipHeartbeatsWhileAppending })
    const leader = cluster.elect()
    const heartbeatsAt = (nowMs: number): number => {
      cluster.nowMs = nowMs
      leader.step({ kind: 'tick', nowMs })
      return cluster.wire.filter(({ message }) => message.kind === 'heartbeat').length
    }
    heartbeatsAt(cluster.nowMs + 30)
    cluster.settle()
    cluster.propose(leader, 'a write')
    cluster.settle()
    const untilMs = leader.raft.needsNoTickUntilMs
    t.ok(untilMs > cluster.nowMs)
    t.equal(heartbeatsAt(untilMs - 1), 0)
    t.equal(heartbeatsAt(untilMs), 2)
  }
})

t.test('a non-voting member needs no ticks', async (t) => {
  const cluster = new Cluster(new SeededRandom(1), 3)
  cluster.add(id(4))
  t.equal(cluster.member(4).raft.needsNoTickUntilMs, Infinity)
})
