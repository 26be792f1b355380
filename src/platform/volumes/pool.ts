/**
 * Creates, mounts and grows the pool (docs/reference/volume-pool.md). Its path is always `pool` in the store's directory. That is the
 * mount point of the file `pool.img`, a subvolume of the engine's own file system, or a link to a subvolume elsewhere.
 */
import { existsSync, readFileSync, statfsSync, type StatsFs } from 'node:fs'
import { open, realpath, stat, statfs, symlink } from 'node:fs/promises'
import path from 'node:path'
import { KeyedQueues } from '../../base/concurrency/keyed-queues.ts'
import { JangadaError } from '../../base/errors.ts'
import type { PoolFault } from '../../base/units/volume-policy.ts'
import { Area, exists, makeDirectory, syncFile } from './area.ts'
import { reserveOf, type Usage } from './reserve.ts'
import { requireProgram, runScript } from './scripts.ts'
import { ifMissing } from '../files/missing.ts'
import { firstLine, readKernelFile } from '../host/kernel-files.ts'
import { detectFileSystemFailure } from '../host/limits.ts'

const mebibyte = 2 ** 20
const btrfsMagic = 0x9123683e
/** The place of the file system's UUID in the first superblock. */
const uuidOffset = 0x10020
const fileBytesMin = 256 * mebibyte
const roomBytesMin = 512 * mebibyte
/** Many programs ask for a few GiB before they write, and so would never make the file grow. */
const usualRoomBytes = 4096 * mebibyte
/** A container can fill the smallest room in about a second. */
const checkEveryMs = 500
const retryMs = 10_000
const syncEveryMs = 60_000
const refillEveryMs = 3_600_000

/**
 * The mount frees its loop device when it ends. Discards would give the file's reserved space away. Without
 * `flushoncommit`, a snapshot can have a renamed file without its data.
 *
 * Before btrfs refuses a large `fallocate`, it assigns all free space to data. So the balance replaces the 8 MiB that mkfs
 * gives to metadata with a chunk of full size.
 *
 * If the file is on btrfs itself, only `+C` makes writes use the space that it has reserved.
 */
const mountScript = `cd "$1"; is_new=
if [ ! -e pool.img ]; then
  rm -f pool.new
  (umask 077; : >pool.new)
  chattr +C pool.new 2>/dev/null || true
  fallocate -l "$2" pool.new
  mkfs.btrfs -q -K -m single -O ^no-holes pool.new >/dev/null
  sync pool.new; mv pool.new pool.img; sync .; is_new=1
fi
mkdir -p pool
mountpoint -q pool || mount -t btrfs -o loop,noatime,nodiscard,flushoncommit "$1/pool.img" "$1/pool"
[ -z "$is_new" ] || btrfs balance start -m pool || true`

const growScript = `fallocate -l "$2" "$1/pool.img"; sync "$1/pool.img"
losetup -c "$(findmnt -fno SOURCE "$1/pool")"
btrfs filesystem resize max "$1/pool"`

const featuresScript = `device=$(findmnt -vno SOURCE -T "$1" | tail -n 1)
exec btrfs inspect-internal dump-super "$device"`

export interface PoolOptions {
  /** A directory on btrfs for a pool that does not exist yet. */
  readonly poolDirectory?: string | undefined
  /** The free space that containers see at least, in a pool that is a file. */
  readonly poolRoomBytes?: number | undefined
  readonly signal: AbortSignal
}

/**
 * The file grows when less than `min` bytes are free in it, until `max` are. `freeBytes` includes the space into which it
 * can grow. By default, the file stays a quarter empty, and leaves most of that space to images and other volumes.
 */
export function roomOf({ usedBytes, freeBytes }: Usage, wanted: number | undefined) {
  const usual = Math.min(Math.max(usualRoomBytes, usedBytes / 3), freeBytes / 4)
  const min = Math.max(roomBytesMin, wanted ?? usual)
  return { min, max: min + Math.max(roomBytesMin, min / 4) }
}

export class Pool extends Area {
  readonly #home: string
  readonly #file: string
  readonly #named: string | undefined
  readonly #roomBytes: number | undefined
  readonly #signal: AbortSignal
  readonly #turns = new KeyedQueues()
  #timer: NodeJS.Timeout | undefined
  #growsAfterMs = 0
  #refillsAfterMs = 0
  #syncsAfterMs = 0
  /** The kernel's count of the bytes that are still in the page cache. */
  #counterFile: string | undefined
  /** The pool exists, and may get data. */
  #isChecked = false

