/** The parent of a new directory was not synced, so a power cut could remove the directory with all of its files. */
import t from 'tap'
import { SeededRandom } from '../support/random.ts'
import { rowBytesOf } from '../../src/core/metrics/frame.ts'
import { History } from '../../src/core/metrics/history.ts'
import { PreviousRuns } from '../../src/node/agent/logs/previous-runs.ts'
import { AuditLog } from '../../src/node/audit/audit-log.ts'
import { HistoryFiles } from '../../src/node/metrics/history-files.ts'
import { type Disk, makeDurableDirectory } from '../../src/ports/files/disk.ts'
import { SimulatedClock, SimulatedTime } from '../sim/ports/clock.ts'
import { SimulatedDisk } from '../sim/ports/disk/disk.ts'
import { logTo } from '../sim/ports/logs-and-metrics.ts'
import { linesOf } from '../support/fixed-logs.ts'

const log = logTo(() => undefined)
const time = new SimulatedTime(new SeededRandom(1))
const clock = new SimulatedClock(time, new SeededRandom(2))

/** Cuts the power after `write`, and returns the seeds for which `hasSurvived` is false. */
async function seedsWithLoss(
  write: (disk: Disk) => Promise<void>,
  hasSurvived: (disk: Disk) => Promise<boolean>,
): Promise<number[]> {
  const seeds: number[] = []
  for (let seed = 1; seed <= 20; seed += 1) {
    const disk = new SimulatedDisk(new SeededRandom(seed))
    await write(disk.mount())
    disk.losePower()
    if (!(await hasSurvived(disk.mount()))) seeds.push(seed)
  }
  return seeds
}

t.test('a nested directory survives, even if a killed process created its parents', async (t) => {
  const write = async (disk: Disk): Promise<void> => {
    await disk.makeDirectory('a/b')
    await makeDurableDirectory(disk, 'a/b/c')
  }
  t.same(await seedsWithLoss(write, (disk) => disk.exists('a/b/c')), [])
})

t.test('the last-used time of a token survives', async (t) => {
  const write = async (disk: Disk): Promise<void> => {
    new AuditLog({ disk, clock, log }).noteUse('a1')
    await time.runFor(120_000)
  }
  const hasUse = async (disk: Disk): Promise<boolean> =>
    'a1' in (await new AuditLog({ disk, clock, log }).lastUses())
  t.same(await seedsWithLoss(write, hasUse), [])
})

// The next two tests check only the directory, because the files in it are deliberately not synced.
t.test('the directory of previous runs survives', async (t) => {
  const containers = {
    async *logs() {
      yield linesOf(['crashed'])
    },
  }
  const write = (disk: Disk): Promise<void> =>
    new PreviousRuns({ containers, disk, clock, log }).save('web.service', 'c1', 1)
  t.same(await seedsWithLoss(write, (disk) => disk.exists('previous-runs')), [])
})

t.test('the directory of the metrics history survives', async (t) => {
  const rows = new Uint8Array(rowBytesOf('units'))
  const frame = { table: 'units', stepMs: 10_000, atMs: 10_000, rows } as const
  const write = async (disk: Disk): Promise<void> => {
    const history = new History()
    history.add(frame, frame.atMs)
    await new HistoryFiles({ history, disk, clock, log }).save([frame])
  }
  t.same(await seedsWithLoss(write, (disk) => disk.exists('metrics')), [])
})
