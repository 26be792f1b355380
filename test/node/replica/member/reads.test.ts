import t from 'tap'
import { SeededRandom } from '../../../../src/base/random.ts'
import { index } from '../../../../src/base/ids.ts'
import type { ReadId } from '../../../../src/core/raft/types.ts'
import { Reads } from '../../../../src/node/replica/member/reads.ts'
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