  constructor(home: string, { poolDirectory, poolRoomBytes, signal }: PoolOptions) {
    super(path.join(home, 'pool'), true)
    this.#home = home
    this.#file = path.join(home, 'pool.img')
    this.#named = poolDirectory
    this.#roomBytes = poolRoomBytes
    this.#signal = signal
  }

  /** Mounts the pool, and makes room for `bytes` more if it can. Undefined if there is no pool. */
  open(bytes = 0): Promise<Usage | undefined> {
    return this.#turns.run('', async () => {
      if (await exists(this.#file)) return this.#openFile(bytes)
      if (!(await exists(this.path))) return undefined
      await requireBtrfs(this.path)
      return usageOf(await statfs(this.path))
    })
  }

  /** Makes a test write, because a btrfs that the kernel has shut down is not marked read-only. */
  async findFault(): Promise<PoolFault | undefined> {
    const code = await detectFileSystemFailure(this.path, true)
    if (code !== undefined) return code === 'EROFS' ? 'MountedReadOnly' : 'Unusable'
    if (await isBtrfs(this.path)) {
      await this.#awaitDisk()
      return (await this.#isFileDeleted()) ? 'FileDeleted' : undefined
    }
    return this.open().then(
      () => undefined,
      () => 'Unusable',
    )
  }

  /** The loop device keeps a deleted file until the pool is unmounted. */
  async #isFileDeleted(): Promise<boolean> {
    if (await exists(this.#file)) return false
    const mountPoint = (await realpath(this.path)).replaceAll(' ', '\\040')
    const mounts = (await readKernelFile('/proc/self/mountinfo')).split('\n')
    const mount = mounts.findLast((line) => line.split(' ')[4] === mountPoint)
    const device = / - btrfs \/dev\/(loop\d+) /.exec(mount ?? '')?.[1]
    if (device === undefined) return false
    const backingFile = await firstLine(`/sys/block/${device}/loop/backing_file`)
    return backingFile?.endsWith(' (deleted)') === true
  }

  /** The test write reaches only the cache. If the sync meets a disk error, the next test write fails. */
  async #awaitDisk(): Promise<void> {
    const nowMs = performance.now()
    if (nowMs < this.#syncsAfterMs) return
    this.#syncsAfterMs = nowMs + syncEveryMs
    await syncFile(this.path).catch(() => {})
  }

  /** Also rejects for an existing pool from which copies could be wrong. */
  create(): Promise<void> {
    return this.#turns.run('', async () => {
      await requireProgram('btrfs', 'btrfs-progs')
      if (await exists(this.#file)) return
      if (await exists(this.path)) {
        if (!this.#isChecked) await requireSuitable(this.path)
        this.#isChecked = true
        return
      }
      await makeDirectory(this.#home)
      if (this.#named !== undefined) {
        await requireSuitable(this.#named)
        const subvolume = path.join(this.#named, 'jangada-pool')
        if (!(await exists(subvolume))) await createSubvolume(subvolume)
        await symlink(subvolume, this.path)
      } else if (await isSuitable(this.#home)) await createSubvolume(this.path)
      else {
        const { freeBytes } = await spareSpaceOf(this.#home)
        requireSpace(fileBytesMin, freeBytes, this.#home)
        const room = roomOf({ usedBytes: 0, freeBytes }, this.#roomBytes)
        await this.#mount(wholeMebibytes(Math.min(room.max, freeBytes)))
      }
      await syncFile(this.#home)
    })
  }

  async #mount(bytes: number): Promise<void> {
    const args = [this.#home, String(bytes)]
    await runScript({ what: 'mount the pool', text: mountScript, args })
  }

  async #openFile(bytes: number): Promise<Usage> {
    const file = await stat(this.#file)
    const top = await stat(this.path).catch(ifMissing)
    if (top === undefined || top.dev === (await stat(this.#home)).dev) await this.#mount(0)
    this.#counterFile ??= await counterFileOf(this.#file)
    const inside = this.#usage()
    const outside = await spareSpaceOf(this.#home)
    const free = inside.freeBytes
    const whole = { ...inside, freeBytes: free + outside.freeBytes }
    const room = roomOf(whole, this.#roomBytes)
    this.#watch(room.min)
    // The file never shrinks, so it must not grow for data that cannot fit.
    const left = free - (bytes <= whole.freeBytes - reserveOf(whole) ? bytes : 0)
    const more = left < room.min ? wholeMebibytes(Math.min(room.max - left, outside.freeBytes)) : 0
    // `fstrim` punches holes into the file. On a file system that compresses, they cannot be filled.
    const holes = file.size - file.blocks * 512
    const nowMs = performance.now()
    const refills = holes > 0 && holes <= outside.freeBytes && nowMs >= this.#refillsAfterMs
    if (refills) this.#refillsAfterMs = nowMs + refillEveryMs
    if ((more >= 16 * mebibyte || refills) && nowMs >= this.#growsAfterMs) {
      const args = [this.#home, String(file.size + more)]
      await runScript({ what: 'grow the pool', text: growScript, args }).catch(() => {
        this.#growsAfterMs = performance.now() + retryMs
      })
    }
    const growth = performance.now() >= this.#growsAfterMs ? outside.freeBytes : 0
    return { ...inside, freeBytes: free + growth }
  }

  /** Reads only the kernel's memory. `statfs` does not count cached data, which can be more than the whole pool. */
  #usage(): Usage {
    const { usedBytes, freeBytes } = usageOf(statfsSync(this.path))
    const file = this.#counterFile ?? ''
    const cached = Math.min(freeBytes, existsSync(file) ? Number(readFileSync(file, 'utf8')) : 0)
    return { usedBytes: usedBytes + cached, freeBytes: freeBytes - cached }
  }

  /** After a failure, the next `open` starts the watch again. */
  #watch(room: number): void {
    const check = async (): Promise<void> => {
      if (this.#signal.aborted) return
      if (this.#usage().freeBytes < room) await this.open()
      else this.#watch(room)
    }
    clearTimeout(this.#timer)
    this.#timer = setTimeout(() => void check().catch(() => {}), checkEveryMs).unref()
  }
}

async function counterFileOf(image: string): Promise<string> {
  await using file = await open(image)
  const { buffer } = await file.read(Buffer.alloc(16), 0, 16, uuidOffset)
  const uuid = buffer.toString('hex').replace(/(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-')
  return `/sys/fs/btrfs/${uuid}/allocation/data/bytes_may_use`
}

const wholeMebibytes = (bytes: number): number => Math.floor(bytes / mebibyte) * mebibyte

const isBtrfs = async (directory: string): Promise<boolean> =>
  (await statfs(directory).catch(ifMissing))?.type === btrfsMagic

async function requireBtrfs(directory: string): Promise<void> {
  if (await isBtrfs(directory)) return
  throw new JangadaError('JGD_COMMAND_FAILED', `${directory} is not on a btrfs file system`, {
    hint: 'mount the file system of the pool: `jangada docs volume-pool`',
  })
}

/** With the feature `no-holes`, `btrfs send` can miss a new hole (findings/btrfs-send-misses-a-hole.sh). */
async function requireSuitable(directory: string): Promise<void> {
  await requireBtrfs(directory)
  const what = `read the features of ${directory}`
  const superblock = await runScript({ what, text: featuresScript, args: [directory] })
  if (!/\bNO_HOLES\b/.test(superblock)) return
  const message = `${directory} is on a btrfs with the feature no-holes, from which copies can be wrong`
  throw new JangadaError('JGD_COMMAND_FAILED', message, {
    hint: 'give the pool a file system made with `mkfs.btrfs -O ^no-holes`: `jangada docs volume-pool`',
  })
}

const isSuitable = (directory: string): Promise<boolean> =>
  requireSuitable(directory).then(
    () => true,
    () => false,
  )

export async function createSubvolume(directory: string): Promise<void> {
  const text = 'umask 077; btrfs subvolume create "$1"'
  await runScript({ what: 'create a subvolume', text, args: [directory], isUnprivileged: true })
}

export const usageOf = ({ blocks, bfree, bavail, bsize }: StatsFs): Usage => ({
  usedBytes: (blocks - bfree) * bsize,
  freeBytes: bavail * bsize,
})

/** Leaves a tenth of the file system to the rest of the machine, so that no disk pressure arises. */
export async function spareSpaceOf(directory: string): Promise<Usage> {
  const { usedBytes, freeBytes } = usageOf(await statfs(directory))
  const reserve = (usedBytes + freeBytes) / 10
  return { usedBytes, freeBytes: wholeMebibytes(Math.max(0, freeBytes - reserve)) }
}

export function requireSpace(bytes: number, freeBytes: number, directory: string): void {
  if (bytes <= freeBytes) return
  const needed = Math.ceil(bytes / mebibyte)
  const free = Math.floor(freeBytes / mebibyte)
  const message = `${directory} has room for ${free} MiB, but ${needed} MiB are needed`
  throw new JangadaError('JGD_VOLUME_NO_SPACE', message)
}
