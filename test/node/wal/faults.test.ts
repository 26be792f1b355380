/** What the write-ahead log keeps and reports after crashes, flipped bits and disk failures. */
import { crc32 } from 'node:zlib'
import t from 'tap'
import type * as Tap from 'tap'
import { index } from '../../../src/base/ids.ts'
import { utf8 } from '../../../src/base/encoding/bytes.ts'
import { SeededRandom } from '../../support/random.ts'
import { isJangadaError, type JangadaError } from '../../../src/base/errors.ts'
import { Wal } from '../../../src/node/wal/wal.ts'
import type { Disk } from '../../../src/ports/files/disk.ts'
import { SimulatedTime } from '../../sim/ports/clock.ts'
import { SimulatedDisk } from '../../sim/ports/disk/disk.ts'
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
  textOf,
} from './fixture.ts'

const firstSegment = 'wal/segments/0000000000000001.log'

/** The offset after the last non-zero byte of the file at `path`. */
async function usedBytes(disk: Disk, path: string): Promise<number> {
  return (await disk.readFile(path)).findLastIndex((byte) => byte !== 0) + 1
}

t.test('a torn write loses only its own data, wherever it is torn', async (t) => {
  const disk = newDisk()
  const { wal } = await Wal.create(disk.mount(), identity, options())
  await wal.append({ entries: entries(1, 3) })
  const before = await usedBytes(disk.mount(), firstSegment)
  disk.killProcess()
  const second = await open(disk.mount())
  await second.wal.append({
    entries: [entry(4, 1, 700), entry(5)],
    hardState: newHardState(1, 7, 3),
  })
  const mount = disk.mount()
  const whole = await mount.readFile(firstSegment)
  const end = await usedBytes(mount, firstSegment)
  t.ok(end > before + 700)

  for (let offset = end - 1; offset >= before; offset -= 1) {
    await overwriteFile(mount, firstSegment, whole)
    await zeroFrom(mount, firstSegment, offset)
    const { wal: reopened, restored } = await open(mount)
    // A write that is cut inside its end mark still holds all of its content.
    const isWhole = restored.entries.length === 5
    if (!isWhole || offset < end - 4) t.same(indexesOf(restored.entries), [1, 2, 3])
    await reopened.close()
    await removeSpares(mount)
  }
  const bytes = await mount.readFile(firstSegment)
  t.notOk(
    bytes.subarray(before).some((byte) => byte !== 0),
    'nothing stale is left',
  )
})

t.test('sectors of a torn write that arrived out of order are cut off too', async (t) => {
  const disk = newDisk()
  const { wal } = await Wal.create(disk.mount(), identity, options())
  await wal.append({ entries: entries(1, 3) })
  const before = await usedBytes(disk.mount(), firstSegment)
  disk.killProcess()
  await (await open(disk.mount())).wal.append({ entries: [entry(4, 1, 3000)] })
  const mount = disk.mount()
  const whole = await mount.readFile(firstSegment)
  for (let sector = Math.floor(before / 512); sector < 7; sector += 1) {
    const torn = whole.slice()
    torn.fill(0, Math.max(before, sector * 512), (sector + 1) * 512)
    await overwriteFile(mount, firstSegment, torn)
    const { wal: reopened, restored, repairs } = await open(mount)
    t.same(indexesOf(restored.entries), [1, 2, 3])
    t.match(repairs, [/incomplete write/])
    await reopened.append({ entries: [entry(4, 2)] })
    await reopened.close()
    t.same(indexesOf((await open(mount)).restored.entries), [1, 2, 3, 4], 'the next append is kept')
    await removeSpares(mount)
  }
})

