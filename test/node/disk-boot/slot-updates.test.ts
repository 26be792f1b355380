import t from 'tap'
import { assertPresent } from '../../../src/base/assert.ts'
import { fromUtf8, utf8 } from '../../../src/base/encoding/bytes.ts'
import {
  type ImageIdentity,
  imageIdentityOf,
  matchesImage,
} from '../../../src/base/machines/image-manifest.ts'
import { SeededRandom } from '../../support/random.ts'
import {
  type BootState,
  encodeBootState,
  otherSlot,
  parseBootState,
  type SlotName,
} from '../../../src/core/disk-boot/boot-state.ts'
import { BootSlots } from '../../../src/node/disk-boot/boot-slots.ts'
import type { SlotImage } from '../../../src/node/disk-boot/slot-images.ts'
import { SlotUpdates } from '../../../src/node/disk-boot/slot-updates.ts'
import { systemClock } from '../../../src/platform/clock.ts'
import { newSha256 } from '../../../src/platform/crypto/digest.ts'
import { SimulatedDisk } from '../../sim/ports/disk/disk.ts'
import { logTo } from '../../sim/ports/logs-and-metrics.ts'
import { nodeBinary, fakeSystemImage } from '../../sim/system-images.ts'

function imageWith(text: string, kernelText = text): SlotImage {
  const bytes = utf8(text)
  const vmlinuz = utf8(kernelText)
  return {
    manifest: fakeSystemImage({ vmlinuz, 'initrd.img': bytes, 'root.squashfs': bytes }).manifest,
    open: async ({ name }) => {
      const { size, open } = nodeBinary(name === 'vmlinuz' ? vmlinuz : bytes)
      const range = { start: 0, end: size }
      return { size, ...range, chunks: open(range), close: async () => undefined }
    },
  }
}
const images = [imageWith('old'), imageWith('new'), imageWith('third')]
const identityOf = ({ manifest }: SlotImage): ImageIdentity => imageIdentityOf(manifest)!
const [old, next, third] = images.map(identityOf) as [ImageIdentity, ImageIdentity, ImageIdentity]
const binaries = ['binary', 'v2', 'v3']

function slotReaders(disk: SimulatedDisk) {
  const readState = (): BootState =>
    assertPresent(parseBootState(disk.contentOf('grubenv')), 'the state of the slots')
  const configOf = (slot: SlotName): string => fromUtf8(disk.contentOf(`${slot}/slot.cfg`))
  const imageIn = (slot: SlotName | undefined): ImageIdentity | undefined =>
    slot && {
      rootImage: /jangada\.sha256=(\w+)/.exec(configOf(slot))![1]!,
      imageId: /jangada\.image=(\w+)/.exec(configOf(slot))![1]!,
    }
  const binaryIn = (slot: SlotName | undefined): string | undefined =>
    slot && binaries.find((binary) => configOf(slot).includes(nodeBinary(utf8(binary)).sha256))
  return { readState, configOf, imageIn, binaryIn }
}

const collectWarnings = (warnings: string[]) =>
  logTo((level, message) => {
    if (level === 'warn') warnings.push(message)
  })

