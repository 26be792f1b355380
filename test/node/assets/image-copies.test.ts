/** Tests one boot node with a simulated clock. `node/assets/system-images.sim.test.ts` tests copies between nodes. */
import t from 'tap'
import { type ErrorCode, JangadaError } from '../../../src/base/errors.ts'
import { machineId } from '../../../src/base/ids.ts'
import { SeededRandom } from '../../support/random.ts'
import { keepUnusedMs } from '../../../src/core/netboot/boot-files.ts'
import { systemImages } from '../../../src/core/records/keyspace.ts'
import type { Transaction } from '../../../src/core/store/types.ts'
import { Assets } from '../../../src/node/assets/assets.ts'
import { ImageCopies } from '../../../src/node/assets/image-copies.ts'
import { newSha256 } from '../../../src/platform/crypto/digest.ts'
import { SimulatedClock, SimulatedTime } from '../../sim/ports/clock.ts'
import { SimulatedDisk } from '../../sim/ports/disk/disk.ts'
import { seededEntropy } from '../../sim/ports/entropy.ts'
import { nodeBinary, fakeSystemImage, unpackPlain } from '../../sim/system-images.ts'
import { localStore } from '../boot/local-store.ts'
import { quietLog } from '../boot/simulated-link.ts'

const files = {
  vmlinuz: new Uint8Array(100),
  'initrd.img': new Uint8Array(200),
  'root.squashfs': new Uint8Array(300),
}
const image = fakeSystemImage(files)

async function* archive(): AsyncGenerator<Uint8Array> {
  yield image.archive
}

async function startNode(failure: ErrorCode = 'JGD_NO_QUORUM') {
  const random = new SeededRandom(1)
  const time = new SimulatedTime(random)
  const clock = new SimulatedClock(time, random)
  const disk = new SimulatedDisk(random)
  const assets = await Assets.open({
    disk: disk.mount(),
    newSha256,
    unpack: unpackPlain,
    wallMs: () => 1000,
  })
  const { access, store } = localStore()
  let hasQuorum = true
  const reads = { count: 0, areForbidden: false }
  const copies = new ImageCopies({
    machineId: machineId('1'.repeat(32)),
    assets,
    store: {
      ...access,
      range: async (request, consistency) => {
        reads.count += 1
        if (reads.areForbidden) throw new JangadaError('JGD_FORBIDDEN', 'this is a worker')
        return access.range(request, consistency)
      },
      transact: async (transaction: Transaction) => {
        if (!hasQuorum) throw new JangadaError(failure, 'no quorum answers')
        return access.transact(transaction)
      },
      view: () => Promise.reject(new JangadaError('JGD_UNREACHABLE', 'not needed')),
    },
    transfers: {
      serve: () => undefined,
      download: () => Promise.reject(new Error('there is no other node')),
    },
    clock,
    entropy: seededEntropy(random),
    log: quietLog,
    signal: new AbortController().signal,
  })
  const setQuorum = (value: boolean): void => {
    hasQuorum = value
  }
  const isListed = (): boolean => store.get(systemImages.key('jangada')) !== undefined
  return { access, assets, copies, disk, isListed, reads, setQuorum, store, time }
}

t.test('the files of a deleted image are removed once no booting machine needs them', async (t) => {
  const { access, assets, copies, disk, time } = await startNode()
  copies.bootMachines(nodeBinary(new Uint8Array(10)))
  await time.runUntilSettled(copies.import(archive(), image.sha256), 1000)
  const deletion = { kind: 'delete', key: systemImages.key('jangada') } as const
  await access.transact({ compare: [], then: [deletion], otherwise: [] })
  await time.runFor(keepUnusedMs - 10_000)
  t.same(disk.names('assets/images'), [])
  t.equal((await assets.files.list()).length, 3)
  await time.runFor(20_000)
  t.same(await assets.files.list(), [])
})

t.test('a node that is not a boot node can be told to store all images', async (t) => {
  const { access, assets, copies, time } = await startNode()
  await time.runUntilSettled(copies.import(archive(), image.sha256), 1000)
  const newer = fakeSystemImage({ ...files, vmlinuz: new Uint8Array(101) })
  const text = JSON.stringify(newer.manifest)
  const record = { v: 1, sha256: newer.sha256, manifest: text, importedMs: 1 } as const
  const put = systemImages.put(record, 'jangada')
  copies.storeAllImages()
  await access.transact({ compare: [], then: [put], otherwise: [] })
  await time.runFor(10_000)
  t.match(
    await assets.image('jangada'),
    { sha256: image.sha256 },
    'the old image stays until the newer one is copied',
  )
  t.equal((await assets.files.list()).length, 3)
})

t.test('an import waits through an election, so an upgrade needs no second upload', async (t) => {
  for (const failure of ['JGD_NO_QUORUM', 'JGD_OUTCOME_UNKNOWN'] as const) {
    const { copies, isListed, setQuorum, time } = await startNode(failure)
    setQuorum(false)
    time.after(8000, () => setQuorum(true))
    await t.resolves(time.runUntilSettled(copies.import(archive(), image.sha256), 10_000), failure)
    t.ok(isListed())
  }
})

t.test('an image that was imported without a quorum is recorded in the store later', async (t) => {
  const { assets, copies, isListed, setQuorum, time } = await startNode()
  setQuorum(false)
  const refused = copies.import(archive(), image.sha256)
  await t.rejects(time.runUntilSettled(refused, 31_000), {
    code: 'JGD_NO_QUORUM',
    hint: /do not import it again/,
  })
  t.match(await assets.image('jangada'), { isNew: true }, 'this node can boot machines with it')
  await time.runFor(10_000)
  t.notOk(isListed())
  setQuorum(true)
  t.ok(await time.runUntil(isListed, 10_000))
})

t.test('a returning node does not replace a newer image with its old import', async (t) => {
  const { access, assets, copies, store, time } = await startNode()
  await assets.importImage(archive(), image.sha256)
  const newer = fakeSystemImage({ ...files, vmlinuz: new Uint8Array(101) })
  const manifest = JSON.stringify(newer.manifest)
  const record = { v: 1, sha256: newer.sha256, manifest, importedMs: 2000 } as const
  await access.transact({
    compare: [],
    then: [systemImages.put(record, 'jangada')],
    otherwise: [],
  })
  await copies.start()
  await time.runFor(10_000)
  const stored = store.get(systemImages.key('jangada'))
  t.match(stored && systemImages.read(stored)?.value, { sha256: newer.sha256 })
  await time.runUntilSettled(copies.import(archive(), image.sha256), 1000)
  const replaced = store.get(systemImages.key('jangada'))
  t.match(
    replaced && systemImages.read(replaced)?.value,
    { sha256: image.sha256 },
    'an operator may import the old image again',
  )
})

t.test('a starting node records an image that was imported while it was stopped', async (t) => {
  const { assets, copies, isListed, time } = await startNode()
  await assets.importImage(archive(), image.sha256)
  await copies.start()
  t.ok(await time.runUntil(isListed, 10_000))
})

t.test(
  'a node that has become a worker stops asking for images until it may vote again',
  async (t) => {
    const { assets, copies, isListed, reads, time } = await startNode()
    await assets.importImage(archive(), image.sha256)
    reads.areForbidden = true
    await copies.start()
    await time.runFor(1000)
    copies.pause()
    reads.count = 0
    await time.runFor(10_000)
    t.equal(reads.count, 0)
    reads.areForbidden = false
    await copies.start()
    t.ok(await time.runUntil(isListed, 10_000))
  },
)
