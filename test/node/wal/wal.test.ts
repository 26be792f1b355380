/**
 * The Raft log of a member on disk. `entries(1, 3, 2)` are the entries 1 to 3 of term 2. `newHardState(2, 7, 3)` is
 * the hard state with term 2, a vote for member 7 and commit index 3.
 */
import t from 'tap'
import { index } from '../../../src/base/ids.ts'
import { utf8 } from '../../../src/base/encoding/bytes.ts'
import { readLogIdentity, Wal } from '../../../src/node/wal/wal.ts'
import type { Disk } from '../../../src/ports/files/disk.ts'
import {
  codeOf,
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
  textOf,
} from './fixture.ts'
import { wrappedDisk } from '../../support/wrapped-disk.ts'

t.test(
  'a new member starts empty, and recovers everything that was reported as durable',
  async (t) => {
    const disk = newDisk()
    t.equal(await readLogIdentity(disk.mount()), undefined, 'a new member has no identity file')
    const { wal, restored } = await Wal.create(disk.mount(), identity, options())
    t.same(restored, {
      hardState: { term: 0, vote: 0, commit: 0 },
      snapshot: { ...restored.snapshot, index: 0, term: 0 },
      entries: [],
    })
    const change = {
      kind: 'simple',
      steps: [{ kind: 'addLearner', id: identity.memberId }],
    } as const
    const config = { kind: 'config', index: index(4), term: entry(1, 2).term, change } as const
    await wal.append({ entries: entries(1, 3, 2), hardState: newHardState(2, 7, 0) })
    await wal.append({ entries: [config], hardState: newHardState(2, 7, 3) })

    disk.losePower()
    t.same(await readLogIdentity(disk.mount()), identity)
    const reopened = await open(disk.mount())
    t.same(reopened.restored.entries, [...entries(1, 3, 2), config])
    t.same(reopened.restored.hardState, newHardState(2, 7, 3))
    t.same(reopened.repairs, [])
  },
)

t.test('replaced entries stay replaced after a restart', async (t) => {
  const disk = newDisk()
  const { wal } = await Wal.create(disk.mount(), identity, options())
  await wal.append({ entries: entries(1, 5, 1) })
  await wal.append({
    truncateFrom: index(3),
    entries: entries(3, 4, 2),
    hardState: newHardState(2, 0, 2),
  })
  disk.losePower()
  const { restored } = await open(disk.mount())
  t.same(restored.entries, [...entries(1, 2, 1), ...entries(3, 4, 2)])
})

t.test('appends that arrive together share one write and one sync', async (t) => {
  const countingDisk = counting(newDisk().mount())
  const { wal } = await Wal.create(countingDisk.disk, identity, options({ segmentBytes: 1 << 20 }))
  const before = { ...countingDisk.calls }
  await Promise.all(entries(1, 500).map((each) => wal.append({ entries: [each] })))
  // The spare segment, created meanwhile, has a write and a sync of its own.
  t.ok(countingDisk.calls.sync - before.sync <= 3, 'the appends share their syncs')
  t.ok(countingDisk.calls.write - before.write <= 3, 'the appends share their writes')
  await wal.close()
})

t.test('nothing is acknowledged before its sync has ended', async (t) => {
  const gate = Promise.withResolvers<void>()
  const sim = newDisk()
  const first = await Wal.create(sim.mount(), identity, options())
  await first.wal.close()
  const countingDisk = counting(sim.mount())
  const { wal } = await open(countingDisk.disk)
  countingDisk.hold(gate.promise)
  const writesBefore = countingDisk.calls.write
  let acknowledged = false
  const done = wal.append({ entries: [entry(1)] }).then(() => (acknowledged = true))
  for (let turn = 0; turn < 200; turn += 1) await Promise.resolve()
  t.ok(countingDisk.calls.write > writesBefore, 'the entry is written')
  t.notOk(acknowledged, 'but not acknowledged')
  gate.resolve()
  await done
  t.ok(acknowledged)
})

t.test('a commit index alone costs no sync, and is written with the next entry', async (t) => {
  const sim = newDisk()
  const countingDisk = counting(sim.mount())
  const { wal } = await Wal.create(countingDisk.disk, identity, options())
  await wal.append({ entries: entries(1, 2), hardState: newHardState(1, 7, 0) })
  const { write } = countingDisk.calls
  await wal.append({ entries: [], hardState: newHardState(1, 7, 2), mustSync: false })
  t.equal(countingDisk.calls.write, write)
  await wal.append({ entries: [entry(3)] })
  sim.losePower()
  t.same((await open(sim.mount())).restored.hardState, newHardState(1, 7, 2))
})