/** A machine with an empty disk. The cluster gives it the old image. */
function makeMachine() {
  const disk = new SimulatedDisk(new SeededRandom(1))
  const cluster = { nextImage: old, hasBootSlot: false, images, binaryOnTrial: '' }
  const warnings: string[] = []
  const { readState, configOf, imageIn, binaryIn } = slotReaders(disk)
  /** Without `runningSlot`, the machine has booted over the network. */
  const startNode = (runningImage: ImageIdentity, runningSlot?: SlotName, binary = 'binary') =>
    new SlotUpdates({
      slots: new BootSlots({
        disk: disk.mount(),
        newSha256,
        grubConfig: '',
        flushForGrub: async () => undefined,
        runningSlot,
      }),
      images: () => ({
        nextImage: async () => cluster.nextImage,
        find: async (image) => cluster.images.find((each) => matchesImage(identityOf(each), image)),
      }),
      runningImage,
      bootedBinary: nodeBinary(utf8(binaryIn(runningSlot) ?? 'binary')).sha256,
      isFromDisk: runningSlot !== undefined,
      kernelArguments: ['console=ttyS0'],
      machineArguments: () => [],
      binary: async () => nodeBinary(utf8(binary)),
      isOnTrial: async () => binary === cluster.binaryOnTrial,
      onStored: () => void Object.assign(cluster, { hasBootSlot: true }),
      clock: systemClock(),
      log: collectWarnings(warnings),
      signal: new AbortController().signal,
    })
  return {
    cluster,
    warnings,
    startNode,
    /** From now on, a boot node would give the machine `image`. */
    offer: (image: SlotImage): ImageIdentity => {
      cluster.images = [image, ...cluster.images]
      cluster.nextImage = identityOf(image)
      return cluster.nextImage
    },
    readActiveConfig: () => configOf(readState().slot),
    /** Does what `grub/disk.cfg` does after three failed boots. */
    fallBack: (): void => {
      const state = readState()
      const swapped = { ...state, slot: otherSlot(state.slot), other: state.slot, tries: 1 }
      disk.overwrite('grubenv', 0, encodeBootState(swapped))
    },
    startFromDisk: (): SlotUpdates => {
      const state = readState()
      disk.overwrite('grubenv', 0, encodeBootState({ ...state, tries: state.tries + 1 }))
      return startNode(imageIn(state.slot)!, state.slot, binaryIn(state.slot))
    },
    /** The binaries of the active slot and of the fallback slot. */
    readBinaries: () => [binaryIn(readState().slot), binaryIn(readState().other)],
    /** The images of the active slot and of the fallback slot. */
    readSlots: () => [imageIn(readState().slot), imageIn(readState().other)],
  }
}

/** A machine that runs the old image. */
async function startMachine({ isFromDisk }: { readonly isFromDisk: boolean }) {
  const machine = makeMachine()
  if (!isFromDisk) return { ...machine, updates: machine.startNode(old) }
  await machine.startNode(old).update()
  machine.cluster.hasBootSlot = false
  return { ...machine, updates: machine.startFromDisk() }
}

for (const isFromDisk of [false, true]) {
  const start = isFromDisk ? 'a start from the disk' : 'a boot over the network'
  t.test(`after ${start}, the boot slots follow an upgrade and its rollback`, async (t) => {
    const { cluster, updates, readSlots } = await startMachine({ isFromDisk })
    await updates.markBootSuccessful()
    t.notOk(cluster.hasBootSlot)
    t.equal(
      await updates.prepare({ rootImage: '0'.repeat(64), imageId: '0'.repeat(32) }),
      false,
      'the machine does not have this image yet',
    )
    cluster.nextImage = next
    t.equal(await updates.prepare(next), true)
    t.ok(cluster.hasBootSlot)
    await updates.update()
    t.same(readSlots(), [next, old])
    cluster.nextImage = old
    await updates.update()
    t.same(readSlots(), [old, next])
    cluster.nextImage = next
    await updates.update()
    t.same(readSlots(), [next, old])
  })

  t.test(`after ${start}, a second new image replaces the first, which never ran`, async (t) => {
    const { cluster, updates, readSlots } = await startMachine({ isFromDisk })
    for (const image of [next, third]) {
      cluster.nextImage = image
      await updates.prepare(image)
      t.same(readSlots(), [image, old])
    }
  })
}

t.test(
  'a new binary does not replace the running system with an image that never ran',
  async (t) => {
    const { cluster, updates, startNode, readSlots } = await startMachine({ isFromDisk: true })
    cluster.nextImage = next
    await updates.update()
    await startNode(old, 'a', 'new binary').update()
    t.same(readSlots(), [next, old])
  },
)

t.test('an image that has run becomes the fallback, after a disk boot or a netboot', async (t) => {
  for (const isFromDisk of [true, false]) {
    const machine = await startMachine({ isFromDisk: false })
    const { cluster, updates, startNode, startFromDisk, readSlots } = machine
    cluster.nextImage = next
    await updates.prepare(next)
    cluster.nextImage = third
    await (isFromDisk ? startFromDisk() : startNode(next)).prepare(third)
    t.same(readSlots(), [third, next])
  }
})

t.test('a machine that boots from disk can roll back to its earlier image', async (t) => {
  const { cluster, updates, startFromDisk, readSlots } = await startMachine({ isFromDisk: true })
  cluster.nextImage = next
  await updates.update()
  cluster.nextImage = old
  await startFromDisk().update()
  t.same(readSlots(), [old, next])
})

