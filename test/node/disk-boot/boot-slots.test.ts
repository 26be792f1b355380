import t from 'tap'
import { utf8 } from '../../../src/base/encoding/bytes.ts'
import { SeededRandom } from '../../support/random.ts'
import { encodeBootState, parseBootState } from '../../../src/core/disk-boot/boot-state.ts'
import { slotConfig, type SlotVersion } from '../../../src/core/disk-boot/slot.ts'
import type { FileStream } from '../../../src/node/blobs/stream-file.ts'
import { BootSlots } from '../../../src/node/disk-boot/boot-slots.ts'
import { newSha256 } from '../../../src/platform/crypto/digest.ts'
import type { Disk } from '../../../src/ports/files/disk.ts'
import { sha256Of } from '../assets/small-image.ts'
import { SimulatedDisk } from '../../sim/ports/disk/disk.ts'

const files = new Map<string, Uint8Array>()
const addFile = (text: string): string => {
  const bytes = utf8(text.repeat(100))
  files.set(sha256Of(bytes), bytes)
  return sha256Of(bytes)
}

const versionNamed = (name: string): SlotVersion => ({
  kernel: addFile(`kernel ${name}`),
  initramfs: addFile(`initramfs ${name}`),
  root: addFile(`root ${name}`),
  binary: addFile(`binary ${name}`),
  kernelArguments: ['quiet'],
})
const [first, second, third] = ['1', '2', '3'].map(versionNamed) as [
  SlotVersion,
  SlotVersion,
  SlotVersion,
]

const open = async (sha256: string): Promise<FileStream> => {
  const bytes = files.get(sha256) ?? utf8('a damaged file')
  const chunks = (async function* () {
    yield bytes.subarray(0, 7)
    yield bytes.subarray(7)
  })()
  return { size: bytes.length, start: 0, end: bytes.length, chunks, close: async () => undefined }
}

const bootSlots = (disk: Disk, flush = async () => undefined as void): BootSlots =>
  new BootSlots({ disk, newSha256, grubConfig: 'the configuration of GRUB', flushForGrub: flush })

/** The version that GRUB would start from `slot`, or undefined if a file is missing or damaged. */
function versionIn(disk: SimulatedDisk, slot: string): SlotVersion | undefined {
  if (!disk.names(slot).includes('slot.cfg')) return undefined
  const config = Buffer.from(disk.contentOf(`${slot}/slot.cfg`)).toString()
  const version = [first, second, third].find((each) => slotConfig(each) === config)
  if (version === undefined) return undefined
  const has = (name: string, parts: readonly string[]): boolean => {
    const bytes = Buffer.from(disk.contentOf(`${slot}/${name}`))
    return parts.every((sha256) => bytes.includes(Buffer.from(files.get(sha256) ?? [])))
  }
  const isComplete =
    has('vmlinuz', [version.kernel]) &&
    has('initrd.img', [version.initramfs]) &&
    has('local.img', [version.root, version.binary])
  return isComplete ? version : undefined
}

t.test('a new OS version goes into the unused A/B boot slot, and the old one stays', async (t) => {
  const disk = new SimulatedDisk(new SeededRandom(1))
  const slots = bootSlots(disk.mount())
  t.equal(await slots.state(), undefined)
  t.equal(await slots.store(first, open), 'written')
  t.match(await slots.state(), { slot: 'a', other: undefined })
  t.equal(await slots.store(first, open), 'present', 'the same version is not written again')
  t.equal(await slots.store(second, open), 'written')
  t.match(await slots.state(), { slot: 'b', other: 'a' })
  t.equal(versionIn(disk, 'a'), first)
  t.equal(versionIn(disk, 'b'), second)
  t.equal(await slots.store(first, open), 'present', 'a rollback copies no files')
  t.match(await slots.state(), { slot: 'a', other: 'b' })
  t.equal(await slots.store(third, open), 'written')
  t.match(await slots.state(), { slot: 'b', other: 'a' })
  t.equal(versionIn(disk, 'b'), third)
})

t.test('a running node resets the count of failed boots', async (t) => {
  const disk = new SimulatedDisk(new SeededRandom(1))
  const slots = bootSlots(disk.mount())
  await slots.markBootSuccessful(['jangada.hostname=n1'])
  t.equal(await slots.state(), undefined, 'there is nothing to confirm yet')
  await slots.store(first, open)
  const text = Buffer.from(disk.contentOf('grubenv')).toString()
  disk.overwrite('grubenv', 0, utf8(text.replace('tries=\n', 'tries=xx\n').slice(0, 1024)))
  t.match(await slots.state(), { tries: 2 })
  await slots.markBootSuccessful(['jangada.hostname=n1'])
  t.match(await slots.state(), { tries: 0, machineArguments: ['jangada.hostname=n1'] })
})

t.test('a failed GRUB installation is retried later', async (t) => {
  const disk = new SimulatedDisk(new SeededRandom(1))
  const failing = bootSlots(disk.mount(), () => Promise.reject(new Error('no GRUB')))
  await t.rejects(failing.store(first, open), /no GRUB/)
  let flushCount = 0
  const flush = async (): Promise<void> => {
    flushCount += 1
  }
  const next = bootSlots(disk.mount(), flush)
  t.equal(await next.store(first, open), 'present', 'the files are complete')
  t.equal(flushCount, 1)
  await next.store(first, open)
  t.equal(flushCount, 1)
})

