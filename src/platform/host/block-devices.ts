/**
 * Implements `ports/BlockDevices` with the programs of util-linux, gdisk, e2fsprogs and btrfs-progs.
 *
 * | partition | content |
 * |---|---|
 * | 1, 1 MiB | reserved for GRUB, for BIOS boot |
 * | 2, 64 MiB | reserved for the loaders that UEFI starts |
 * | 3, the rest | ext4 with the label `JANGADA` |
 * | 4, half of a large disk | btrfs with the label `JANGADA-POOL`, for volumes with copies |
 *
 * The partition table's GUID is the cluster id, and the GUID of partition 3 is the machine id.
 * So the owner of a disk is known without mounting it. The GUID of partition 1 encodes the time at which the disk was
 * prepared.
 */
import { constants } from 'node:fs'
import { type FileHandle, open, readdir, readFile, realpath } from 'node:fs/promises'
import path from 'node:path'
import type { BlockDevice, DiskLabel } from '../../base/machines/block-device.ts'
import type { BlockDevices } from '../../ports/host/block-devices.ts'
import { runCommand } from '../commands.ts'
import { makeDurablePath } from '../files/disk.ts'
import { makeDirectories } from '../files/file-tree.ts'

const mebibyte = 2 ** 20
const sectorBytes = 512
/** A check of a large file system takes minutes. */
const commandMsMax = 10 * 60_000
const dataPartition = 3
const fileSystemLabel = 'JANGADA'
const poolPartition = 4
const poolLabel = 'JANGADA-POOL'
const partitionNames = ['BIOS', 'EFI', fileSystemLabel, poolLabel] as const
/** A smaller disk needs its space for boot slots and container images. Its pool is a file. */
const poolDiskBytesMin = 16 * 2 ** 30

const partitionNamesOf = (bytes: number): readonly string[] =>
  partitionNames.slice(0, bytes < poolDiskBytesMin ? dataPartition : poolPartition)

/**
 * This mark is on the disk while the disk is being prepared. It is written first and removed last, so that a power cut
 * leaves a disk that can be prepared again. It lies between the partition table and the first partition.
 */
const mark = Buffer.alloc(4096)
mark.write('JANGADA is preparing this disk\n')
const markAt = mebibyte / 2

/** The two blocks after the mark decide which machine gets a disk that several can see (`claim`). */
const blockBytes = 4096
const contenderAt = markAt + blockBytes
const ownerAt = contenderAt + blockBytes
const claimPrefix = 'JANGADA-claim '

/**
 * All known file system and partition table signatures are within this many bytes of either end of a disk, or at
 * `copiesAt`.
 */
const endBytes = 4 * mebibyte
/** The offsets of backup superblocks: ext4 with 1 KiB blocks, ext4 with 4 KiB blocks, and btrfs. */
const copiesAt = [8 * mebibyte, 128 * mebibyte, 64 * mebibyte] as const
const copyBytes = 64 * 1024

/**
 * The MBR boot code that is used until GRUB replaces it. A BIOS boots any disk with a partition
 * table, and would hang without boot code. `int 0x18` tells the BIOS to try its next device, `int 0x19` restarts the
 * boot sequence, and a jump repeats both.
 */
const fallbackBootCode = Buffer.alloc(440)
fallbackBootCode.write('cd18cd19ebfa', 'hex')

export interface BlockDevicesOptions {
  /** If set, only these devices are listed, whatever their type. Tests use loop devices. */
  readonly names?: readonly string[]
}

