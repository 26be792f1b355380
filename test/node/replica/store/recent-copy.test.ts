import t from 'tap'
import { SeededRandom } from '../../../support/random.ts'
import { RecentCopy } from '../../../../src/node/replica/store/recent-copy.ts'
import type { StoreAccess } from '../../../../src/node/replica/store-access.ts'
import { SimulatedClock, SimulatedTime } from '../../../sim/ports/clock.ts'

function newCopy() {
  const time = new SimulatedTime(new SeededRandom(1))
  const reads: PromiseWithResolvers<never>[] = []
  const range: StoreAccess['range'] = () => {
    const read = Promise.withResolvers<never>()
    reads.push(read)
    return read.promise
  }
  const copy = new RecentCopy({ range }, new SimulatedClock(time, new SeededRandom(2)))
  return { time, reads, copy }
}

t.test('one read confirms to all callers that the copy is recent', async (t) => {
  const { time, reads, copy } = newCopy()
  const both = Promise.all([copy.refresh(1000), copy.refresh(1000)])
  t.equal(reads.length, 1)
  reads[0]!.resolve(undefined as never)
  await time.runUntilSettled(both, 100)
  await time.runFor(900)
  await copy.refresh(1000)
  t.equal(reads.length, 1, 'no new read is sent while the last one is recent enough')
  await time.runFor(200)
  const third = copy.refresh(1000)
  t.equal(reads.length, 2)
  reads[1]!.resolve(undefined as never)
  await time.runUntilSettled(third, 100)
})

t.test('without a quorum, only the first caller waits, and for a limited time', async (t) => {
  const { time, reads, copy } = newCopy()
  await time.runUntilSettled(copy.refresh(1000), 1500)
  t.equal(reads.length, 1)
  await copy.refresh(1000)
  t.equal(reads.length, 1, 'this caller does not wait')
  await time.runFor(1100)
  const next = copy.refresh(1000)
  reads[1]!.reject(new Error('no quorum'))
  await time.runUntilSettled(next, 100)
  t.equal(reads.length, 2)
})

t.test('callers that need a current copy share a read that begins after their calls', async (t) => {
  const { time, reads, copy } = newCopy()
  void copy.refresh(1000)
  let resolved = 0
  for (let caller = 0; caller < 100; caller += 1) void copy.catchUp().then(() => (resolved += 1))
  await time.runFor(200)
  t.equal(reads.length, 1, 'one read at a time')
  reads[0]!.resolve(undefined as never)
  await time.runFor(200)
  t.same([reads.length, resolved], [2, 0])
  reads[1]!.resolve(undefined as never)
  await time.runFor(200)
  t.same([reads.length, resolved], [2, 100])
})