t.test('an empty append waits for the previous append, and writes nothing', async (t) => {
  const sim = newDisk()
  const gate = Promise.withResolvers<void>()
  const countingDisk = counting(sim.mount())
  const { wal } = await Wal.create(countingDisk.disk, identity, options())
  await wal.append({ entries: entries(1, 1) })
  countingDisk.hold(gate.promise)
  const { write } = countingDisk.calls
  const first = wal.append({ entries: [entry(2)] })
  for (let turn = 0; turn < 200; turn += 1) await Promise.resolve()
  const waiting = wal.append({ entries: [], mustSync: false })
  gate.resolve()
  await Promise.all([first, waiting])
  t.equal(countingDisk.calls.write, write + 1)
  t.equal(wal.failure, undefined)
})

t.test('the log spans many segments, and releases those that two snapshots cover', async (t) => {
  const disk = newDisk()
  const { wal } = await Wal.create(disk.mount(), identity, smallSegments())
  for (const each of entries(1, 60, 1, 200)) await wal.append({ entries: [each] })
  await wal.append({ entries: [], hardState: newHardState(1, 7, 60) })
  const segments = async () => (await disk.mount().list('wal/segments')).length

  await wal.writeSnapshot(snapshotAt(30), [utf8('state at '), utf8('30')])
  await wal.release(index(30))
  const isReadable = (await wal.readSnapshot(index(30))) !== undefined
  t.ok(isReadable)
  await wal.writeSnapshot(snapshotAt(50), [utf8('state at 50')])
  await wal.release(index(50))
  await wal.close()

  t.ok((await segments()) < 10, 'old segments are gone')
  const reopened = await open(disk.mount(), smallSegments())
  t.same(reopened.restored.snapshot, snapshotAt(50))
  t.equal(reopened.restored.entries.at(-1)?.index, 60)
  const first = reopened.restored.entries[0]?.index ?? 0
  t.ok(first > 1 && first <= 31, 'the log reaches back to the older snapshot, and no further')
  t.equal(await textOf(reopened.wal, 50), 'state at 50')
  t.equal(await textOf(reopened.wal, 30), 'state at 30')
})

t.test(
  'one snapshot alone releases no segment, because its file could become unreadable',
  async (t) => {
    const disk = newDisk()
    const { wal } = await Wal.create(disk.mount(), identity, smallSegments())
    for (const each of entries(1, 40, 1, 200)) await wal.append({ entries: [each] })
    await wal.writeSnapshot(snapshotAt(40), [utf8('state at 40')])
    await wal.release(index(40))
    await wal.close()
    const mount = disk.mount()
    const [name] = await mount.list('wal/snapshots')
    disk.corrupt(`wal/snapshots/${name}`, 70)
    const { restored, repairs } = await open(mount, smallSegments({ entriesBeforeSnapshot: 0 }))
    t.equal(restored.snapshot.index, 0)
    t.same(indexesOf(restored.entries), indexesOf(entries(1, 40)))
    t.match(repairs, [/damaged/])
  },
)

t.test('opening a log keeps the last two intact snapshots', async (t) => {
  for (const isDamaged of [false, true]) {
    const disk = newDisk()
    const { wal } = await Wal.create(disk.mount(), identity, smallSegments())
    for (const each of entries(1, 40, 1, 200)) await wal.append({ entries: [each] })
    for (const at of [10, 20, 30, 40]) await wal.writeSnapshot(snapshotAt(at), [utf8(`at ${at}`)])
    await wal.close()
    const mount = disk.mount()
    const names = await mount.list('wal/snapshots')
    t.equal(names.length, 4, 'a process that dies may leave more than two')
    if (isDamaged) disk.corrupt(`wal/snapshots/${names[3]}`, 70)
    const [older, newest] = isDamaged ? [20, 30] : [30, 40]
    const reopened = await open(mount, smallSegments())
    t.equal(reopened.restored.snapshot.index, newest)
    t.equal(reopened.restored.entries.at(-1)?.index, 40)
    t.same(await mount.list('wal/snapshots'), isDamaged ? names.slice(1, 3) : names.slice(2))
    t.equal(await textOf(reopened.wal, older), `at ${older}`)
    t.equal(await textOf(reopened.wal, newest), `at ${newest}`)
  }
})

t.test('a snapshot from another member replaces the whole log', async (t) => {
  const disk = newDisk()
  const { wal } = await Wal.create(disk.mount(), identity, smallSegments())
  for (const each of entries(1, 30, 1, 200)) await wal.append({ entries: [each] })
  const stage = await wal.stageSnapshot(snapshotAt(100, 4))
  await stage.write(utf8('state at 100'))
  await stage.finish()
  t.equal(wal.newestSnapshot, undefined, 'the snapshot is not used until Raft accepts it')
  await wal.append({
    entries: [],
    snapshot: snapshotAt(100, 4),
    hardState: newHardState(4, 0, 100),
  })
  await wal.append({ entries: entries(101, 103, 4) })
  await wal.release(index(100))
  disk.losePower()

  const reopened = await open(disk.mount(), smallSegments())
  t.same(reopened.restored.snapshot, snapshotAt(100, 4))
  t.same(indexesOf(reopened.restored.entries), [101, 102, 103])
  t.equal(await textOf(reopened.wal, 100), 'state at 100')
  t.ok((await disk.mount().list('wal/segments')).length <= 3, 'the replaced log is released')
})

