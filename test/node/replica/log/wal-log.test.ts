/** Which snapshots a member keeps on disk, both those that it wrote and those that it received from the leader. */
import t from 'tap'
import { utf8 } from '../../../../src/base/encoding/bytes.ts'
import { type MemberLog } from '../../../../src/node/replica/log/member-log.ts'
import { walLog } from '../../../../src/node/replica/log/wal-log.ts'
import { Wal } from '../../../../src/node/wal/wal.ts'
import type { Disk } from '../../../../src/ports/files/disk.ts'
import {
  codeOf,
  entries,
  newHardState,
  identity,
  indexesOf,
  newDisk,
  open,
  smallSegments,
  snapshotAt,
  textOf,
} from '../../wal/fixture.ts'

async function newLog(disk: Disk): Promise<MemberLog> {
  const { wal } = await Wal.create(disk, identity, smallSegments())
  return walLog(wal)
}

/** Receives a complete snapshot at `at`, and makes it the beginning of the log. */
async function receive(log: MemberLog, at: number): Promise<void> {
  const receiver = await log.receiveSnapshot(snapshotAt(at))
  await receiver.write(utf8(`state at ${at}`))
  await receiver.finish()
  const hardState = newHardState(1, 0, at)
  await log.append({ entries: [], snapshot: snapshotAt(at), hardState, mustSync: true })
  await log.onRestored(snapshotAt(at))
}

/** The indexes of the snapshots on disk. */
const keptSnapshots = async (disk: Disk): Promise<number[]> =>
  (await disk.list('wal/snapshots')).map((name) => Number.parseInt(name, 10))

const pathOf = async (disk: Disk, at: number): Promise<string> => {
  const name = (await disk.list('wal/snapshots')).find((each) => Number.parseInt(each, 10) === at)
  return `wal/snapshots/${name}`
}

/**
 * Under load, a follower that is far behind receives one snapshot after another, and never gets to write its own.
 * Receiving a snapshot must therefore delete old ones too.
 */
t.test('the last two received snapshots are kept, and no more', async (t) => {
  const disk = newDisk()
  const mount = disk.mount()
  const log = await newLog(mount)
  for (const at of [100, 200, 300, 400]) {
    await receive(log, at)
    const from = at + 1
    await log.append({ entries: entries(from, from + 20, 1, 200), mustSync: true })
    t.ok((await keptSnapshots(mount)).length <= 2)
  }
  t.same(await keptSnapshots(mount), [300, 400])
  t.ok((await mount.list('wal/segments')).length <= 5, 'segments before the snapshots are deleted')
  await log.close()
  const { restored, wal } = await open(mount, smallSegments())
  t.equal(restored.snapshot.index, 400)
  t.equal(restored.entries.at(-1)?.index, 421)
  t.equal(await textOf(wal, 400), 'state at 400')
})

t.test('a snapshot is kept while it is being sent to another member', async (t) => {
  const disk = newDisk()
  const mount = disk.mount()
  const log = await newLog(mount)
  await receive(log, 100)
  const pieces = log.readSnapshot(snapshotAt(100))[Symbol.asyncIterator]()
  t.match(await pieces.next(), { value: utf8('state at 100') })
  for (const at of [200, 300]) await receive(log, at)
  t.same(await keptSnapshots(mount), [100, 200, 300])
  await pieces.next()
  await receive(log, 400)
  t.same(await keptSnapshots(mount), [300, 400])
})

t.test('if the newest snapshot is damaged, an older received one is used', async (t) => {
  const disk = newDisk()
  const mount = disk.mount()
  const log = await newLog(mount)
  for (const at of [100, 200]) await receive(log, at)
  await log.append({
    entries: entries(201, 230, 1, 200),
    hardState: newHardState(1, 0, 230),
    mustSync: true,
  })
  await log.writeSnapshot(snapshotAt(220), [utf8('state at 220')])
  t.same(await keptSnapshots(mount), [200, 220])
  await log.close()
  disk.corrupt(await pathOf(mount, 220), 70)
  const { restored, repairs } = await open(mount, smallSegments())
  t.equal(restored.snapshot.index, 200)
  t.same(indexesOf(restored.entries), indexesOf(entries(201, 230)))
  t.match(repairs, [/damaged/])
  t.same(await keptSnapshots(mount), [200])
})

t.test('a log that cannot be opened keeps its snapshots for inspection', async (t) => {
  const disk = newDisk()
  const mount = disk.mount()
  const log = await newLog(mount)
  for (const at of [100, 200]) await receive(log, at)
  await log.close()
  // The log begins after entry 200, so snapshot 100 cannot replace the damaged one.
  disk.corrupt(await pathOf(mount, 200), 70)
  t.equal(await codeOf(open(mount, smallSegments())), 'JGD_WAL_DAMAGED')
  t.same(await keptSnapshots(mount), [100, 200])
})

/**
 * All members write their snapshots at the same log indexes, so the leader's snapshot may have the same name as a
 * local one.
 */
t.test('a local snapshot and a received snapshot may have the same name', async (t) => {
  for (const isOwnFirst of [true, false]) {
    const disk = newDisk()
    const mount = disk.mount()
    const log = await newLog(mount)
    await log.append({
      entries: entries(1, 100),
      hardState: newHardState(1, 0, 100),
      mustSync: true,
    })
    const receiver = await log.receiveSnapshot(snapshotAt(100))
    await receiver.write(utf8('state '))
    const own = log.writeSnapshot(snapshotAt(100), [utf8('state at 100')])
    if (isOwnFirst) await own
    const rest = receiver.write(utf8('at 100')).then(() => receiver.finish())
    await Promise.all([own, rest])
    const hardState = newHardState(1, 0, 100)
    await log.append({ entries: [], snapshot: snapshotAt(100), hardState, mustSync: true })
    await log.close()
    t.same(await keptSnapshots(mount), [100])
    const { restored, wal } = await open(mount, smallSegments())
    t.equal(restored.snapshot.index, 100)
    t.equal(await textOf(wal, 100), 'state at 100')
  }
})

t.test('an abort removes a received snapshot, but not a later installed copy', async (t) => {
  const mount = newDisk().mount()
  const log = await newLog(mount)
  const uninstalled = await log.receiveSnapshot(snapshotAt(100))
  await uninstalled.write(utf8('state'))
  await uninstalled.finish()
  t.same(await keptSnapshots(mount), [100])
  await uninstalled.abort()
  t.same(await keptSnapshots(mount), [])
  await receive(log, 100)
  await uninstalled.abort()
  t.same(await keptSnapshots(mount), [100])
})