export function systemBlockDevices({ names }: BlockDevicesOptions = {}): BlockDevices {
  return {
    list: async () => {
      const found = names ?? (await diskNames())
      return Promise.all(found.map(readDevice))
    },
    prepare,
    finish: (name) => withDevice(pathOf(name), constants.O_WRONLY, removeMark),
    mount,
    mountPool,
    mountReadOnly: async (name, directory) => {
      await makeDirectories(directory, 0o700)
      const device = partitionPath(name, dataPartition)
      // Even with `ro,noload`, ext4 releases the files that were deleted but still open at a power cut. The journal is
      // later replayed over these writes, which damages the file system. A read-only loop device blocks the writes.
      await runLocked(name, 'mount', '-t', 'ext4', '-o', 'ro,noload,loop', device, directory)
    },
    bind: async (from, to) => {
      await makeDurablePath(from, 0o700)
      await makeDirectories(to, 0o700)
      await run('mount', '--bind', from, to)
    },
    unmount: async (directory) => {
      await run('umount', directory)
    },
  }
}

const run = (program: string, ...args: readonly string[]): Promise<string> =>
  runCommand(program, args, { timeoutMs: commandMsMax })

/**
 * Runs a command under a lock that keeps udev away from the disk. Otherwise udev would reread the partition table
 * after each write, and the partitions would briefly disappear.
 */
const runLocked = (name: string, ...command: readonly string[]): Promise<string> =>
  run('flock', pathOf(name), ...command)

const pathOf = (name: string): string => `/dev/${name}`

/** Adds a `p` if the disk's name ends in a digit: `sda3`, but `nvme0n1p3`. */
const partitionPath = (name: string, partition: number): string =>
  `/dev/${name}${/\d$/.test(name) ? 'p' : ''}${partition}`

/**
 * Disks have a device of their own in sysfs. Loop devices, RAM disks, volume groups and RAIDs have none.
 * CD-ROM and floppy drives are left out, as are the individual paths of a multipath NVMe disk, such as `nvme0c1n1`.
 */
async function diskNames(): Promise<readonly string[]> {
  const found: string[] = []
  for (const name of await readdir('/sys/block')) {
    if (/^(sr|fd)\d|^nvme\d+c/.test(name)) continue
    const hasDevice = await realpath(`/sys/block/${name}/device`).catch(() => undefined)
    if (hasDevice !== undefined) found.push(name)
  }
  return found
}

const readSysfsNumber = async (name: string, file: string): Promise<number> =>
  Number(await readFile(path.join('/sys/block', name, file), 'utf8'))

/** The kernel counts sectors of 512 bytes, whatever the disk's real sector size. */
const sizeOf = async (name: string): Promise<number> => (await readSysfsNumber(name, 'size')) * 512

async function readDevice(name: string): Promise<BlockDevice> {
  const directory = await realpath(path.join('/sys/block', name))
  const bytes = await sizeOf(name)
  const isRemovable =
    (await readSysfsNumber(name, 'removable')) === 1 || /\/(usb\d|mmc_host)/.test(directory)
  return {
    name,
    bytes,
    isReadOnly: (await readSysfsNumber(name, 'ro')) === 1,
    isRemovable,
    isInStorageNetwork: isInStorageNetwork(directory, await nvmeTransports(name)),
    isRotational: (await readSysfsNumber(name, 'queue/rotational')) === 1,
    ...(await readContent(name, bytes)),
  }
}

/**
 * Whether the disk is attached over a network. The sysfs path of such a disk contains a remote port (Fibre Channel) or
 * a session (iSCSI), or its NVMe transport is not PCIe.
 */
export const isInStorageNetwork = (sysfsPath: string, transports: readonly string[]): boolean =>
  /\/(rport-|session)\d/.test(sysfsPath) || transports.some((transport) => transport !== 'pcie')

/** The transport of each controller of an NVMe disk. A multipath disk has several controllers. */
async function nvmeTransports(name: string): Promise<readonly string[]> {
  if (!name.startsWith('nvme')) return []
  const device = `/sys/block/${name}/device`
  const controllers = (await readdir(device)).filter((entry) => /^nvme\d+$/.test(entry))
  const read = async (directory: string): Promise<string> =>
    (await readFile(`${directory}/transport`, 'utf8').catch(() => 'unknown')).trim()
  const directories = controllers.map((controller) => `${device}/${controller}`)
  return Promise.all((directories.length > 0 ? directories : [device]).map(read))
}