t.test('a received snapshot that was never installed is removed', async (t) => {
  const disk = newDisk()
  const { wal } = await Wal.create(disk.mount(), identity, options())
  await wal.append({ entries: entries(1, 3) })
  const stage = await wal.stageSnapshot(snapshotAt(100, 4))
  await stage.write(utf8('state'))
  await stage.finish()
  disk.killProcess()
  const { restored } = await open(disk.mount())
  t.equal(restored.snapshot.index, 0)
  t.same(indexesOf(restored.entries), [1, 2, 3])
})

t.test('a new snapshot is used after a crash, even if the log does not mention it', async (t) => {
  const disk = newDisk()
  const { wal } = await Wal.create(disk.mount(), identity, options())
  await wal.append({ entries: entries(1, 3), hardState: newHardState(2, 7, 3) })
  // The snapshot file is in place, but the log does not mention it yet.
  await wal.writeSnapshot(snapshotAt(100, 4), [utf8('state at 100')])
  disk.killProcess()
  const { wal: after, restored } = await open(disk.mount())
  t.same(restored.entries, [])
  t.same(restored.hardState, newHardState(4, 0, 100), 'no vote in the term of the snapshot')
  await after.append({ entries: [entry(101, 4)] })
  disk.killProcess()
  t.same(indexesOf((await open(disk.mount())).restored.entries), [101])
})

t.test('a failing snapshot source leaves no snapshot, and the log stays usable', async (t) => {
  const { wal } = await Wal.create(newDisk().mount(), identity, options())
  const source = function* () {
    yield utf8('some')
    throw new Error('no more')
  }
  await t.rejects(wal.writeSnapshot(snapshotAt(1), source()), { message: 'no more' })
  t.equal(wal.newestSnapshot, undefined)
  await wal.append({ entries: [entry(1)] })
})

t.test('a log directory is opened only by its own member', async (t) => {
  const disk = newDisk()
  t.equal(
    await codeOf(open(disk.mount())),
    'JGD_WAL_FOREIGN',
    'a member cannot return to an empty directory',
  )
  const { wal } = await Wal.create(disk.mount(), identity, options())
  await wal.close()
  t.equal(await codeOf(Wal.create(disk.mount(), identity, options())), 'JGD_WAL_FOREIGN')
  const other = { ...identity, incarnation: '00000000000000000000000000000001' }
  t.equal(await codeOf(Wal.open(disk.mount(), other, options())), 'JGD_WAL_FOREIGN')

  const mount = disk.mount()
  await mount.remove('wal/identity')
  t.equal(await readLogIdentity(mount), undefined, 'an interrupted creation counts as empty')
  await Wal.create(mount, other, options())
  t.same(await readLogIdentity(mount), other)
})

t.test('a log whose identity file is gone is damaged, not new', async (t) => {
  const disk = newDisk()
  const { wal } = await Wal.create(disk.mount(), identity, options())
  await wal.append({ entries: [entry(1)] })
  await wal.close()
  const mount = disk.mount()
  await mount.remove('wal/identity')
  t.equal(await codeOf(readLogIdentity(mount)), 'JGD_WAL_DAMAGED')
  t.equal(await codeOf(Wal.create(mount, identity, options())), 'JGD_WAL_DAMAGED')
})

t.test('a closed log accepts nothing more', async (t) => {
  const { wal } = await Wal.create(newDisk().mount(), identity, options())
  const last = wal.append({ entries: [entry(1)] })
  await wal.close()
  await last
  t.equal(await codeOf(wal.append({ entries: [entry(2)] })), 'JGD_SHUTTING_DOWN')
})

t.test('an entry longer than a segment gets a segment of its own', async (t) => {
  const disk = newDisk()
  const { wal } = await Wal.create(disk.mount(), identity, smallSegments())
  await wal.append({ entries: [entry(1)] })
  await wal.append({ entries: [entry(2, 1, 100_000)] })
  await wal.append({ entries: [entry(3)] })
  disk.losePower()
  t.same((await open(disk.mount(), smallSegments())).restored.entries, [
    entry(1),
    entry(2, 1, 100_000),
    entry(3),
  ])
})

/** Counts writes and syncs of files. After `hold`, a sync ends only after `gate` has resolved. */
function counting(disk: Disk) {
  let gate = Promise.resolve()
  const calls = { write: 0, sync: 0 }
  const countingDisk = wrappedDisk(disk, (file) => ({
    write: (offset, bytes) => {
      calls.write += 1
      return file.write(offset, bytes)
    },
    sync: async () => {
      calls.sync += 1
      await gate
      await file.sync()
    },
  }))
  const hold = (until: Promise<void>): void => {
    gate = until
  }
  return { disk: countingDisk, calls, hold }
}
