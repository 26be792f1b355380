import t from 'tap'
import { SeededRandom } from '../../../support/random.ts'
import { index } from '../../../../src/base/ids.ts'
import type { ReadId } from '../../../../src/core/raft/types.ts'
import { Reads, type ReadStart } from '../../../../src/node/replica/member/reads.ts'
import type { Clock } from '../../../../src/ports/clock.ts'
import { SimulatedClock, SimulatedTime } from '../../../sim/ports/clock.ts'

t.test('a read without a leader waits until one is known', async (t) => {
  const random = new SeededRandom(1)
  const time = new SimulatedTime(random.fork())
  const clock = new SimulatedClock(time, random.fork())
  let hasLeader = false
  const rounds: ReadId[] = []
  const reads: Reads = new Reads(
    clock,
    (id) => {
      rounds.push(id)
      if (hasLeader) reads.onReady(id, index(1))
      else reads.onFailed(id)
    },
    () => index(1),
    () => hasLeader,
  )
  const read = reads.barrier()
  await time.runFor(1000)
  t.equal(rounds.length, 1, 'the read is not retried while there is no leader')
  hasLeader = true
  reads.onLeaderKnown()
  await time.runUntilSettled(read, 1)
  t.equal(rounds.length, 2)
})

/**
 * A round is one ReadIndex request, which the test confirms itself. `served` gets the name of each read that resolves.
 */
function readsWithLeader() {
  const random = new SeededRandom(1)
  const time = new SimulatedTime(random.fork())
  const rounds: ReadId[] = []
  const served: string[] = []
  const reads = new Reads(
    new SimulatedClock(time, random.fork()),
    (id) => rounds.push(id),
    () => index(1),
    () => true,
  )
  const read = (name: string, start?: ReadStart): void =>
    void (start ? reads.confirmLeader(start) : reads.barrier()).then(() => served.push(name))
  const confirmRound = async (): Promise<void> => {
    reads.onReady(rounds.at(-1) as ReadId, index(1))
    await time.runFor(5)
  }
  return { time, reads, rounds, served, read, confirmRound }
}

t.test('the reads of one turn of the event loop share a round', async (t) => {
  const { time, rounds, served, read, confirmRound } = readsWithLeader()
  read('first')
  read('second')
  await time.runFor(5)
  await confirmRound()
  t.same([rounds.length, served], [1, ['first', 'second']])
})

t.test('a read never joins a round that began earlier in the same turn', async (t) => {
  const { reads, served, read, confirmRound } = readsWithLeader()
  read('before')
  reads.onTick()
  read('after')
  await confirmRound()
  t.same(served, ['before'])
  await confirmRound()
  t.same(served, ['before', 'after'])
})

t.test('a read that is not urgent waits for the next tick, or for an urgent read', async (t) => {
  const { time, reads, rounds, served, read, confirmRound } = readsWithLeader()
  read('first', 'next-tick')
  await time.runFor(20)
  t.same(rounds, [])
  reads.onTick()
  await confirmRound()
  read('second', 'next-tick')
  read('urgent')
  await time.runFor(5)
  await confirmRound()
  t.same([rounds.length, served], [2, ['first', 'second', 'urgent']])
})

t.test(
  'after a read times out, the next read in the same event loop turn still succeeds',
  async (t) => {
    const timeouts: (() => void)[] = []
    const clock: Clock = {
      monotonicMs: () => 0,
      wallMs: () => 0,
      after: (_delayMs, fire) => {
        timeouts.push(fire)
        return { cancel: () => undefined }
      },
      atEndOfLoopTurn: () => undefined,
    }
    const reads: Reads = new Reads(
      clock,
      (id) => reads.onReady(id, index(1)),
      () => index(1),
      () => true,
    )
    const stalled = reads.barrier()
    timeouts[0]?.()
    await t.rejects(stalled, { code: 'JGD_NO_QUORUM' })
    const next = reads.barrier()
    reads.onTick()
    await t.resolves(next)
  },
)

t.test('a late confirmation serves the reads from before its round, and no others', async (t) => {
  const { time, reads, rounds, served, read, confirmRound } = readsWithLeader()
  read('before')
  await time.runFor(100)
  read('after')
  await time.runFor(500)
  read('queued')
  t.equal(rounds.length, 2)
  reads.onReady(rounds[0]!, index(1))
  await time.runFor(5)
  t.same(served, ['before'])
  await confirmRound()
  t.same(served, ['before', 'after'])
})