type Content = Pick<BlockDevice, 'isInUse' | 'signatures' | 'hasUnknownData' | 'label'>

async function readContent(name: string, bytes: number): Promise<Content> {
  const isInUse = await isDeviceBusy(name)
  const unreadable = { isInUse, signatures: undefined, hasUnknownData: false, label: undefined }
  try {
    const output = await run('wipefs', '--json', '--no-act', pathOf(name))
    const found = JSON.parse(output) as { signatures?: readonly { type: string }[] }
    const signatures = (found.signatures ?? []).map(({ type }) => type)
    return await withDevice(pathOf(name), constants.O_RDONLY, async (disk) => {
      const isMarked = (await readBytes(disk, markAt, mark.length)).equals(mark)
      const label = isMarked
        ? await readUnfinishedLabel(name, disk, bytes, signatures)
        : await readLabel(name)
      const hasUnknownData = signatures.length === 0 && (await hasData(disk, bytes))
      return { isInUse, signatures, hasUnknownData, label }
    })
  } catch {
    // The disk is defective or has no medium. It is reported as a disk that cannot be read.
    return unreadable
  }
}

/**
 * An exclusive open fails if the disk or one of its partitions is mounted, is used for swap, or belongs to a volume
 * group or a RAID.
 */
async function isDeviceBusy(name: string): Promise<boolean> {
  try {
    await withDevice(pathOf(name), constants.O_RDONLY | constants.O_EXCL, async () => undefined)
    return false
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'EBUSY'
  }
}

async function withDevice<T>(
  device: string,
  flags: number,
  work: (disk: FileHandle) => Promise<T>,
): Promise<T> {
  const disk = await open(device, flags)
  try {
    return await work(disk)
  } finally {
    await disk.close()
  }
}

async function readBytes(disk: FileHandle, at: number, length: number): Promise<Buffer> {
  const { buffer, bytesRead } = await disk.read(Buffer.alloc(length), 0, length, at)
  return buffer.subarray(0, bytesRead)
}

async function hasData(disk: FileHandle, bytes: number): Promise<boolean> {
  const places = [
    [0, endBytes],
    [bytes - endBytes, endBytes],
    ...copiesAt.map((at) => [at, copyBytes] as const),
  ] as const
  for (const [at, length] of places) {
    if (at < 0 || at + length > bytes) continue
    if (!(await isZero(disk, at, length))) return true
  }
  return false
}

const isZero = async (disk: FileHandle, at: number, length: number): Promise<boolean> =>
  withoutClaims(await readBytes(disk, at, length), at).equals(Buffer.alloc(length))

/** A claim is not data: a power cut may leave one on an empty disk. `bytes` were read at the offset `at`. */
function withoutClaims(bytes: Buffer, at: number): Buffer {
  for (const start of at === 0 ? [contenderAt, ownerAt] : []) {
    const block = bytes.subarray(start, start + blockBytes)
    if (block.toString('latin1').startsWith(claimPrefix)) block.fill(0)
  }
  return bytes
}

/**
 * The label of a disk that has the mark. Undefined if the disk also has content that `prepare` did not write. That
 * happens if somebody installs another system after an interrupted `prepare`, because partitioning tools do not
 * overwrite the mark.
 */
async function readUnfinishedLabel(
  name: string,
  disk: FileHandle,
  bytes: number,
  signatures: readonly string[],
): Promise<DiskLabel | undefined> {
  if (!signatures.every((type) => type === 'gpt' || type === 'PMBR')) return undefined
  const hasTable = signatures.includes('gpt') && signatures.includes('PMBR')
  const isOurs = hasTable
    ? await hasOnlyOwnPartitions(name, partitionNamesOf(bytes))
    : await hasOnlyPartsOfOwnTable(disk, bytes)
  return isOurs ? { kind: 'unfinished' } : undefined
}

