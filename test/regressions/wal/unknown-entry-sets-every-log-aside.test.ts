import t from 'tap'
import { clusterId, index, memberId, term } from '../../../src/base/ids.ts'
import { SeededRandom } from '../../support/random.ts'
import { createFirstMember, LocalReplica } from '../../../src/node/replica/local-replica.ts'
import { Wal } from '../../../src/node/wal/wal.ts'
import { SimulatedClock, SimulatedTime } from '../../sim/ports/clock.ts'
import { SimulatedDisk } from '../../sim/ports/disk/disk.ts'
import { seededEntropy } from '../../sim/ports/entropy.ts'
import { logTo } from '../../sim/ports/logs-and-metrics.ts'
import { singleMemberOptions } from '../../support/single-member-options.ts'

/**
 * An entry that one binary cannot apply stops every member that runs this binary. Each of these members set its log
 * aside: it renamed the directory, to start again as a new member. Once the last log was set aside, the state of the
 * cluster was lost.
 */
t.test('a member that cannot apply an entry keeps its log', async (t) => {
  const random = new SeededRandom(5)
  const time = new SimulatedTime(random.fork())
  const simulated = new SimulatedDisk(random.fork(), { after: (ms, fire) => time.after(ms, fire) })
  const disk = simulated.mount()
  const untilSettled = <T>(promise: Promise<T>): Promise<T> => time.runUntilSettled(promise, 5000)
  const cluster = clusterId('c'.repeat(32))
  const incarnation = '1'.repeat(32)
  await untilSettled(createFirstMember(disk, cluster, incarnation, []))
  const identity = { clusterId: cluster, memberId: memberId(1), incarnation }
  const fail = (error: Error): void => void t.fail(error.message)
  const { wal } = await untilSettled(
    Wal.open(disk, identity, { directory: 'wal', onFailure: fail }),
  )
  const data = Uint8Array.of(255, 255, 255)
  const entry = { kind: 'normal', index: index(2), term: term(1), data } as const
  const hardState = { term: term(1), vote: memberId(1), commit: index(2) }
  await untilSettled(wal.append({ entries: [entry], hardState }))
  await untilSettled(wal.close())
  let stopped = 0
  const replica = new LocalReplica({
    clusterId: cluster,
    disk,
    clock: new SimulatedClock(time, random.fork()),
    entropy: seededEntropy(random.fork()),
    log: logTo(() => undefined),
    ...singleMemberOptions,
    onFatal: (reason) => t.fail(reason),
    onStopped: () => {
      stopped += 1
    },
  })
  await untilSettled(replica.open())
  await time.runFor(1000)
  t.equal(stopped, 1, 'the member has stopped')
  t.equal(replica.store, undefined, 'the machine continues without a member')
  const names = await untilSettled(disk.list(''))
  t.same(names, ['wal'], 'the log is still in place for another binary')
})
