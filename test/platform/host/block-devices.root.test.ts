/**
 * Preparing a disk means partitioning and formatting it for a machine's state. These tests prepare loop devices, using
 * the real system tools.
 */
import { closeSync, openSync, readFileSync, rmSync, writeFileSync, writeSync } from 'node:fs'
import { type FileHandle, open } from 'node:fs/promises'
import t from 'tap'
import type { BlockDevice } from '../../../src/base/machines/block-device.ts'
import { isInStorageNetwork, systemBlockDevices } from '../../../src/platform/host/block-devices.ts'
import { writeTree } from '../../../src/platform/files/file-tree.ts'
import { buildLoaders } from '../../../src/tools/image/loaders.ts'
import { copyDisk, diskBytes, makeEmptyDisk, run } from '../../support/empty-disk.ts'

const clusterId = 'c1'.repeat(16)
const machineId = 'a1'.repeat(16)
const preparedMs = 1_700_000_000_000
const owner = { clusterId, machineId, preparedMs }

async function readDisk(name: string): Promise<BlockDevice> {
  const [disk] = await systemBlockDevices({ names: [name] }).list()
  if (disk === undefined) throw new Error(`${name} is not listed`)
  return disk
}

function writeAt(file: string, at: number, text: string): void {
  const handle = openSync(file, 'r+')
  writeSync(handle, text, at)
  closeSync(handle)
}

t.test('a disk is empty only if it has neither signatures nor data', async (t) => {
  const { name, file } = makeEmptyDisk(t)
  const nothing = { signatures: [], hasUnknownData: false, label: undefined, isInUse: false }
  t.match(await readDisk(name), { name, bytes: diskBytes, isReadOnly: false, ...nothing })
  for (const at of [0, 3e6, 64 * 2 ** 20, diskBytes - 512]) {
    writeAt(file, at, 'x')
    t.match(await readDisk(name), { signatures: [], hasUnknownData: true }, `data at ${at}`)
    writeAt(file, at, '\0')
  }
  t.match(await readDisk(name), nothing)
  run('mkswap', `/dev/${name}`)
  t.match(await readDisk(name), { signatures: ['swap'] })
  run('wipefs', '--all', `/dev/${name}`)
  run('sgdisk', '--new=1:0:0', `/dev/${name}`)
  t.match(await readDisk(name), { signatures: ['gpt', 'gpt', 'PMBR'], label: undefined })
})

t.test('an interrupted preparation is recognised, and can be repeated', async (t) => {
  const { name } = makeEmptyDisk(t)
  const devices = systemBlockDevices({ names: [name] })
  await devices.prepare(name, owner)
  t.same((await readDisk(name)).label, { kind: 'unfinished' })
  await devices.prepare(name, owner)
  await devices.finish(name)
  const { label } = await readDisk(name)
  t.match(label, { kind: 'complete', ...owner, diskId: /^[0-9a-f]{32}$/ })
  const directory = t.testdir()
  await devices.mount(name, directory)
  t.equal((await readDisk(name)).isInUse, true)
  await t.rejects(devices.prepare(name, owner), { code: 'EBUSY' })
  await devices.unmount(directory)
  t.equal((await readDisk(name)).isInUse, false)
})

t.test('a disk is unreadable if blkid is killed', async (t) => {
  const { name } = makeEmptyDisk(t)
  const devices = systemBlockDevices({ names: [name] })
  await devices.prepare(name, owner)
  await devices.finish(name)
  const programs = t.testdir()
  writeFileSync(`${programs}/blkid`, '#!/bin/sh\nkill -KILL $$\n', { mode: 0o755 })
  const { PATH } = process.env
  t.teardown(() => {
    process.env['PATH'] = PATH
  })
  process.env['PATH'] = `${programs}:${PATH}`
  t.equal((await readDisk(name)).signatures, undefined)
})