/** Whether both ends of the disk are blank, except for the sectors that `sgdisk` wrote before a power cut. */
async function hasOnlyPartsOfOwnTable(disk: FileHandle, bytes: number): Promise<boolean> {
  const blank = Buffer.alloc(sectorBytes)
  for (const [at, length] of erasedRanges(bytes)) {
    const range = await readBytes(disk, at, length)
    for (let offset = 0; offset < length; offset += sectorBytes) {
      const sector = range.subarray(offset, offset + sectorBytes)
      if (!sector.equals(blank) && !isSectorOfOwnTable(sector, partitionNamesOf(bytes)))
        return false
    }
  }
  return true
}

/** A protective MBR, a GPT header, or the entries of our partitions (UEFI specification, sections 5.2.3 and 5.3). */
function isSectorOfOwnTable(sector: Buffer, names: readonly string[]): boolean {
  const isProtectiveMbr = isBootSector(sector) && sector[450] === 0xee
  const nameOf = (entry: number): string =>
    sector.toString('utf16le', entry * 128 + 56, (entry + 1) * 128).replaceAll('\0', '')
  return (
    isProtectiveMbr ||
    sector.toString('latin1', 0, 8) === 'EFI PART' ||
    [0, 1, 2, 3].every((entry) => nameOf(entry) === (names[entry] ?? ''))
  )
}

const isBootSector = (sector: Buffer): boolean => sector[510] === 0x55 && sector[511] === 0xaa

/** Whether the disk has exactly the partitions that `prepare` creates, and they contain no foreign data. */
async function hasOnlyOwnPartitions(name: string, names: readonly string[]): Promise<boolean> {
  const partitions = await run('partx', '--noheadings', '--raw', '--output=NR,NAME', pathOf(name))
  if (partitions.trim() !== names.map((each, index) => `${index + 1} ${each}`).join('\n'))
    return false
  for (const [index, expected] of names.entries()) {
    const device = partitionPath(name, index + 1)
    const found = await probe(device)
    // If `PART_ENTRY_NAME` is missing, `blkid` could not read the partition, and the content is unknown.
    if (found.get('PART_ENTRY_NAME') !== expected) return false
    const isBlank = [...found.keys()].every((key) => /^(PART_ENTRY_.*|DEVNAME|)$/.test(key))
    const type = { [fileSystemLabel]: 'ext4', [poolLabel]: 'btrfs' }[expected]
    if (type !== undefined && found.get('TYPE') === type && found.get('LABEL') === expected)
      continue
    // The first block must also be all zeros, to rule out encrypted data, which can lack a signature. An interrupted
    // mkfs.ext4 passes this test, because it writes the first block last.
    const isZeroed = await withDevice(device, constants.O_RDONLY, (each) => isZero(each, 0, 4096))
    if (!isBlank || !isZeroed) return false
  }
  return true
}

/** Undefined when the disk does not have the layout that `prepare` creates. */
async function readLabel(name: string): Promise<DiskLabel | undefined> {
  const table = await probe(pathOf(name))
  if (table.get('PTTYPE') !== 'gpt') return undefined
  const partition = await probe(partitionPath(name, dataPartition))
  const names = [partition.get('LABEL'), partition.get('PART_ENTRY_NAME')]
  if (names.some((each) => each !== fileSystemLabel)) return undefined
  const first = await probe(partitionPath(name, 1))
  const id = (text: string | undefined): string => text?.replaceAll('-', '') ?? ''
  return {
    kind: 'complete',
    clusterId: id(table.get('PTUUID')),
    machineId: id(partition.get('PART_ENTRY_UUID')),
    diskId: id(partition.get('UUID')),
    preparedMs: Number.parseInt(id(first.get('PART_ENTRY_UUID')), 16) || 0,
  }
}

