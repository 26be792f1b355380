import t, { type Test } from 'tap'
import { utf8 } from '../../../src/base/encoding/bytes.ts'
import { imageIdentityOf } from '../../../src/base/machines/image-manifest.ts'
import { createSlotUpdates } from '../../../src/daemon/boot/disk-boot.ts'
import { type Trial, writeTrial } from '../../../src/node/upgrade/trial.ts'
import { systemClock } from '../../../src/platform/clock.ts'
import { directoryDisk } from '../../../src/platform/files/disk.ts'
import { silentLog } from '../../node/api/fixture.ts'
import { fakeSystemImage, nodeBinary } from '../../sim/system-images.ts'

const bytes = utf8('system')
const { manifest } = fakeSystemImage({
  vmlinuz: bytes,
  'initrd.img': bytes,
  'root.squashfs': bytes,
})
const binary = nodeBinary(utf8('binary'))

/** A netbooted machine that runs `binary`. `stored` lists the digest of each binary that was written to a boot slot. */
function makeMachine(t: Test) {
  const stateDirectory = t.testdir()
  const stored: string[] = []
  const updates = createSlotUpdates({
    stateDirectory,
    slots: {
      store: async (version) => {
        stored.push(version.binary)
        return 'written'
      },
      markBootSuccessful: async () => undefined,
    },
    images: () => ({
      nextImage: async () => undefined,
      find: async () => ({ manifest, open: () => Promise.reject(new Error('no file is read')) }),
    }),
    runningImage: imageIdentityOf(manifest)!,
    bootedBinary: binary.sha256,
    isFromDisk: false,
    kernelArguments: [],
    machineArguments: () => [],
    binary: async () => binary,
    onStored: () => undefined,
    clock: systemClock(),
    log: silentLog,
    signal: new AbortController().signal,
  })
  const setTrial = (state: Trial['state'], sha256 = binary.sha256): Promise<void> =>
    writeTrial(directoryDisk(stateDirectory), { v: 1, sha256, attempt: 1, state, bootId: 'boot' })
  return { updates, stored, setTrial }
}

t.test('a binary is stored in a boot slot only after its trial run is confirmed', async (t) => {
  const { updates, stored, setTrial } = makeMachine(t)
  await setTrial('trial')
  await updates.update()
  t.same(stored, [])
  await setTrial('confirmed')
  await updates.update()
  t.same(stored, [binary.sha256])
})

t.test('the trial run of another binary does not delay writing the boot slot', async (t) => {
  const { updates, stored, setTrial } = makeMachine(t)
  await setTrial('trial', 'a'.repeat(64))
  await updates.update()
  t.same(stored, [binary.sha256])
})

t.test('a machine that was never upgraded stores its binary at once', async (t) => {
  const { updates, stored } = makeMachine(t)
  await updates.update()
  t.same(stored, [binary.sha256])
})