t.test('a flipped bit in acknowledged data is never ignored', async (t) => {
  const disk = newDisk()
  const { wal } = await Wal.create(disk.mount(), identity, smallSegments())
  for (const each of entries(1, 12, 1, 300)) await wal.append({ entries: [each] })
  await wal.close()
  const mount = disk.mount()
  const paths = (await mount.list('wal/segments')).map((name) => `wal/segments/${name}`)
  t.ok(paths.length > 2)
  let refused = 0
  for (const path of paths) {
    const whole = await mount.readFile(path)
    const end = await usedBytes(mount, path)
    for (let offset = 0; offset < end; offset += 1) {
      await flipByte(mount, path, offset)
      try {
        const { wal: reopened, restored } = await open(mount, smallSegments())
        // The log may open only if the flipped bit was harmless: in padding, an end mark or an unused segment.
        if (restored.entries.length !== 12) t.fail(`${path} byte ${offset}: entries are missing`)
        await reopened.close()
      } catch (error) {
        refused += 1
        const code = isJangadaError(error) ? error.code : String(error)
        if (!['JGD_WAL_DAMAGED', 'JGD_WAL_VERSION'].includes(code)) t.fail(`${code} at ${offset}`)
      }
      await removeSpares(mount, paths)
      await overwriteFile(mount, path, whole)
    }
  }
  t.ok(refused > 3000, `${refused} refusals`)
  t.equal((await open(mount, smallSegments())).restored.entries.length, 12)
})

t.test('an error names file and byte, and what to do', async (t) => {
  const disk = newDisk()
  const { wal } = await Wal.create(disk.mount(), identity, options())
  for (const each of entries(1, 3)) await wal.append({ entries: [each] })
  await wal.close()
  disk.corrupt(firstSegment, 530)
  const error = await open(disk.mount()).then(
    () => undefined,
    (reason: unknown) => reason as JangadaError,
  )
  t.equal(error?.code, 'JGD_WAL_DAMAGED')
  t.same(error?.details, { file: firstSegment, offset: 512 })
  t.match(error?.message, 'damaged at byte 512')
  t.match(error?.hint, 'Rename the log directory')
})

t.test('a missing segment is detected, whichever segment is removed', async (t) => {
  const disk = newDisk()
  const { wal } = await Wal.create(disk.mount(), identity, smallSegments())
  for (const each of entries(1, 30, 1, 300)) await wal.append({ entries: [each] })
  await wal.close()
  const mount = disk.mount()
  const names = await mount.list('wal/segments')
  for (const name of names.slice(0, -1)) {
    const path = `wal/segments/${name}`
    const whole = await mount.readFile(path)
    await mount.remove(path)
    t.equal(await codeOf(open(mount, smallSegments())), 'JGD_WAL_DAMAGED', name)
    await (await mount.open(path, { create: true })).close()
    await overwriteFile(mount, path, whole)
  }
  t.equal(await codeOf(open(mount, smallSegments())), undefined)
})

t.test(
  'a segment that a snapshot covers may be missing, even if an older one exists',
  async (t) => {
    const disk = newDisk()
    const { wal } = await Wal.create(disk.mount(), identity, smallSegments())
    for (const each of entries(1, 30, 1, 300)) await wal.append({ entries: [each] })
    await wal.writeSnapshot(snapshotAt(28), [utf8('state')])
    await wal.close()
    const mount = disk.mount()
    await mount.remove('wal/segments/0000000000000002.log')
    const { restored, wal: reopened } = await open(mount, smallSegments())
    t.equal(restored.entries.at(-1)?.index, 30)
    t.notOk(await mount.exists(firstSegment), 'unneeded segments are removed')
    await reopened.close()
  },
)

t.test('a segment of another member is refused', async (t) => {
  const ownDisk = newDisk()
  const foreignDisk = newDisk()
  const other = { ...identity, incarnation: '00000000000000000000000000000001' }
  for (const [disk, owner] of [
    [ownDisk, identity],
    [foreignDisk, other],
  ] as const) {
    const { wal } = await Wal.create(disk.mount(), owner, options())
    await wal.append({ entries: [entry(1)] })
    await wal.close()
  }
  await overwriteFile(
    ownDisk.mount(),
    firstSegment,
    await foreignDisk.mount().readFile(firstSegment),
  )
  t.equal(await codeOf(open(ownDisk.mount())), 'JGD_WAL_FOREIGN')
})

