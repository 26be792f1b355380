/**
 * Real ext4 file systems whose disks can fail. Each file system is stored in a file, and mounted through a loop device
 * in the test's own mount namespace. The kernel removes the mounts and loop devices when the last process of the
 * namespace ends.
 */
import { spawnSync } from 'node:child_process'
import { mkdirSync, mkdtempSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'

const ownMountsVariable = 'JANGADA_TEST_OWN_MOUNTS'

/**
 * Runs `file` again in a new mount namespace, and exits with its exit code. Does nothing if this process is
 * already in that namespace.
 */
export function restartInOwnMountNamespace(file: string): void {
  if (process.env[ownMountsVariable] === '1') return
  const { status } = spawnSync(
    'unshare',
    ['--mount', '--propagation', 'private', process.execPath, file, ...process.argv.slice(2)],
    { stdio: 'inherit', env: { ...process.env, [ownMountsVariable]: '1' } },
  )
  process.exit(status ?? 1)
}

export function run(command: string, ...args: readonly string[]): string {
  const { status, stdout, stderr, error } = spawnSync(command, args, { encoding: 'utf8' })
  if (status === 0) return stdout
  throw new Error(`${command} ${args.join(' ')}: ${error?.message ?? stderr}`)
}

export interface LoopDiskOptions {
  readonly megabytes: number
  /**
   * The space available to the backing file. If this is less than `megabytes`, syncs fail
   * although the file system has free space.
   */
  readonly backingMegabytes?: number
}

export class LoopDisk {
  /** The mount point. */
  readonly directory: string
  readonly #parent: string
  readonly #image: string
  readonly #isOnTmpfs: boolean

  constructor({ megabytes, backingMegabytes }: LoopDiskOptions) {
    this.#parent = mkdtempSync(path.join(tmpdir(), 'jangada-loop-'))
    this.directory = path.join(this.#parent, 'mounted')
    const backing = path.join(this.#parent, 'backing')
    for (const each of [this.directory, backing]) mkdirSync(each)
    this.#isOnTmpfs = backingMegabytes !== undefined
    if (this.#isOnTmpfs)
      run('mount', '-t', 'tmpfs', '-o', `size=${backingMegabytes}M`, 'none', backing)
    this.#image = path.join(backing, 'image')
    writeFileSync(this.#image, '')
    truncateSync(this.#image, megabytes * 1024 * 1024)
    // A failed write of the journal would make the file system read-only, sometimes before any sync has failed.
    const stayWritable = this.#isOnTmpfs ? ['-O', '^has_journal', '-e', 'continue'] : []
    const initialize = ['-E', 'lazy_itable_init=0,lazy_journal_init=0']
    run('mkfs.ext4', '-q', ...initialize, ...stayWritable, this.#image)
    this.mount()
  }

  /** Mounts the file system. After `shutdown`, ext4 then replays its journal, as after a power loss. */
  mount(...options: readonly string[]): void {
    run('mount', '-o', ['loop', ...options].join(','), this.#image, this.directory)
  }

  /** Fails if a process has an open file in the file system. */
  unmount(): void {
    run('umount', this.directory)
  }

  /**
   * From now on every call fails with EIO, and unsynced data is lost. This is the closest simulation of a
   * power loss that a file system offers (EXT4_IOC_SHUTDOWN without flushing the journal).
   */
  shutdown(): void {
    run('xfs_io', '-x', '-c', 'shutdown', this.directory)
  }

  /** Puts the file system into the state that follows an internal ext4 error. */
  abort(): void {
    run('mount', '-o', 'remount,abort', this.directory)
  }

  /** Fills the free space. Returns a function that frees it again. */
  fill(): () => void {
    const file = path.join(this.directory, 'everything-else')
    spawnSync('dd', ['if=/dev/zero', `of=${file}`, 'bs=64k', 'conv=fsync'], { stdio: 'ignore' })
    return () => rmSync(file)
  }

  remove(): void {
    spawnSync('umount', [this.directory])
    if (this.#isOnTmpfs) spawnSync('umount', [path.dirname(this.#image)])
    rmSync(this.#parent, { recursive: true, force: true })
  }
}
