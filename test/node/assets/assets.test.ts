import path from 'node:path'
import t from 'tap'
import type { Test } from 'tap'
import { JangadaError } from '../../../src/base/errors.ts'
import { SeededRandom } from '../../support/random.ts'
import { Assets } from '../../../src/node/assets/assets.ts'
import { chunkBytesMax } from '../../../src/node/blobs/stream-file.ts'
import { readTarZstd } from '../../../src/platform/files/archive.ts'
import { newSha256 } from '../../../src/platform/crypto/digest.ts'
import { directoryDisk } from '../../../src/platform/files/disk.ts'
import { type Disk } from '../../../src/ports/files/disk.ts'
import { SimulatedDisk } from '../../sim/ports/disk/disk.ts'
import { sha256Of, smallImage } from './small-image.ts'
import type { SmallImage } from './small-image.ts'

const random = new SeededRandom(7)
const contents = {
  vmlinuz: random.bytes(3000),
  'initrd.img': random.bytes(1),
  'root.squashfs': random.bytes(2 * chunkBytesMax + 17),
}

/** A disk and a directory for archives, for one test. */
function makeDirectories(t: Test): { disk: Disk; directory: string } {
  const parent = t.testdir({ disk: {}, archives: {} })
  return {
    disk: directoryDisk(path.join(parent, 'disk')),
    directory: path.join(parent, 'archives'),
  }
}

const openAssets = (disk: Disk): Promise<Assets> =>
  Assets.open({ disk, newSha256, unpack: readTarZstd, wallMs: () => 7 })

async function bytesOf(assets: Assets, sha256: string, range = {}): Promise<Buffer> {
  const stream = await assets.open(sha256, range)
  const parts: Uint8Array[] = []
  for await (const part of stream.chunks) {
    t.ok(part.length <= chunkBytesMax, 'the chunk size is bounded')
    parts.push(part)
  }
  return Buffer.concat(parts)
}

t.test('an image is imported, found after a restart, and read in ranges', async (t) => {
  const { disk, directory } = makeDirectories(t)
  const image = await smallImage(directory, contents)
  const first = await openAssets(disk)
  await first.importImage(image.read(), image.sha256)

  const assets = await openAssets(disk)
  const { sha256: archiveSha256, manifest } = image
  t.same(await assets.images(), [{ sha256: archiveSha256, manifest, isNew: true, importedMs: 7 }])
  const sha256 = sha256Of(root)
  t.same(await assets.stat(sha256), { size: root.length })
  t.ok((await bytesOf(assets, sha256)).equals(root), 'the whole file')
  t.ok((await bytesOf(assets, sha256, { start: 5, end: 9 })).equals(root.subarray(5, 9)))
  t.equal(
    (await bytesOf(assets, sha256, { start: root.length })).length,
    0,
    'nothing is left to read',
  )
  await t.rejects(assets.open(sha256, { end: root.length + 1 }), { code: 'JGD_BAD_REQUEST' })
  await t.rejects(assets.open(sha256, { start: 9, end: 5 }), { code: 'JGD_BAD_REQUEST' })
})