t.test('a format from a newer release is reported as a version error', async (t) => {
  const disk = newDisk()
  const { wal } = await Wal.create(disk.mount(), identity, options())
  await wal.close()
  const mount = disk.mount()
  const line = JSON.stringify({ format: 2, anything: true })
  const sum = crc32(utf8(line)).toString(16).padStart(8, '0')
  await mount.remove('wal/identity')
  const file = await mount.open('wal/identity', { create: true })
  await file.write(0, utf8(`${line}\n${sum}\n`))
  t.equal(await codeOf(open(mount)), 'JGD_WAL_VERSION')
})

t.test(
  'after a failed write, a failed sync or a full disk, the log rejects every call',
  async (t) => {
    const faults: Record<
      string,
      readonly [code: string, injectFault: (disk: SimulatedDisk) => void]
    > = {
      'failed write': ['JGD_DISK_FAILED', (disk) => (disk.faultProbabilities.failedWrite = 1)],
      'failed sync': ['JGD_DISK_FAILED', (disk) => (disk.faultProbabilities.failedSync = 1)],
      'full disk': ['JGD_DISK_FULL', (disk) => (disk.capacityBytes = 0)],
    }
    for (const [name, [code, injectFault]] of Object.entries(faults)) {
      const disk = newDisk()
      const reported: JangadaError[] = []
      const onFailure = (error: JangadaError): void => void reported.push(error)
      const { wal } = await Wal.create(disk.mount(), identity, smallSegments({ onFailure }))
      await wal.append({ entries: [entry(1)] })
      injectFault(disk)
      // Entry 2 is longer than the reserved space, so that a full disk has an effect too.
      const pending = [
        wal.append({ entries: [entry(2, 1, 5000)] }),
        wal.append({ entries: [entry(3)] }),
      ]
      for (const append of pending) t.equal(await codeOf(append), code, name)
      disk.faultProbabilities.failedWrite = 0
      disk.faultProbabilities.failedSync = 0
      disk.capacityBytes = Infinity
      t.equal(await codeOf(wal.append({ entries: [entry(4)] })), code, 'the log stays failed')
      t.equal(await codeOf(wal.writeSnapshot(snapshotAt(1), [])), code)
      t.equal(await codeOf(wal.release(index(1))), code)
      t.equal(reported.length, 1, 'reported once')
      t.equal(reported[0], wal.failure)
      await wal.close()
    }
  },
)

for (const kind of ['capacityBytes', 'capacityInodes'] as const) {
  t.test(`a snapshot without enough space is not created: ${kind}`, async (t) => {
    const disk = newDisk()
    const { wal } = await Wal.create(disk.mount(), identity, options())
    await wal.append({ entries: entries(1, 3) })
    disk[kind] = 0
    const pieces = [new Uint8Array(300_000)]
    t.equal(await codeOf(wal.writeSnapshot(snapshotAt(2), pieces)), 'JGD_DISK_FULL')
    const incoming = await wal.stageSnapshot(snapshotAt(3)).catch(() => undefined)
    t.equal(incoming, undefined)
    await wal.append({ entries: [entry(4)] })
    disk[kind] = Infinity
    await wal.writeSnapshot(snapshotAt(2), pieces)
    await wal.close()
    const remounted = disk.mount()
    t.equal((await remounted.list('wal/snapshots')).length, 1, 'no partial snapshot is left')
    t.same(indexesOf((await open(remounted)).restored.entries), [1, 2, 3, 4])
  })
}

t.test('a log is not opened while its disk is full', async (t) => {
  const disk = newDisk()
  const { wal } = await Wal.create(disk.mount(), identity, options())
  await wal.append({ entries: entries(1, 3) })
  disk.killProcess()
  disk.capacityBytes = 0
  t.equal(await codeOf(open(disk.mount())), 'JGD_DISK_FULL')
  disk.capacityBytes = Infinity
  t.same(
    indexesOf((await open(disk.mount())).restored.entries),
    [1, 2, 3],
    'later it can be opened',
  )
})