t.test('a half-prepared disk is not empty after somebody has installed Debian on it', async (t) => {
  const { name, file } = makeEmptyDisk(t)
  const device = `/dev/${name}`
  const devices = systemBlockDevices({ names: [name] })
  await devices.prepare(name, owner)
  // The power may also fail before the file system exists.
  const mebibyte = 2 ** 20
  run('dd', 'if=/dev/zero', `of=${device}p3`, 'bs=4096', 'count=1')
  t.match(await readDisk(name), { label: { kind: 'unfinished' } })
  writeAt(file, 66 * mebibyte, 'encrypted')
  t.match(await readDisk(name), { label: undefined, signatures: ['gpt', 'gpt', 'PMBR'] })
  run('mkfs.ext4', '-q', '-F', '-L', 'root', `${device}p3`)
  t.match(
    await readDisk(name),
    { label: undefined },
    'a foreign file system in our data partition makes the disk foreign',
  )
  run('mkfs.ext4', '-q', '-F', '-L', 'JANGADA', `${device}p3`)
  t.match(await readDisk(name), { label: { kind: 'unfinished' } })
  run('mkswap', `${device}p2`)
  t.match(await readDisk(name), { label: undefined }, 'a disk with swap space is foreign')
  run('sgdisk', '--clear', '--new=1:0:+512M', '--new=2:0:0', device)
  t.match(await readDisk(name), { label: undefined }, 'a disk with other partitions is foreign')
  run('sgdisk', '--zap-all', device)
  t.match(await readDisk(name), { signatures: [], label: undefined, hasUnknownData: true })
})

t.test('disks in storage networks are recognised', async (t) => {
  const pci = '/sys/devices/pci0000:00/0000:00:03.0'
  const disks = [
    [`${pci}/host7/rport-7:0-0/target7:0:0/7:0:0:1/block/sdc`, [], true],
    ['/sys/devices/platform/host8/session1/target8:0:0/8:0:0:1/block/sdd', [], true],
    ['/sys/devices/virtual/nvme-subsystem/nvme-subsys0/nvme0n1', ['tcp', 'tcp'], true],
    ['/sys/devices/virtual/nvme-subsystem/nvme-subsys0/nvme0n1', ['pcie'], false],
    [`${pci}/ata1/host0/target0:0:0/0:0:0:0/block/sda`, [], false],
    [`${pci}/host0/port-0:0/end_device-0:0/target0:0:0/0:0:0:0/block/sda`, [], false],
    [`${pci}/virtio0/block/vda`, [], false],
  ] as const
  for (const [directory, transports, expected] of disks)
    t.equal(isInStorageNetwork(directory, transports), expected, directory)
})

t.test('a disk that is in use is not prepared', async (t) => {
  const { name } = makeEmptyDisk(t)
  run('mkfs.ext4', '-q', `/dev/${name}`)
  const directory = t.testdir()
  run('mount', `/dev/${name}`, directory)
  t.match(await readDisk(name), { isInUse: true, signatures: ['ext4'] })
  const devices = systemBlockDevices()
  await t.rejects(devices.prepare(name, owner), { code: 'EBUSY' })
  run('umount', directory)
  run('blockdev', '--setro', `/dev/${name}`)
  t.match(await readDisk(name), { isReadOnly: true })
  run('blockdev', '--setrw', `/dev/${name}`)
})

/**
 * See findings/read-only-mount-damages-ext4.sh. A power cut leaves an orphaned inode for each deleted file that
 * was still open.
 */
t.test(
  'a read-only mount after a power cut writes nothing, even if the disk has orphaned inodes',
  async (t) => {
    const original = makeEmptyDisk(t)
    const devices = systemBlockDevices()
    const directory = t.testdir()
    await devices.prepare(original.name, owner)
    await devices.mount(original.name, directory)
    const deleted = openSync(`${directory}/deleted`, 'w')
    writeSync(deleted, Buffer.alloc(2 ** 20, 1))
    rmSync(`${directory}/deleted`)
    // This empties the journal. The next file is then only in the journal.
    for (const step of ['--freeze', '--unfreeze']) run('fsfreeze', step, directory)
    writeFileSync(`${directory}/later`, 'synced', { flush: true })
    const { name } = copyDisk(t, original)
    closeSync(deleted)
    await devices.unmount(directory)

    const writtenSectors = () =>
      readFileSync(`/sys/block/${name}/stat`, 'utf8').trim().split(/ +/)[6]
    const before = writtenSectors()
    await devices.mountReadOnly(name, directory)
    await devices.unmount(directory)
    t.equal(writtenSectors(), before, 'nothing is written')
    await devices.mount(name, directory)
    t.equal(readFileSync(`${directory}/later`, 'utf8'), 'synced')
    await devices.unmount(directory)
    t.doesNotThrow(() => run('e2fsck', '-fn', `/dev/${name}p3`), 'the file system is undamaged')
  },
)