t.test('a refused import leaves nothing behind', async (t) => {
  const { disk, directory } = makeDirectories(t)
  const assets = await openAssets(disk)
  const good = await smallImage(directory, contents)
  const refused = async (image: typeof good, sha256: string, code: string): Promise<void> => {
    await t.rejects(assets.importImage(image.read(), sha256), { code })
    t.same(await disk.list('assets/sha256'), ['incoming'])
    t.same(await disk.list('assets/sha256/incoming'), [])
    t.same(await assets.images(), [])
  }
  await refused(good, '0'.repeat(64), 'JGD_DIGEST_MISMATCH')
  await refused(good, 'not a digest', 'JGD_BAD_REQUEST')

  const altered = await smallImage(directory, contents, (_, files) =>
    files.map((file) =>
      file.name === 'vmlinuz' ? { ...file, from: { bytes: new Uint8Array(3000) } } : file,
    ),
  )
  await refused(altered, altered.sha256, 'JGD_DIGEST_MISMATCH')
  const more = { name: 'more', size: 1, from: { bytes: new Uint8Array(1) } }
  const extra = await smallImage(directory, contents, (_, files) => [...files, more])
  await refused(extra, extra.sha256, 'JGD_IMAGE_FORMAT')
  const fewer = await smallImage(directory, contents, (_, files) => files.slice(0, -1))
  await refused(fewer, fewer.sha256, 'JGD_IMAGE_FORMAT')
  const withoutManifest = await smallImage(directory, contents, (_, files) => files.slice(1))
  await refused(withoutManifest, withoutManifest.sha256, 'JGD_IMAGE_FORMAT')

  const noise = Buffer.from('this is no archive at all, whatever its name says')
  async function* noisy(): AsyncIterable<Uint8Array> {
    yield noise
  }
  await t.rejects(assets.importImage(noisy(), sha256Of(noise)), { code: 'JGD_IMAGE_FORMAT' })
  async function* cutShort(): AsyncIterable<Uint8Array> {
    for await (const bytes of good.read()) yield bytes.subarray(0, bytes.length / 2)
  }
  await t.rejects(assets.importImage(cutShort(), good.sha256), { code: 'JGD_IMAGE_FORMAT' })
  async function* broken(): AsyncIterable<Uint8Array> {
    yield* []
    throw new Error('the connection was lost')
  }
  await t.rejects(assets.importImage(broken(), good.sha256), { message: /connection was lost/ })
  // An error after the last byte still cancels the import. An upgrade refuses an uploaded image this way.
  async function* refusedAtEnd(): AsyncIterable<Uint8Array> {
    yield* good.read()
    throw new JangadaError('JGD_CONFLICT', 'another upgrade has begun')
  }
  await t.rejects(assets.importImage(refusedAtEnd(), good.sha256), { code: 'JGD_CONFLICT' })
  t.ok(await assets.importImage(good.read(), good.sha256), 'the right image can still be imported')
})

t.test(
  'replacing or removing an image keeps its files until they are removed separately',
  async (t) => {
    const { disk, directory } = makeDirectories(t)
    const assets = await openAssets(disk)
    const images: SmallImage[] = []
    for (const vmlinuz of [1, 2]) {
      images.push(
        await smallImage(directory, { ...contents, vmlinuz: new Uint8Array(100).fill(vmlinuz) }),
      )
    }
    for (const image of images) await assets.importImage(image.read(), image.sha256)
    const [old, current] = images
    t.equal((await assets.images()).length, 1, 'one image for each name')
    t.equal((await assets.image('jangada'))?.sha256, current?.sha256)
    t.equal(await assets.image('../jangada'), undefined)
    t.equal((await assets.files.list()).length, 4, 'the two images have different kernels')
    await assets.removeImage('jangada')
    t.same(await assets.images(), [])
    const oldKernel = old?.manifest.files[0]?.sha256 ?? ''
    t.match(await assets.stat(oldKernel), { size: 100 })
    await assets.files.remove(oldKernel)
    t.equal((await assets.files.list()).length, 3)
    await t.rejects(assets.open(oldKernel), { code: 'JGD_ASSET_MISSING' })
  },
)

const root = contents['root.squashfs']
const rootFile = { name: 'root.squashfs', sha256: sha256Of(root), size: root.length }

/** Sends `bytes` from `offset` up to `limit`. Fails if `limit` is before the end of the file. */
async function* sendUpTo(limit: number, offset: number, bytes = root): AsyncGenerator<Uint8Array> {
  for (let at = offset; at < limit; at += 1000) yield bytes.subarray(at, Math.min(limit, at + 1000))
  if (limit < bytes.length) throw new Error('the other node lost its power')
}

t.test('a copy from another node resumes where it was interrupted', async (t) => {
  const { disk } = makeDirectories(t)
  const offsets: number[] = []
  const receive = async (limit: number): Promise<void> =>
    (await openAssets(disk)).files.resume(
      rootFile,
      (offset) => {
        offsets.push(offset)
        return sendUpTo(limit, offset)
      },
      async () => {},
    )
  await t.rejects(receive(300_000), { message: /lost its power/ })
  await t.rejects(receive(400_000), { message: /lost its power/ })
  await receive(root.length)
  t.same(offsets, [0, 299_000, 399_000], 'only the chunk that was held back is sent again')
  t.ok((await bytesOf(await openAssets(disk), rootFile.sha256)).equals(root))
})