/** The tags that `blkid` reads from the device itself, without its cache. Empty when it finds nothing. */
async function probe(device: string): Promise<ReadonlyMap<string, string>> {
  // Exit code 2 means that blkid has found nothing, and 8 that signatures contradict each other.
  const script = 'blkid --probe --output export "$1" || case $? in 2 | 8) ;; *) exit 1 ;; esac'
  const output = await run('sh', '-c', script, 'sh', device)
  const lines = output.split('\n').map((line) => line.split('='))
  return new Map(lines.map(([key = '', ...value]) => [key, value.join('=')]))
}

const uuidText = (hex: string): string =>
  hex.replace(/^(.{8})(.{4})(.{4})(.{4})(.{12})$/, '$1-$2-$3-$4-$5')

async function prepare(
  name: string,
  { clusterId, machineId, preparedMs, replaces }: Parameters<BlockDevices['prepare']>[1],
): Promise<void> {
  const [bios, efi, data] = partitionNames
  const bytes = await sizeOf(name)
  const hasPool = bytes >= poolDiskBytesMin
  const flags = constants.O_RDWR | constants.O_EXCL
  await withDevice(pathOf(name), flags, async (disk) => {
    await claim(name, machineId, replaces)
    await eraseEnds(disk, bytes)
  })
  await runLocked(
    name,
    'sgdisk',
    `--disk-guid=${uuidText(clusterId)}`,
    // In bytes, so that the layout is the same with sectors of 4096 bytes.
    '--new=1:1M:+1M',
    '--typecode=1:ef02',
    `--change-name=1:${bios}`,
    `--partition-guid=1:${uuidText(preparedMs.toString(16).padStart(32, '0'))}`,
    '--new=2:0:+64M',
    '--typecode=2:ef00',
    `--change-name=2:${efi}`,
    `--new=3:0:${hasPool ? `+${Math.floor(bytes / 2 / mebibyte)}M` : 0}`,
    '--typecode=3:8300',
    `--change-name=3:${data}`,
    `--partition-guid=3:${uuidText(machineId)}`,
    ...(hasPool ? ['--new=4:0:0', '--typecode=4:8300', `--change-name=4:${poolLabel}`] : []),
    pathOf(name),
  )
  const escaped = [...fallbackBootCode].map((byte) => `\\${byte.toString(8)}`).join('')
  const writeBootCode = `printf '${escaped}' | dd of="$1" conv=notrunc,fsync status=none`
  await runLocked(name, 'sh', '-c', writeBootCode, 'sh', pathOf(name))
  // The kernel may have kept the old partitions if a program such as udev had the disk open.
  await runLocked(name, 'partx', '--update', pathOf(name))
  // Without this check, mkfs.ext4 would create a file if the partition were missing.
  await runLocked(name, 'test', '-b', partitionPath(name, dataPartition))
  const ext4Options = [
    '-q',
    '-F',
    ['-L', fileSystemLabel],
    ['-m', '1'],
    ['-e', 'remount-ro'],
    // GRUB 2.06 cannot read a file system with these two features.
    ['-O', '^metadata_csum_seed,^orphan_file'],
  ].flat()
  await runLocked(name, 'mkfs.ext4', ...ext4Options, partitionPath(name, dataPartition))
  const pool = partitionPath(name, poolPartition)
  // The node refuses a pool with `no-holes` (`platform/volumes/pool.ts`).
  const btrfsOptions = ['-q', '-f', '-L', poolLabel, '-O', '^no-holes']
  if (hasPool) await runLocked(name, 'mkfs.btrfs', ...btrfsOptions, pool)
}

/**
 * Rejects if another machine has claimed the disk, as on a shared SAS enclosure or virtual disk. At most one machine
 * passes, whatever the timing: it has found no owner, and no contender has come after it. The claim stays on the disk,
 * and ends only when an operator allows erasing the disk id `replaces`. Source: Lamport, "A Fast Mutual Exclusion
 * Algorithm" (the splitter).
 */
