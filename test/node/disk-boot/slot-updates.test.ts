import t from 'tap'
import { fromUtf8, utf8 } from '../../../src/base/encoding/bytes.ts'
import { rootImageOf } from '../../../src/base/machines/image-manifest.ts'
import { SeededRandom } from '../../../src/base/random.ts'
import { BootSlots } from '../../../src/node/disk-boot/boot-slots.ts'
import type { SlotImage } from '../../../src/node/disk-boot/slot-images.ts'
import { SlotUpdates } from '../../../src/node/disk-boot/slot-updates.ts'
import { systemClock } from '../../../src/platform/clock.ts'
import { newSha256 } from '../../../src/platform/crypto/digest.ts'
import { SimulatedDisk } from '../../sim/ports/disk/disk.ts'
import { logTo } from '../../sim/ports/logs-and-metrics.ts'
import { nodeBinary, fakeSystemImage } from '../../sim/system-images.ts'

function imageWith(text: string): SlotImage {
  const bytes = utf8(text)
  const { size, open } = nodeBinary(bytes)
  const range = { start: 0, end: size }
  return {
    manifest: fakeSystemImage({ vmlinuz: bytes, 'initrd.img': bytes, 'root.squashfs': bytes })
      .manifest,
    open: async () => ({ size, ...range, chunks: open(range), close: async () => undefined }),
  }
}
const images = [imageWith('old'), imageWith('new')]
const [old, next] = images.map(({ manifest }) => rootImageOf(manifest)) as [string, string]

/** A machine that runs the old image. */
function makeMachine({ isFromDisk }: { readonly isFromDisk: boolean }) {
  const disk = new SimulatedDisk(new SeededRandom(1))
  const slots = new BootSlots({
    disk: disk.mount(),
    newSha256,
    grubConfig: '',
    flushForGrub: async () => undefined,
  })
  const cluster = { nextRootImage: old, hasBootSlot: false }
  const updates = new SlotUpdates({
    slots,
    images: () => ({
      nextRootImage: async () => cluster.nextRootImage,
      find: async (root) => images.find(({ manifest }) => rootImageOf(manifest) === root),
    }),
    rootImage: old,
    isFromDisk,
    kernelArguments: [],
    machineArguments: () => [],
    binary: async () => nodeBinary(utf8('binary')),
    onStored: () => {
      cluster.hasBootSlot = true
    },
    clock: systemClock(),
    log: logTo(() => undefined),
    signal: new AbortController().signal,
  })
  /** The root images of the active slot and of the fallback slot. */
  const readSlots = async (): Promise<readonly (string | undefined)[]> => {
    const { slot, other } = (await slots.state()) ?? {}
    return [slot, other].map(
      (name) =>
        name && /jangada\.sha256=(\w+)/.exec(fromUtf8(disk.contentOf(`${name}/slot.cfg`)))?.[1],
    )
  }
  return { cluster, updates, readSlots }
}

for (const isFromDisk of [false, true]) {
  const start = isFromDisk ? 'a start from the disk' : 'a boot over the network'
  t.test(`after ${start}, the boot slots follow an upgrade and its rollback`, async (t) => {
    const { cluster, updates, readSlots } = makeMachine({ isFromDisk })
    await updates.markBootSuccessful()
    t.notOk(cluster.hasBootSlot)
    t.equal(
      await updates.prepare('0'.repeat(64)),
      false,
      'the machine does not have this image yet',
    )
    cluster.nextRootImage = next
    t.equal(await updates.prepare(next), true)
    t.ok(cluster.hasBootSlot)
    await updates.update()
    t.same(await readSlots(), [next, old])
    cluster.nextRootImage = old
    await updates.update()
    t.same(await readSlots(), [old, next])
    cluster.nextRootImage = next
    await updates.update()
    t.same(
      await readSlots(),
      [old, next],
      'GRUB may have abandoned the other slot after failed boots',
    )
    await updates.prepare(next)
    t.same(await readSlots(), [next, old], 'only an upgrade tries that slot again')
  })
}