t.test('an image is refused if it would leave no space for the Raft log', async (t) => {
  const medium = new SimulatedDisk(new SeededRandom(1), { capacityBytes: 256 * 1024 * 1024 })
  const assets = await openAssets(medium.mount())
  const image = await smallImage(t.testdir(), contents)
  await t.rejects(assets.importImage(image.read(), image.sha256), { code: 'JGD_DISK_FULL' })
  const read = (offset: number) => sendUpTo(root.length, offset)
  await t.rejects(
    assets.files.resume(rootFile, read, async () => {}),
    { code: 'JGD_DISK_FULL' },
  )
  t.equal(medium.usedBytes, 0)
})

t.test('a copy that was interrupted after its last byte needs no other node', async (t) => {
  const { disk } = makeDirectories(t)
  const assets = await openAssets(disk)
  const partialFile = `assets/sha256/incoming/${rootFile.sha256}`
  const file = await disk.open(partialFile, { create: true })
  await file.write(0, root)
  await file.close()
  const read = () => {
    throw new Error('no byte is missing')
  }
  await assets.files.resume(rootFile, read, async () => {})
  t.same(await assets.files.list(), [rootFile.sha256])
})

t.test('a corrupt copy is discarded and downloaded again in full', async (t) => {
  const { disk } = makeDirectories(t)
  const assets = await openAssets(disk)
  const wrong = new Uint8Array(root.length)
  const onDone = async (): Promise<void> => {}
  const receive = (bytes: Uint8Array, limit: number): Promise<void> =>
    assets.files.resume(rootFile, (offset) => sendUpTo(limit, offset, bytes), onDone)
  await t.rejects(receive(wrong, 2000), { message: /lost its power/ })
  await t.rejects(receive(root, root.length), { code: 'JGD_DIGEST_MISMATCH' })
  const longer = new Uint8Array(root.length + 1000)
  await t.rejects(receive(longer, longer.length), { code: 'JGD_DIGEST_MISMATCH' })
  t.same(await assets.files.list(), [])
  await receive(root, root.length)
  t.same(await assets.files.list(), [rootFile.sha256])
})

t.test('only one import runs at a time', async (t) => {
  const { disk, directory } = makeDirectories(t)
  const assets = await openAssets(disk)
  const image = await smallImage(directory, contents)
  const first = assets.importImage(image.read(), image.sha256)
  await t.rejects(assets.importImage(image.read(), image.sha256), { code: 'JGD_CONFLICT' })
  await first
})

t.test('after a power cut at any moment, every listed image is complete', async (t) => {
  const image = await smallImage(t.testdir(), contents)
  let complete = 0
  let absent = 0
  for (let seed = 1; seed <= 60; seed += 1) {
    const medium = new SimulatedDisk(new SeededRandom(seed))
    let callsLeft = new SeededRandom(seed).integer(1, 120)
    const disk = withPowerCut(medium.mount(), () => {
      callsLeft -= 1
      if (callsLeft === 0) medium.losePower()
      return callsLeft <= 0
    })
    const cut = Symbol('cut')
    const imported = openAssets(disk.disk).then((assets) =>
      assets.importImage(image.read(), image.sha256),
    )
    const outcome = await Promise.race([imported, disk.died.then(() => cut)])
    if (outcome !== cut) medium.losePower()
    const assets = await openAssets(medium.mount())
    const images = await assets.images()
    if (outcome !== cut) t.equal(images.length, 1, `seed ${seed}: a finished import is durable`)
    for (const { manifest } of images) {
      for (const file of manifest.files) {
        t.equal(sha256Of(await bytesOf(assets, file.sha256)), file.sha256, `seed ${seed}`)
      }
    }
    if (images.length === 1) complete += 1
    else absent += 1
  }
  t.ok(complete > 0 && absent > 0, `both happened: ${complete} whole, ${absent} absent`)
})

/**
 * Wraps `disk` to simulate a power cut just before the first call for which `isCut` returns true.
 */
function withPowerCut(disk: Disk, isCut: () => boolean): { disk: Disk; died: Promise<void> } {
  let die = (): void => undefined
  const died = new Promise<void>((resolve) => (die = resolve))
  const wrap = <T extends object>(target: T): T =>
    new Proxy(target, {
      get(object, key) {
        const value: unknown = Reflect.get(object, key)
        if (typeof value !== 'function') return value
        return async (...args: unknown[]) => {
          if (isCut()) {
            die()
            return await new Promise(() => undefined)
          }
          const result: unknown = await value.apply(object, args)
          return key === 'open' ? wrap(result as object) : result
        }
      },
    })
  return { disk: wrap(disk), died }
}
