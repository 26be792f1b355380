import t from 'tap'
import { CopyStore, encodeCopy } from '../../../src/node/logs/copy-store.ts'
import { SavedCopies } from '../../../src/node/logs/saved-copies.ts'
import { SimulatedClock, SimulatedTime } from '../../sim/ports/clock.ts'
import { SimulatedDisk } from '../../sim/ports/disk/disk.ts'
import { logTo } from '../../sim/ports/logs-and-metrics.ts'
import { SeededRandom } from '../../support/random.ts'

const dayMs = 86_400_000

t.test('after a week, the copies of a machine that is gone leave the memory too', async (t) => {
  const random = new SeededRandom(1)
  const time = new SimulatedTime(random.fork())
  const clock = new SimulatedClock(time, random.fork())
  const disk = new SimulatedDisk(random.fork())
  const copies = new CopyStore()
  for (const machine of ['left', 'lost', 'ready'])
    copies.put(machine, { unit: 'web.service', run: machine, lastUs: 1, bytes: encodeCopy([]) })
  new SavedCopies({
    copies,
    clock,
    disk: disk.mount(),
    log: logTo(() => undefined),
    signal: new AbortController().signal,
    statusOf: (machine) => machine as 'left' | 'lost' | 'ready',
  }).start()
  await time.runFor(5000)

  clock.stepWallClock(6 * dayMs)
  await time.runFor(5000)
  t.same(copies.machines, ['left', 'lost', 'ready'])
  clock.stepWallClock(2 * dayMs)
  await time.runFor(10_000)
  t.same(copies.machines, ['ready'])
  t.same(disk.names('log-copies'), [])
})
