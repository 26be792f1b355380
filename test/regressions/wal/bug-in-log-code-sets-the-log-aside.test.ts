import t from 'tap'
import type * as Tap from 'tap'
import { utf8 } from '../../../src/base/encoding/bytes.ts'
import { clusterId } from '../../../src/base/ids.ts'
import { SeededRandom } from '../../support/random.ts'
import { createFirstMember, LocalReplica } from '../../../src/node/replica/local-replica.ts'
import type { Disk } from '../../../src/ports/files/disk.ts'
import { SimulatedClock, SimulatedTime } from '../../sim/ports/clock.ts'
import { SimulatedDisk } from '../../sim/ports/disk/disk.ts'
import { seededEntropy } from '../../sim/ports/entropy.ts'
import { logTo } from '../../sim/ports/logs-and-metrics.ts'
import { singleMemberOptions } from '../../support/single-member-options.ts'
import { wrappedDisk } from '../../support/wrapped-disk.ts'

const cluster = clusterId('c'.repeat(32))

/** A bug in Jangada's own code, which throws a TypeError while the log is written or read. */
interface InjectedBug {
  operation: 'nothing' | 'write' | 'read'
}

function diskWithBug(disk: Disk, bug: InjectedBug): Disk {
  const throwIfInjected = (operation: InjectedBug['operation']): void => {
    if (bug.operation === operation) throw new TypeError('injected by the test')
  }
  const wrapped = wrappedDisk(disk, (file) => ({
    write: async (offset, bytes) => {
      throwIfInjected('write')
      await file.write(offset, bytes)
    },
  }))
  return {
    ...wrapped,
    readFile: async (path) => {
      if (path.includes('segments')) throwIfInjected('read')
      return disk.readFile(path)
    },
  }
}

/** Creates a machine whose member is the cluster's only member. */
async function createMachine(t: Tap.Test) {
  const random = new SeededRandom(5)
  const time = new SimulatedTime(random.fork())
  const simulated = new SimulatedDisk(random.fork(), { after: (ms, fire) => time.after(ms, fire) })
  const bug: InjectedBug = { operation: 'nothing' }
  const disk = diskWithBug(simulated.mount(), bug)
  const untilSettled = <T>(promise: Promise<T>): Promise<T> => time.runUntilSettled(promise, 10_000)
  await untilSettled(createFirstMember(disk, cluster, '1'.repeat(32), []))
  let exits = 0
  const newReplica = (): LocalReplica =>
    new LocalReplica({
      clusterId: cluster,
      disk,
      clock: new SimulatedClock(time, random.fork()),
      entropy: seededEntropy(random.fork()),
      log: logTo(() => undefined),
      ...singleMemberOptions,
      onFatal: () => {
        exits += 1
      },
      onStopped: () => t.fail('the whole process should exit, instead of only stopping its member'),
    })
  const put = async (replica: LocalReplica, key: string): Promise<void> => {
    const operation = { kind: 'put', key, value: utf8('x') } as const
    await untilSettled(replica.store!.transact({ compare: [], then: [operation], otherwise: [] }))
  }
  const readKeys = async (replica: LocalReplica): Promise<string[]> => {
    const range = replica.store!.range({ key: 'a', rangeEnd: 'z' }, 'linearizable')
    return (await untilSettled(range)).items.map(({ key }) => key)
  }
  return { time, disk, bug, untilSettled, newReplica, put, readKeys, countExits: () => exits }
}

/**
 * Any error thrown while writing the log used to count as a disk failure, even a bug in Jangada. The member
 * then set its log aside: it renamed the directory, so that a new member could copy the state from the
 * others. But a bug in the binary affects every member, so all of them would have set their logs aside.
 */
t.test('a bug in writing the log does not set the log aside', async (t) => {
  const { time, disk, bug, untilSettled, newReplica, put, readKeys, countExits } =
    await createMachine(t)
  const replica = newReplica()
  await untilSettled(replica.open())
  await time.runFor(1000)
  await put(replica, 'kept')
  bug.operation = 'write'
  await t.rejects(put(replica, 'lost'))
  await time.runFor(1000)
  t.equal(countExits(), 1, 'the process exits')
  t.equal(replica.store, undefined)
  t.same(await untilSettled(disk.list('')), ['wal'])

  bug.operation = 'nothing'
  const restarted = newReplica()
  await untilSettled(restarted.open())
  await time.runFor(1000)
  t.same(await readKeys(restarted), ['kept'], 'a binary without the bug can read the log')
})

t.test('a bug in reading the log does not set the log aside', async (t) => {
  const { time, disk, bug, untilSettled, newReplica, put, readKeys } = await createMachine(t)
  const replica = newReplica()
  await untilSettled(replica.open())
  await time.runFor(1000)
  await put(replica, 'kept')
  await untilSettled(replica.close())
  bug.operation = 'read'
  const secondReplica = newReplica()
  await untilSettled(secondReplica.open())
  t.equal(secondReplica.store, undefined)
  t.same(await untilSettled(disk.list('')), ['wal'])

  bug.operation = 'nothing'
  await time.runFor(6000)
  t.same(await readKeys(secondReplica), ['kept'], 'the same process reads the log again later')
})