t.test('a disk with half of our partition table can be prepared again', async (t) => {
  const { name, file } = makeEmptyDisk(t)
  const devices = systemBlockDevices()
  const unfinished = { label: { kind: 'unfinished' } }
  await devices.prepare(name, owner)
  // sgdisk writes the backup table, the main table, and then the protective MBR.
  writeAt(file, 0, '\0'.repeat(512))
  t.match(await readDisk(name), unfinished, 'without the MBR')
  writeAt(file, 0, '\0'.repeat(34 * 512))
  t.match(await readDisk(name), unfinished, 'with only the backup table')
  writeAt(file, diskBytes - 512, '\0'.repeat(512))
  t.match(
    await readDisk(name),
    unfinished,
    'with only the entries of the backup table, without its header',
  )
  await devices.prepare(name, owner)
  run('sgdisk', '--change-name=3:root', `/dev/${name}`)
  writeAt(file, 0, '\0'.repeat(512))
  t.equal((await readDisk(name)).label, undefined, 'half of a foreign table is not ours')
})

t.test(
  'a disk with GRUB is still recognised as ours if its erasure is interrupted at any step',
  async (t) => {
    const disk = makeEmptyDisk(t)
    const devices = systemBlockDevices()
    await devices.prepare(disk.name, owner)
    await devices.finish(disk.name)
    for (const mebibytes of [0, 1, 2]) writeAt(disk.file, mebibytes * 2 ** 20, 'GRUB')
    const handle = await open(disk.file)
    await handle.close()
    const prototype = Object.getPrototypeOf(handle) as FileHandle
    const sync = Reflect.get(prototype, 'sync')
    const steps: string[] = []
    t.capture(prototype, 'sync', async function (this: FileHandle) {
      await sync.call(this)
      const file = `${disk.file}.${steps.length}`
      run('cp', '--sparse=always', disk.file, file)
      steps.push(file)
    })
    await devices.prepare(disk.name, owner)
    t.ok(steps.length > 1)
    for (const [step, file] of steps.entries()) {
      const { name } = copyDisk(t, { ...disk, file })
      t.ok((await readDisk(name)).label, `step ${step} leaves a label`)
      t.notMatch(run('head', '-c', '440', file), 'GRUB', 'the BIOS cannot start a half-erased GRUB')
    }
  },
)

t.test('each size of sectors gets the same partitions, and a matching FAT for UEFI', async (t) => {
  const directory = t.testdir()
  const files = ['shim/shimaa64', 'shim/mmaa64', 'grub/arm64-efi-signed/grubaa64']
  await writeTree(
    directory,
    files.map((name) => ({
      kind: 'file',
      path: `usr/lib/${name}.efi.signed`,
      content: name,
      mode: 0o644,
    })),
  )
  await buildLoaders(directory, directory, '', 'arm64')
  for (const sectorBytes of [512, 4096]) {
    const { name } = makeEmptyDisk(t, 2 ** 32, sectorBytes)
    const devices = systemBlockDevices({ names: [name] })
    await devices.prepare(name, owner)
    t.same((await readDisk(name)).label, { kind: 'unfinished' })
    await devices.finish(name)
    const startOf = (at: number) => readFileSync(`/sys/class/block/${name}p${at}/start`, 'utf8')
    t.same(
      [1, 2, 3].map((at) => Number(startOf(at)) / 2048),
      [1, 2, 66],
    )
    const mountPoint = `${directory}/mounted`
    await devices.mount(name, mountPoint)
    try {
      run(
        'env',
        `LOADERS=${directory}`,
        `DISK=${mountPoint}`,
        'sh',
        'systemd/image/settle-boot-disk',
      )
    } finally {
      await devices.unmount(mountPoint)
    }
    t.match(run('blkid', '--probe', `/dev/${name}p2`), ` BLOCK_SIZE="${sectorBytes}"`)
    t.equal(run('mtype', '-i', `/dev/${name}p2`, '::EFI/BOOT/BOOTAA64.EFI'), files[0])
    t.match(await readDisk(name), { label: { kind: 'complete' } })
  }
})