t.test('a log that could not be opened keeps no file open', async (t) => {
  const disk = newDisk()
  const { wal } = await Wal.create(disk.mount(), identity, options())
  await wal.append({ entries: entries(1, 3) })
  disk.killProcess()
  disk.capacityBytes = 0
  const mount = disk.mount()
  for (let attempt = 0; attempt < 3; attempt += 1) {
    t.equal(await codeOf(Wal.open(mount, identity, options())), 'JGD_DISK_FULL')
    t.same(disk.openFiles, [], 'neither the log nor its next segment stays open')
  }
})

t.test('after a failed sync of a snapshot, the log rejects every call', async (t) => {
  const disk = newDisk()
  let reported = 0
  const { wal } = await Wal.create(
    disk.mount(),
    identity,
    options({ onFailure: () => (reported += 1) }),
  )
  await wal.append({ entries: [entry(1)] })
  disk.faultProbabilities.failedSync = 1
  t.equal(await codeOf(wal.writeSnapshot(snapshotAt(1), [utf8('x')])), 'JGD_DISK_FAILED')
  t.equal(await codeOf(wal.append({ entries: [entry(2)] })), 'JGD_DISK_FAILED')
  t.equal(reported, 1)
})

t.test('an error in our own code is not a disk failure, and the log stays as it is', async (t) => {
  const reported: JangadaError[] = []
  const onFailure = (error: JangadaError): void => void reported.push(error)
  const disk = newDisk()
  const { wal } = await Wal.create(disk.mount(), identity, options({ onFailure }))
  await t.rejects(wal.stageSnapshot(snapshotAt(0)), { name: 'AssertionError' })
  await t.rejects(wal.writeSnapshot(snapshotAt(0), []), { name: 'AssertionError' })
  await wal.append({ entries: [entry(1)] })
  t.equal(wal.failure, undefined, 'no snapshot was made, and the log continues')

  // This append refers to a snapshot that was never staged. The log keeps its content, but accepts nothing more.
  const unstaged = { entries: [], snapshot: snapshotAt(9) }
  t.equal(await codeOf(wal.append(unstaged)), 'JGD_INTERNAL')
  t.equal(await codeOf(wal.append({ entries: [] })), 'JGD_INTERNAL', 'the log stays failed')
  t.match(reported, [{ code: 'JGD_INTERNAL', hint: /The log is intact/ }])
  await wal.close()
  t.same(indexesOf((await open(disk.mount())).restored.entries), [1])
})

t.test('reading a snapshot from a failing disk rejects with a disk error', async (t) => {
  const disk = newDisk()
  const { wal } = await Wal.create(disk.mount(), identity, options())
  await wal.append({ entries: entries(1, 3) })
  await wal.writeSnapshot(snapshotAt(2), [utf8('x')])
  disk.faultProbabilities.failedRead = 1
  t.equal(await codeOf(textOf(wal, 2)), 'JGD_DISK_FAILED')
  disk.faultProbabilities.failedRead = 0
  t.equal(await textOf(wal, 2), 'x')
  await wal.close()
})

t.test('data that a killed process left in the page cache is synced before use', async (t) => {
  let kept = 0
  for (let seed = 1; seed <= 40; seed += 1) {
    const { disk, time, settle } = timedDisk(seed)
    const { wal } = await settle(Wal.create(disk.mount(), identity, options()))
    await settle(wal.append({ entries: [entry(1)] }))
    void wal.append({ entries: [entry(2)], hardState: newHardState(1, 7, 1) })
    await time.runFor(0.3)
    disk.killProcess()
    const { restored } = await settle(open(disk.mount()))
    disk.losePower()
    t.same((await settle(open(disk.mount()))).restored, restored)
    kept += restored.entries.length - 1
  }
  t.ok(kept > 0, 'at least one write was not yet synced')
})

