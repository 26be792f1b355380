/** The simulated disk must be able to lose any data that the `Disk` interface does not guarantee to be durable. */
import t from 'tap'
import { fromUtf8, utf8 } from '../../../../src/base/encoding/bytes.ts'
import { SeededRandom } from '../../../support/random.ts'
import type { Disk } from '../../../../src/ports/files/disk.ts'
import { SimulatedTime, settlePromises } from '../clock.ts'
import { SimulatedDisk } from './disk.ts'

const seeds = Array.from({ length: 60 }, (_, seed) => seed)

/** For each seed, runs `prepare`, cuts the power and runs `read`. Returns the distinct results of `read`. */
async function collectOutcomes(
  prepare: (disk: Disk) => Promise<void>,
  read: (disk: Disk) => Promise<string>,
): Promise<Set<string>> {
  const results = new Set<string>()
  for (const seed of seeds) {
    const medium = new SimulatedDisk(new SeededRandom(seed))
    await prepare(medium.mount())
    medium.losePower()
    results.add(await read(medium.mount()))
  }
  return results
}

async function makeFile(disk: Disk, path: string, text: string): Promise<void> {
  const file = await disk.open(path, { create: true })
  await file.write(0, utf8(text))
  await file.sync()
  await file.close()
}

t.test('synced data survives every power loss', async (t) => {
  const results = await collectOutcomes(
    async (disk) => {
      await makeFile(disk, 'a', 'kept')
      await disk.syncDirectory('')
    },
    async (disk) => fromUtf8(await disk.readFile('a')),
  )
  t.same([...results], ['kept'])
})

t.test('an unsynced write is kept, lost or torn, depending on the seed', async (t) => {
  const results = await collectOutcomes(
    async (disk) => {
      await makeFile(disk, 'a', '-'.repeat(1024))
      await disk.syncDirectory('')
      await (await disk.open('a', { create: false })).write(0, utf8('+'.repeat(1024)))
    },
    async (disk) => {
      const text = fromUtf8(await disk.readFile('a'))
      return `${text[0]}${text[512]}`
    },
  )
  t.same([...results].toSorted(), ['++', '+-', '-+', '--'])
})

t.test('a synced file may be lost if its directory was not synced', async (t) => {
  const results = await collectOutcomes(
    (disk) => makeFile(disk, 'a', 'kept'),
    async (disk) => ((await disk.exists('a')) ? fromUtf8(await disk.readFile('a')) : 'gone'),
  )
  t.same([...results].toSorted(), ['gone', 'kept'])
})

t.test(
  'after a power loss, a renamed file has its old name or its new name, never both',
  async (t) => {
    const results = await collectOutcomes(
      async (disk) => {
        await makeFile(disk, 'a', 'old')
        await disk.syncDirectory('')
        await makeFile(disk, 'a.new', 'new')
        await disk.rename('a.new', 'a')
      },
      async (disk) => `${(await disk.list('')).join(' ')}: ${fromUtf8(await disk.readFile('a'))}`,
    )
    t.same([...results].toSorted(), ['a a.new: old', 'a: new', 'a: old'])
  },
)

t.test('syncing one directory does not sync another', async (t) => {
  const results = await collectOutcomes(
    async (disk) => {
      await disk.makeDirectory('x')
      await disk.makeDirectory('y')
      await disk.syncDirectory('')
      await makeFile(disk, 'x/a', '')
      await makeFile(disk, 'y/b', '')
      await disk.syncDirectory('y')
    },
    async (disk) => `${await disk.exists('x/a')} ${await disk.exists('y/b')}`,
  )
  t.same([...results].toSorted(), ['false true', 'true true'])
})

t.test('a killed process loses no accepted writes, and its calls never return', async (t) => {
  const medium = new SimulatedDisk(new SeededRandom(1))
  const dead = medium.mount()
  const file = await dead.open('a', { create: true })
  await file.write(0, utf8('taken'))
  medium.killProcess()
  let hasReturned = false
  const onReturn = (): void => {
    hasReturned = true
  }
  file.write(0, utf8('never')).then(onReturn, onReturn)
  dead.exists('a').then(onReturn, onReturn)
  await settlePromises()
  t.notOk(hasReturned)
  t.equal(fromUtf8(await medium.mount().readFile('a')), 'taken')
})

