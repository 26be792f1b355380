/**
 * Crash scenarios in which the write-ahead logs of other databases have lost data. This log must lose no synced data.
 */
import t from 'tap'
import { utf8 } from '../../../src/base/encoding/bytes.ts'
import { index } from '../../../src/base/ids.ts'
import { Wal } from '../../../src/node/wal/wal.ts'
import type { Disk } from '../../../src/ports/files/disk.ts'
import {
  codeOf,
  zeroFrom,
  entries,
  entry,
  newHardState,
  identity,
  indexesOf,
  newDisk,
  open,
  options,
  smallSegments,
  snapshotAt,
} from './fixture.ts'
import { wrappedDisk } from '../../support/wrapped-disk.ts'

const first = 'wal/segments/0000000000000001.log'
const second = 'wal/segments/0000000000000002.log'

type Before = (call: 'write' | 'sync', path: string, offset: number) => Promise<void> | void

/** Calls `before` just before a file is written or synced. */
function withHook(disk: Disk, before: Before): Disk {
  return wrappedDisk(disk, (file) => ({
    write: async (offset, bytes) => {
      await before('write', file.path, offset)
      await file.write(offset, bytes)
    },
    sync: async () => {
      await before('sync', file.path, 0)
      await file.sync()
    },
  }))
}

t.test(
  'a segment with the latest vote is released only when a later segment has the vote',
  async (t) => {
    const disk = newDisk()
    let isSnapshotStaged = false
    const powerCut = Promise.withResolvers<void>()
    const mount = withHook(disk.mount(), async (call, path, offset) => {
      // The next segment begins with the vote and the snapshot, and this first frame is about to be written.
      if (!isSnapshotStaged || call !== 'write' || path !== second || offset !== 512) return
      await wal.release(index(200))
      disk.losePower()
      powerCut.resolve()
    })
    const { wal } = await Wal.create(mount, identity, smallSegments())
    await wal.append({ entries: entries(1, 5), hardState: newHardState(3, 7, 5) })
    const stage = await wal.stageSnapshot(snapshotAt(200, 2))
    await stage.write(utf8('state at 200'))
    await stage.finish()
    isSnapshotStaged = true
    const hardState = newHardState(4, 0, 200)
    const big = entries(201, 203, 3, 600)
    void wal.append({ entries: big, snapshot: snapshotAt(200, 2), hardState })
    await powerCut.promise
    const { restored } = await open(disk.mount(), smallSegments())
    t.match(restored.hardState, { term: 3, vote: 7 }, 'its vote in term 3 is not forgotten')
    t.equal(restored.snapshot.index, 200)
  },
)

t.test('a segment begins with the vote, and may be all that is left of the log', async (t) => {
  const disk = newDisk()
  const { wal } = await Wal.create(disk.mount(), identity, smallSegments())
  await wal.append({ entries: entries(1, 3), hardState: newHardState(5, 7, 3) })
  for (const each of entries(4, 40, 5, 200)) await wal.append({ entries: [each] })
  for (const at of [37, 38]) {
    await wal.writeSnapshot(snapshotAt(at, 5), [utf8('state')])
    await wal.release(index(at))
  }
  disk.losePower()
  const { restored } = await open(disk.mount(), smallSegments({ entriesBeforeSnapshot: 1000 }))
  t.ok((restored.entries[0]?.index ?? 0) > 3, 'the segment with the original vote is gone')
  t.match(restored.hardState, { term: 5, vote: 7 })
})

t.test(
  'a snapshot queued behind appends gets its final name before the log refers to it',
  async (t) => {
    const disk = newDisk()
    const { wal } = await Wal.create(disk.mount(), identity, options())
    const stage = await wal.stageSnapshot(snapshotAt(100, 2))
    await stage.write(utf8('state at 100'))
    await stage.finish()
    await Promise.all([
      wal.append({ entries: entries(1, 2) }),
      wal.append({ entries: [], snapshot: snapshotAt(100, 2), hardState: newHardState(2, 0, 100) }),
    ])
    disk.losePower()
    const { restored } = await open(disk.mount())
    t.match(restored, { snapshot: { index: 100, term: 2 }, entries: [] })
  },
)

t.test('a log that contradicts its snapshot is replaced by the snapshot', async (t) => {
  const disk = newDisk()
  const { wal } = await Wal.create(disk.mount(), identity, options())
  await wal.append({ entries: entries(1, 10), hardState: newHardState(1, 7, 2) })
  // Another member sent a snapshot that ends with entry 5 of term 3. Entry 5 of this log has term 1. The
  // power fails before the log mentions the snapshot.
  await wal.writeSnapshot(snapshotAt(5, 3), [utf8('state at 5')])
  disk.losePower()
  const { restored } = await open(disk.mount())
  t.match(restored, { snapshot: { index: 5, term: 3 }, hardState: { term: 3, commit: 5 } })
  t.same(restored.entries, [], 'the entries after entry 5 of term 1 are void')
})

t.test('a log counts as damaged if it ends before its commit index', async (t) => {
  const disk = newDisk()
  const { wal } = await Wal.create(disk.mount(), identity, options())
  await wal.append({ entries: entries(1, 3), hardState: newHardState(1, 7, 5) })
  await wal.close()
  t.equal(await codeOf(open(disk.mount())), 'JGD_WAL_DAMAGED')
})

t.test('the rest of a torn write is erased before anything is written over it', async (t) => {
  const disk = newDisk()
  const { wal } = await Wal.create(disk.mount(), identity, options())
  await wal.append({ entries: [entry(1)] })
  const used = async (): Promise<number> =>
    (await disk.mount().readFile(first)).findLastIndex((byte) => byte !== 0) + 1
  const before = await used()
  const { wal: reopened } = await open(disk.mount())
  await reopened.append({ entries: [entry(2, 1, 3000)] })
  const after = await used()
  await zeroFrom(disk.mount(), first, after - 600)
  t.ok((await used()) > before + 2000, 'most of the second write is there')
  const { restored } = await open(disk.mount())
  t.same(indexesOf(restored.entries), [1])
  // Without the erasure, a shorter frame would overwrite only part of the torn frame. The leftover bytes
  // would be read as damage, or even as entries if its content looks like frames.
  t.equal(await used(), before, 'nothing of the torn write is left')
})

t.test('a failed sync is not repeated, even if the second would succeed', async (t) => {
  const disk = newDisk()
  let syncs: number | undefined
  const mount = withHook(disk.mount(), (call, path) => {
    if (syncs === undefined || call !== 'sync' || path !== first) return
    syncs += 1
    // Only the first sync fails. A second one would succeed, because the kernel has dropped the unwritten
    // pages and has nothing left to write.
    disk.faultProbabilities.failedSync = syncs === 1 ? 1 : 0
  })
  const { wal } = await Wal.create(mount, identity, options())
  syncs = 0
  const errorCode = await codeOf(wal.append({ entries: [entry(1)] }))
  disk.faultProbabilities.failedSync = 0
  disk.losePower()
  const { restored } = await open(disk.mount())
  const isThere = restored.entries.length === 1
  t.ok(isThere || errorCode !== undefined, 'no acknowledged entry is lost')
  t.equal(errorCode, 'JGD_DISK_FAILED')
  t.equal(syncs, 1)
})