t.test('power cuts and killed processes at any moment lose no acknowledged data', async (t) => {
  let torn = 0
  for (let seed = 1; seed <= 150; seed += 1) torn += await runSeed(t, seed)
  t.ok(torn > 5, `torn writes occurred (${torn})`)
})

/** Opens a log, writes to it and crashes, six times in a row. Returns how many torn writes were repaired. */
async function runSeed(t: Tap.Test, seed: number): Promise<number> {
  const random = new SeededRandom(seed)
  const { disk, time, settle } = timedDisk(seed)
  const walOptions = smallSegments({ entriesBeforeSnapshot: 1_000_000 })
  await settle(Wal.create(disk.mount(), identity, walOptions))
  disk.killProcess()
  let acknowledged = 0
  let votedIn = 0
  let torn = 0
  for (let run = 1; run <= 6; run += 1) {
    const { wal, restored, repairs } = await settle(open(disk.mount(), walOptions))
    torn += repairs.filter((repair) => repair.includes('incomplete write')).length
    const { hardState } = restored
    const last: number = restored.entries.at(-1)?.index ?? restored.snapshot.index
    if (last < acknowledged) t.fail(`seed ${seed}: ${acknowledged} acknowledged, ${last} found`)
    if (hardState.term < votedIn) t.fail(`seed ${seed}: a vote was forgotten`)
    const termAt = (at: number): number =>
      at > last
        ? run
        : (restored.entries.find((restoredEntry) => restoredEntry.index === at)?.term ??
          restored.snapshot.term)
    let end = last
    for (let steps = random.integer(1, 25); steps > 0; steps -= 1) {
      const from = end + 1
      end += random.integer(1, 3)
      const upto = end
      const commit = Math.max(acknowledged, hardState.commit)
      const added = entries(from, upto, run, random.integer(0, 400))
      const done = wal
        .append({ entries: added, hardState: newHardState(run, 7, commit) })
        .then(() => {
          acknowledged = Math.max(acknowledged, upto)
          votedIn = run
        })
      if (random.chance(0.6)) await settle(done)
      if (acknowledged === 0 || random.chance(0.9)) continue
      const snapshot = snapshotAt(acknowledged, termAt(acknowledged))
      await settle(wal.writeSnapshot(snapshot, [random.bytes(700)]))
      await settle(wal.release(snapshot.index))
    }
    void wal.append({ entries: entries(end + 1, end + 3, run, 500) })
    await time.runFor(random.fraction() * 1.5)
    if (random.chance(0.3)) disk.killProcess()
    else disk.losePower()
  }
  return torn
}

/** A disk whose calls take time, so that the power can fail during a call. */
function timedDisk(seed: number) {
  const random = new SeededRandom(seed)
  const time = new SimulatedTime(random.fork())
  const disk = new SimulatedDisk(random.fork(), { after: (ms, fire) => time.after(ms, fire) })
  const settle = <T>(work: Promise<T>): Promise<T> => time.runUntilSettled(work, 60_000)
  return { disk, time, settle }
}

async function overwriteFile(disk: Disk, path: string, bytes: Uint8Array): Promise<void> {
  const file = await disk.open(path, { create: false })
  await file.write(0, bytes)
  await file.sync()
  await file.close()
}

async function flipByte(disk: Disk, path: string, offset: number): Promise<void> {
  const file = await disk.open(path, { create: false })
  const [byte = 0] = await file.read(offset, 1)
  await file.write(offset, Uint8Array.of(byte ^ 0x10))
  await file.sync()
  await file.close()
}

/** Opening a log creates a spare segment. This removes it, so that spares do not pile up between opens. */
async function removeSpares(disk: Disk, kept: readonly string[] = [firstSegment]): Promise<void> {
  for (const name of await disk.list('wal/segments')) {
    const path = `wal/segments/${name}`
    if (!kept.includes(path)) await disk.remove(path)
  }
}