t.test('a sync after a failed sync succeeds, although the data may be lost', async (t) => {
  const results = new Set<string>()
  for (const seed of seeds) {
    const medium = new SimulatedDisk(new SeededRandom(seed))
    const disk = medium.mount()
    await makeFile(disk, 'a', 'old')
    await disk.syncDirectory('')
    const file = await disk.open('a', { create: false })
    await file.write(0, utf8('new'))
    medium.faultProbabilities.failedSync = 1
    await t.rejects(file.sync(), { name: 'DiskError', reason: 'EIO' })
    medium.faultProbabilities.failedSync = 0
    t.equal(fromUtf8(await file.read(0, 3)), 'new', 'the data is still in the page cache')
    await file.sync()
    medium.losePower()
    results.add(fromUtf8(await medium.mount().readFile('a')))
    t.equal(medium.counts.failedSyncs, 1)
  }
  t.same([...results].toSorted(), ['new', 'old'])
})

t.test(
  'a full disk stores the part of a write that fits, and accepts more once a file is removed',
  async (t) => {
    const medium = new SimulatedDisk(new SeededRandom(1), { capacityBytes: 1000 })
    const disk = medium.mount()
    await makeFile(disk, 'a', 'x'.repeat(800))
    const file = await disk.open('b', { create: true })
    await t.rejects(file.allocate(400), { name: 'DiskError', reason: 'ENOSPC' })
    t.equal(await file.size(), 200, 'the disk stored the part that fits')
    await disk.remove('a')
    await file.allocate(400)
    t.equal(await file.size(), 400)
    t.equal(medium.counts.fullDisk, 1)
  },
)

t.test('a disk without free inodes refuses new files, although it has free bytes', async (t) => {
  const medium = new SimulatedDisk(new SeededRandom(1), { capacityInodes: 2 })
  const disk = medium.mount()
  await disk.makeDirectory('a')
  await makeFile(disk, 'a/b', 'text')
  await t.rejects(disk.open('c', { create: true }), { name: 'DiskError', reason: 'ENOSPC' })
  await t.rejects(disk.makeDirectory('d'), { name: 'DiskError', reason: 'ENOSPC' })
  const file = await disk.open('a/b', { create: false })
  await file.write(0, utf8('longer text'))
  await disk.remove('a/b')
  await makeFile(disk, 'c', 'text')
  t.equal(medium.usedInodes, 2)
})

t.test(
  'calls take simulated time, and a power loss during a sync may lose or keep the write',
  async (t) => {
    const results = new Set<string>()
    for (const seed of seeds) {
      const random = new SeededRandom(seed)
      const time = new SimulatedTime(random)
      const after = (delayMs: number, fire: () => void): unknown => time.after(delayMs, fire)
      const medium = new SimulatedDisk(random, { after })
      const disk = medium.mount()
      await time.runUntilSettled(makeFile(disk, 'a', 'old'), 100)
      await time.runUntilSettled(disk.syncDirectory(''), 100)
      const file = await time.runUntilSettled(disk.open('a', { create: false }), 100)
      await time.runUntilSettled(file.write(0, utf8('new')), 100)
      let synced = false
      void file.sync().then(() => {
        synced = true
      })
      medium.losePower()
      await time.runFor(1000)
      t.notOk(synced, 'the sync of the dead process never returns')
      const content = await time.runUntilSettled(medium.mount().readFile('a'), 100)
      results.add(fromUtf8(content))
    }
    t.same([...results].toSorted(), ['new', 'old'])
  },
)

t.test('`corrupt` flips one bit of synced data', async (t) => {
  const medium = new SimulatedDisk(new SeededRandom(1))
  const disk = medium.mount()
  await makeFile(disk, 'a', 'kept')
  medium.corrupt('a', 2)
  const bytes = await disk.readFile('a')
  t.same([bytes[0], bytes[1], bytes[3]], [...utf8('ket')])
  t.not(bytes[2], utf8('p')[0])
})

t.test('allocated space reads as zeros, and can be written and corrupted', async (t) => {
  const medium = new SimulatedDisk(new SeededRandom(1))
  const file = await medium.mount().open('a', { create: true })
  await file.allocate(6)
  await file.write(1, Uint8Array.of(7))
  t.same([...(await file.read(0, 100))], [0, 7, 0, 0, 0, 0])
  medium.corrupt('a', 5)
  t.not((await file.read(5, 1))[0], 0)
  await file.truncate(1)
  await file.allocate(3)
  t.same([...(await file.read(0, 100))], [0, 0, 0], 'truncated bytes do not reappear')
})