async function claim(name: string, machineId: string, replaces = ''): Promise<void> {
  // Direct I/O, because this machine's cache does not have the writes of others.
  const dd = (script: string, at: number, text = ''): Promise<string> =>
    run('sh', '-c', script, 'sh', pathOf(name), String(at / blockBytes), text)
  const write = (at: number): Promise<string> =>
    dd(
      `printf %s "$3" | dd of="$1" bs=${blockBytes} seek="$2" iflag=fullblock oflag=direct conv=sync,notrunc,fsync status=none`,
      at,
      `${claimPrefix}${machineId} ${replaces}`,
    )
  const readRival = async (at: number) => {
    const text = await dd(
      `dd if="$1" bs=${blockBytes} skip="$2" count=1 iflag=direct status=none`,
      at,
    )
    const [, machine, replaced] = new RegExp(`^${claimPrefix}(\\w+) (\\w*)`).exec(text) ?? []
    return machine === undefined || machine === machineId ? undefined : { machine, replaced }
  }
  await write(contenderAt)
  let rival = await readRival(ownerAt)
  // An owner that replaced something else has created the very disk that may be erased.
  if (rival === undefined || (replaces !== '' && rival.replaced !== replaces)) {
    await write(ownerAt)
    rival = await readRival(contenderAt)
  }
  if (rival !== undefined)
    throw new Error(`machine ${rival.machine} has claimed it, and may share it with this one`)
}

/** Covers partition 1 and the beginning of partition 2. */
const loadersRange = [ownerAt + blockBytes, endBytes - ownerAt - blockBytes] as const

/**
 * The ranges that `prepare` zeroes: both ends of the disk, except for the mark and the claims. The partition table
 * comes last, so that a power failure at any point leaves the disk either with our partitions or blank.
 */
const erasedRanges = (bytes: number): readonly (readonly [at: number, length: number])[] => [
  loadersRange,
  [bytes - endBytes, endBytes],
  [0, markAt],
]

/**
 * Writes the mark, and then overwrites all old signatures with zeros. On a previously used disk, GRUB is erased before
 * the mark is written. Otherwise GRUB would look like foreign data on a marked disk, and the disk could be neither used
 * nor erased after a power cut.
 */
async function eraseEnds(disk: FileHandle, bytes: number): Promise<void> {
  const write = async (at: number, content: Buffer): Promise<void> => {
    await disk.write(content, 0, content.length, at)
    await disk.sync()
  }
  const erase = (at: number, length: number): Promise<void> => write(at, Buffer.alloc(length))
  if (isBootSector(await readBytes(disk, 0, sectorBytes))) {
    await write(0, fallbackBootCode)
    await erase(...loadersRange)
  }
  await write(markAt, mark)
  for (const range of erasedRanges(bytes)) await erase(...range)
}

async function removeMark(disk: FileHandle): Promise<void> {
  await disk.write(Buffer.alloc(mark.length), 0, mark.length, markAt)
  await disk.sync()
}

async function mount(name: string, directory: string): Promise<void> {
  const device = partitionPath(name, dataPartition)
  // With -p, e2fsck repairs only what needs no decision. Its exit code 1 means that it repaired something.
  await runLocked(name, 'sh', '-c', 'e2fsck -p "$1" || [ $? = 1 ]', 'sh', device)
  await makeDirectories(directory, 0o700)
  await runLocked(name, 'mount', '-t', 'ext4', device, directory)
}

async function mountPool(name: string, directory: string, link: string): Promise<void> {
  const device = partitionPath(name, poolPartition)
  if ((await probe(device)).get('PART_ENTRY_NAME') !== poolLabel) return
  await makeDirectories(directory, 0o700)
  await makeDurablePath(path.dirname(link), 0o700)
  const script = '[ -L "$2" ] || { ln -sT "$1" "$2" && sync "${2%/*}"; }'
  await run('sh', '-c', script, 'sh', directory, link)
  await runLocked(name, 'mount', '-t', 'btrfs', '-o', 'noatime,flushoncommit', device, directory)
}