t.test('an image that GRUB has abandoned is retried only by an upgrade', async (t) => {
  const machine = await startMachine({ isFromDisk: true })
  const { cluster, readSlots, warnings } = machine
  cluster.nextImage = next
  await machine.updates.update()
  machine.fallBack()
  for (let boots = 1; boots <= 2; boots += 1) {
    const updates = machine.startFromDisk()
    await updates.markBootSuccessful()
    await updates.update()
    await updates.update()
    t.same(readSlots(), [old, next])
    t.equal(warnings.length, boots, 'the node warns once after each boot')
  }
  await machine.startFromDisk().prepare(next)
  t.same(readSlots(), [next, old])
})

t.test('an abandoned slot stays unused even if it has the running root image', async (t) => {
  const machine = await startMachine({ isFromDisk: true })
  machine.offer(imageWith('old', 'broken kernel'))
  await machine.updates.update()
  machine.fallBack()
  await machine.startFromDisk().update()
  t.match(machine.warnings, [/did not start/])
})

t.test('a new kernel for the running root image does not become the fallback', async (t) => {
  const { offer, updates, startNode, readBinaries } = await startMachine({ isFromDisk: true })
  offer(imageWith('old', 'broken kernel'))
  await updates.update()
  await startNode(old, 'a', 'v2').update()
  await startNode(old, 'a', 'v3').update()
  t.same(readBinaries(), ['v3', 'binary'])
})

t.test(
  'a machine that starts from its disk stores a new kernel before its next start',
  async (t) => {
    const { offer, updates, readSlots } = await startMachine({ isFromDisk: true })
    await updates.update()
    const newKernel = offer(imageWith('old', 'new kernel'))
    await updates.update()
    t.same(readSlots(), [newKernel, old])
  },
)

t.test('a slot has the kernel arguments of its own image', async (t) => {
  const { offer, updates, readActiveConfig } = await startMachine({ isFromDisk: true })
  const image = imageWith('old')
  const { imageId } = offer({
    ...image,
    manifest: { ...image.manifest, bootArguments: 'panic=30' },
  })
  await updates.update()
  t.match(readActiveConfig(), `vmlinuz panic=30 jangada.image=${imageId} console=ttyS0 `)
})

t.test('a binary becomes the fallback only when the machine has booted it', async (t) => {
  for (const slot of ['a', undefined] as const) {
    const machine = await startMachine({ isFromDisk: true })
    for (const binary of ['v2', 'v3']) await machine.startNode(old, slot, binary).update()
    machine.cluster.nextImage = next
    await machine.startNode(old, slot, 'v3').prepare(next)
    t.same(machine.readSlots(), [next, old])
    t.same(machine.readBinaries(), ['v3', 'binary'])
    await machine.startFromDisk().prepare(third)
    t.same(machine.readBinaries(), ['v3', 'v3'])
  }
})

t.test('a machine whose profile changes before its first slot stores the new image', async (t) => {
  const { cluster, updates, offer, readSlots } = await startMachine({ isFromDisk: false })
  cluster.images = []
  const wanted = offer(imageWith('of another profile'))
  await updates.update()
  t.ok(cluster.hasBootSlot)
  t.same(readSlots(), [wanted, undefined])
})

t.test('a new binary is written to a boot slot only after its trial period', async (t) => {
  const { cluster, startNode, readBinaries } = await startMachine({ isFromDisk: true })
  cluster.binaryOnTrial = 'v2'
  const updates = startNode(old, 'a', 'v2')
  await updates.update()
  t.same(readBinaries(), ['binary', undefined])
  cluster.binaryOnTrial = ''
  await updates.update()
  t.same(readBinaries(), ['v2', 'binary'])
})

t.test('repeating an upgrade to a binary that failed at boot tries its slot again', async (t) => {
  const machine = await startMachine({ isFromDisk: true })
  await machine.startNode(old, 'a', 'v2').update()
  machine.fallBack()
  await machine.startFromDisk().update()
  t.same(machine.readBinaries(), ['binary', 'v2'])
  await machine.startNode(old, 'a', 'v2').update()
  t.same(machine.readBinaries(), ['v2', 'binary'])
  t.same(machine.warnings, [])
})