t.test('a slot that GRUB abandoned after failed boots is not used again', async (t) => {
  const disk = new SimulatedDisk(new SeededRandom(1))
  const slots = bootSlots(disk.mount())
  await slots.store(first, open)
  await slots.store(second, open, { mayRetrySlot: false })
  t.match(await slots.state(), { slot: 'b', other: 'a' })
  const state = {
    slot: 'a',
    other: 'b',
    chosen: 'b',
    tries: 1,
    machineArguments: ['jangada.hostname=n1'],
  } as const
  disk.overwrite('grubenv', 0, encodeBootState(state))
  t.equal(await slots.store(second, open, { mayRetrySlot: false }), 'abandoned')
  await slots.markBootSuccessful(undefined)
  t.same(await slots.state(), { ...state, tries: 0 }, 'the machine arguments are kept too')
})

t.test('a full disk keeps its current slot', async (t) => {
  const disk = new SimulatedDisk(new SeededRandom(1))
  const slots = bootSlots(disk.mount())
  await slots.store(first, open)
  disk.capacityBytes = 100_000
  await t.rejects(slots.store(second, open), { code: 'JGD_DISK_FULL' })
  t.match(await slots.state(), { slot: 'a', other: undefined })
  t.equal(versionIn(disk, 'a'), first)
})

t.test('after a damaged download, the machine boots the previous version', async (t) => {
  const disk = new SimulatedDisk(new SeededRandom(1))
  const slots = bootSlots(disk.mount())
  await slots.store(first, open)
  await slots.store(second, open)
  const damaged = { ...third, binary: '0'.repeat(64) }
  await t.rejects(slots.store(damaged, open), { code: 'JGD_DIGEST_MISMATCH' })
  t.match(await slots.state(), { slot: 'b', other: undefined })
  t.equal(versionIn(disk, 'b'), second)
})

/** Wraps the disk and counts the calls that modify it. The power fails just before call number `lastCall`. */
function failingDisk(disk: SimulatedDisk, lastCall: number): { disk: Disk; failed: Promise<void> } {
  const mounted = disk.mount()
  let calls = 0
  let fail: () => void = () => undefined
  const failed = new Promise<void>((resolve) => (fail = resolve))
  const changing = ['open', 'write', 'sync', 'remove', 'makeDirectory', 'syncDirectory', 'rename']
  const counted = <T extends object>(target: T): T =>
    new Proxy(target, {
      get: (_, name) => {
        const method: unknown = Reflect.get(target, name)
        if (typeof method !== 'function') return method
        return async (...args: unknown[]) => {
          if (changing.includes(String(name)) && ++calls === lastCall) {
            // From now on, this process's disk calls never return.
            disk.losePower()
            fail()
          }
          const result: unknown = await Reflect.apply(method, target, args)
          return name === 'open' ? counted(result as object) : result
        }
      },
    })
  return { disk: counted(mounted), failed }
}

for (const [situation, kept] of [
  ['the last version has run', second],
  ['the last version never ran', first],
] as const) {
  t.test(`a power cut at any moment leaves the machine bootable if ${situation}`, async (t) => {
    const outcomes = new Map<SlotVersion | undefined, number>()
    for (let seed = 1; seed <= 2; seed += 1) {
      for (let lastCall = 1; ; lastCall += 1) {
        const when = `seed ${seed}, call ${lastCall}`
        const disk = new SimulatedDisk(new SeededRandom(seed * 1000 + lastCall))
        const before = bootSlots(disk.mount())
        await before.store(first, open, { hasBooted: true })
        await before.store(second, open, { hasBooted: kept === second })
        const failing = failingDisk(disk, lastCall)
        const stored = bootSlots(failing.disk).store(third, open)
        const isComplete = await Promise.race([
          stored.then(() => true),
          failing.failed.then(() => false),
        ])
        const state = parseBootState(disk.contentOf('grubenv'))
        if (state === undefined) throw new Error(`${when}: no state`)
        const versions = [state.slot, state.other].flatMap((slot) =>
          slot === undefined ? [] : [versionIn(disk, slot)],
        )
        if (versions.includes(undefined)) t.fail(`${when}: a slot is incomplete`)
        if (!versions.includes(kept)) t.fail(`${when}: the known-good version is gone`)
        outcomes.set(versions[0], (outcomes.get(versions[0]) ?? 0) + 1)
        await bootSlots(disk.mount()).store(third, open)
        if (versionIn(disk, (await bootSlots(disk.mount()).state())?.slot ?? '') !== third) {
          t.fail(`${when}: the restarted node does not repair the slot`)
        }
        if (isComplete) break
      }
    }
    t.ok((outcomes.get(kept) ?? 0) > 20, 'most power cuts keep the known-good version')
    t.ok((outcomes.get(third) ?? 0) > 0, 'late power cuts leave the new version')
    if (kept === second) t.equal(outcomes.get(first), undefined)
  })
}

t.test('GRUB never starts a slot that is being written', async (t) => {
  const disk = new SimulatedDisk(new SeededRandom(1))
  const mounted = disk.mount()
  const unflushedSlots = new Set<string>()
  const check = (when: string): void => {
    const state = parseBootState(disk.contentOf('grubenv'))
    const named = [state?.slot ?? '', state?.other ?? '']
    t.notOk(
      named.some((slot) => unflushedSlots.has(slot)),
      when,
    )
  }
  const watched: Disk = new Proxy(mounted, {
    get: (_, name) => (path: string, options: { create: boolean }) => {
      if (name === 'remove' || (name === 'open' && options.create))
        unflushedSlots.add(path[0] ?? '')
      check(`${String(name)} ${path}`)
      return Reflect.apply(Reflect.get(mounted, name) as () => unknown, mounted, [path, options])
    },
  })
  await bootSlots(mounted).store(first, open)
  const slots = bootSlots(watched, async () => {
    check('flush')
    unflushedSlots.clear()
  })
  for (const version of [second, third, first]) {
    await slots.store(version, open, { hasBooted: version === second })
  }
  check('at the end')
})
