/**
 * A failed write left its file open. Since version 25, Node ends the process when it collects an open file. So a node
 * with a full disk crashed a moment after each such write.
 */
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import t from 'tap'
import { utf8 } from '../../src/base/encoding/bytes.ts'
import { PreviousRuns } from '../../src/node/agent/logs/previous-runs.ts'
import { RotatedLines } from '../../src/node/audit/rotated-lines.ts'
import { Wal } from '../../src/node/wal/wal.ts'
import { systemClock } from '../../src/platform/clock.ts'
import { type Disk, replaceFile } from '../../src/ports/files/disk.ts'
import { silentLog as log } from '../node/api/fixture.ts'
import {
  codeOf,
  entry,
  identity,
  newDisk,
  newHardState,
  open,
  smallSegments,
  snapshotAt,
} from '../node/wal/fixture.ts'
import type { SimulatedDisk } from '../sim/ports/disk/disk.ts'
import { linesOf } from '../support/fixed-logs.ts'

const clock = systemClock()

const openPaths = (disk: SimulatedDisk): string[] => disk.openFiles.map(({ path }) => path)

const containers = {
  async *logs() {
    yield linesOf(['crashed'])
  },
}

const writers: Record<string, (disk: Disk) => Promise<unknown>> = {
  'a state file': (disk) => replaceFile(disk, 'state', utf8('text')).catch(() => undefined),
  'the output of a run': (disk) =>
    new PreviousRuns({ containers, disk, clock, log }).save('web.service', 'c1', 1),
  'the audit log': (disk) =>
    new RotatedLines({ disk, clock, log, directory: 'audit', bytesMax: 4000 }).append('line'),
}

for (const [name, write] of Object.entries(writers)) {
  t.test(`${name} is closed if the disk is full`, async (t) => {
    const disk = newDisk()
    await write(disk.mount())
    disk.capacityBytes = disk.usedBytes
    await write(disk.mount())
    t.ok(disk.counts.fullDisk > 0)
    t.same(openPaths(disk), [])
  })
}

t.test('a new file of the audit log is closed if its directory cannot be synced', async (t) => {
  const disk = newDisk()
  const mount = disk.mount()
  const syncDirectory = mount.syncDirectory.bind(mount)
  mount.syncDirectory = (path) => {
    if (path === 'audit') disk.faultProbabilities.failedSync = 1
    return syncDirectory(path)
  }
  await writers['the audit log']!(mount)
  t.equal(disk.counts.failedSyncs, 1)
  t.same(openPaths(disk), [])
})

/** A log of several segments. The oldest ones are removed, so it needs its snapshots. */
async function diskWithLog(seed: number): Promise<SimulatedDisk> {
  const disk = newDisk(seed)
  const { wal } = await Wal.create(disk.mount(), identity, smallSegments())
  for (let at = 1; at <= 30; at += 1) {
    await wal.append({ entries: [entry(at, 1, 300)], hardState: newHardState(1, 7, at) })
    if (at === 15 || at === 16) await wal.writeSnapshot(snapshotAt(at), [utf8('state')])
  }
  await wal.release(snapshotAt(15).index)
  await wal.close()
  return disk
}

t.test('a damaged log is closed', async (t) => {
  const disk = await diskWithLog(1)
  const mount = disk.mount()
  for (const name of disk.names('wal/snapshots')) await mount.remove(`wal/snapshots/${name}`)
  t.equal(await codeOf(open(mount, smallSegments())), 'JGD_WAL_DAMAGED')
  t.same(openPaths(disk), [])
})

t.test('a log is closed, whichever sync fails while it is opened', async (t) => {
  const leftOpen: string[] = []
  for (let seed = 1; seed <= 60; seed += 1) {
    const disk = await diskWithLog(seed)
    disk.faultProbabilities.failedSync = 0.15
    const code = await codeOf(open(disk.mount(), smallSegments()))
    if (code !== undefined) leftOpen.push(...openPaths(disk))
  }
  t.same(leftOpen, [])
})

t.test('a file that some code forgets is closed, and the process goes on', async (t) => {
  const script = `
    import { readdirSync, statSync } from 'node:fs'
    import { setTimeout as pause } from 'node:timers/promises'
    import { directoryDisk } from '${import.meta.resolve('../../src/platform/files/disk.ts')}'
    const disk = directoryDisk(process.argv[1])
    await (await disk.open('closed', { create: true })).close()
    await disk.open('forgotten', { create: true })
    const { ino } = statSync(process.argv[1] + '/forgotten')
    const isFile = (fd) => statSync('/dev/fd/' + fd, { throwIfNoEntry: false })?.ino === ino
    const isOpen = () => readdirSync('/dev/fd').some(isFile)
    for (let round = 0; round < 100 && isOpen(); round += 1) {
      gc()
      await pause(10)
    }
    process.stdout.write(isOpen() ? 'open' : 'closed')
  `
  const args = ['--expose-gc', '--input-type=module', '--eval', script, t.testdir()]
  const { stdout, stderr } = await promisify(execFile)(process.execPath, args)
  t.equal(stdout, 'closed')
  t.match(stderr, 'forgotten', 'a warning names it')
  t.notMatch(stderr, /Warning: closed/)
})
