/**
 * Implements `ports/Disk` with a directory of the machine. Calls go to libuv's thread pool: on a busy disk a
 * synchronous fdatasync blocks for hundreds of milliseconds, and would delay the heartbeats. Small writes to
 * a disk that is not busy are the exception (`SyncWritePolicy`).
 */
import { constants, writeSync } from 'node:fs'
import { mkdir, open, readdir, readFile, rename, rm, stat, statfs } from 'node:fs/promises'
import type { FileHandle } from 'node:fs/promises'
import path from 'node:path'
import { assert } from '../../base/assert.ts'
import { DiskError } from '../../ports/files/disk.ts'
import type { Disk, DiskFile } from '../../ports/files/disk.ts'
import { SyncWritePolicy } from './sync-write-policy.ts'
import { ifMissing } from './missing.ts'

/**
 * Zeros are written in pieces of this size. Larger pieces would slow down later writes: newer kernels cache each piece
 * as one folio, and ext4 then visits all blocks of the folio for each small write to it.
 */
const zeroChunkBytes = 128 * 1024

/** Only root may read the files: the directory holds keys and the cluster's state. */
const fileMode = 0o600
const directoryMode = 0o700

/** The disk rooted at `root`, an absolute path. `makeDirectory('')` creates the root itself. */
export function directoryDisk(root: string): Disk {
  assert(path.isAbsolute(root), 'the root of a disk is an absolute path')
  const resolve = (relative: string): string => {
    assert(staysInside(relative), 'a path on a disk is relative and stays in its directory')
    return path.join(root, relative)
  }
  return {
    open: async (name, options) => {
      const flags = options.create
        ? constants.O_RDWR | constants.O_CREAT | constants.O_EXCL
        : constants.O_RDWR
      const handle = await withDiskError('open', name, () => open(resolve(name), flags, fileMode))
      return new DirectoryFile(name, handle)
    },
    readFile: async (name) =>
      withDiskError('read', name, async () => await readFile(resolve(name))),
    list: (name) =>
      withDiskError('list', name, async () => {
        const names = (await readdir(resolve(name)).catch(ifMissing)) ?? []
        return names.toSorted()
      }),
    exists: (name) =>
      withDiskError(
        'read',
        name,
        async () => (await stat(resolve(name)).catch(ifMissing)) !== undefined,
      ),
    makeDirectory: (name) =>
      withDiskError('create directory', name, async () => {
        await mkdir(resolve(name), { recursive: true, mode: directoryMode })
      }),
    rename: (from, to) => withDiskError('rename', from, () => rename(resolve(from), resolve(to))),
    remove: (name) =>
      withDiskError('remove', name, () => rm(resolve(name), { recursive: true, force: true })),
    syncDirectory: (name) =>
      withDiskError('sync directory', name, () => syncDirectory(resolve(name))),
    freeBytes: () =>
      withDiskError('read', '', async () => {
        const { bavail, bsize } = await statfs(root)
        return bavail * bsize
      }),
  }
}

/** Opens a file at any path for reading only; writes to it fail. Rejects with a `DiskError`. */
export async function openForReading(file: string): Promise<DiskFile> {
  const handle = await withDiskError('open', file, () => open(file, constants.O_RDONLY))
  return new DirectoryFile(file, handle)
}

/**
 * Node ends the process when it collects an open `FileHandle`. A forgotten file is a bug, but it has damaged nothing,
 * and is most likely after a failure of the disk. So this registry keeps each handle until it has closed it.
 */
const forgottenFiles = new FinalizationRegistry<{ name: string; handle: FileHandle }>(
  ({ name, handle }) => {
    process.emitWarning(`${name} was not closed, which is a bug in Jangada`)
    handle.close().catch(() => undefined)
  },
)

class DirectoryFile implements DiskFile {
  readonly path: string
  readonly #handle: FileHandle
  readonly #syncWrites = new SyncWritePolicy()

  constructor(name: string, handle: FileHandle) {
    this.path = name
    this.#handle = handle
    forgottenFiles.register(this, { name, handle }, this)
  }

  read(offset: number, length: number): Promise<Uint8Array> {
    return withDiskError('read', this.path, async () => {
      const bytes = new Uint8Array(length)
      let filled = 0
      while (filled < length) {
        const { bytesRead } = await this.#handle.read(
          bytes,
          filled,
          length - filled,
          offset + filled,
        )
        if (bytesRead === 0) break
        filled += bytesRead
      }
      return bytes.subarray(0, filled)
    })
  }

  write(offset: number, bytes: Uint8Array): Promise<void> {
    return withDiskError('write', this.path, async () => {
      const fromMs = performance.now()
      // Only the handle's own methods report a closed file as an error of the system.
      const isClosed = this.#handle.fd < 0
      if (isClosed || !this.#syncWrites.mayWriteSynchronously(bytes.length, fromMs)) {
        await this.#writeAll(offset, bytes)
        return
      }
      this.#writeSynchronously(offset, bytes)
      const nowMs = performance.now()
      this.#syncWrites.recordSynchronousWrite(nowMs - fromMs, nowMs)
    })
  }

  /**
   * Writes zeros, because Node has no fallocate. This really allocates the blocks, so that a later fdatasync
   * has no metadata to flush.
   */
  allocate(length: number): Promise<void> {
    return withDiskError('allocate', this.path, async () => {
      let at = (await this.#handle.stat()).size
      const zeros = new Uint8Array(Math.max(0, Math.min(zeroChunkBytes, length - at)))
      while (at < length) {
        const piece = zeros.subarray(0, Math.min(zeros.length, length - at))
        await this.#writeAll(at, piece)
        at += piece.length
      }
    })
  }

  truncate(length: number): Promise<void> {
    return withDiskError('truncate', this.path, () => this.#handle.truncate(length))
  }

  size(): Promise<number> {
    return withDiskError('read', this.path, async () => (await this.#handle.stat()).size)
  }

  sync(): Promise<void> {
    return withDiskError('sync', this.path, async () => {
      const fromMs = performance.now()
      this.#syncWrites.syncStarted()
      await this.#handle.datasync()
      this.#syncWrites.syncEnded(performance.now() - fromMs)
    })
  }

  close(): Promise<void> {
    forgottenFiles.unregister(this)
    return withDiskError('close', this.path, () => this.#handle.close())
  }

  #writeSynchronously(offset: number, bytes: Uint8Array): void {
    const { fd } = this.#handle
    let done = 0
    while (done < bytes.length) {
      done += writeSync(fd, bytes, done, bytes.length - done, offset + done)
    }
  }

  /**
   * Repeats write(2) until all bytes are written: one call may write only some of them, for example just
   * before the disk is full.
   */
  async #writeAll(offset: number, bytes: Uint8Array): Promise<void> {
    let done = 0
    while (done < bytes.length) {
      const remaining = bytes.length - done
      const { bytesWritten } = await this.#handle.write(bytes, done, remaining, offset + done)
      done += bytesWritten
    }
  }
}

export async function syncDirectory(absolute: string): Promise<void> {
  const handle = await open(absolute, constants.O_RDONLY | constants.O_DIRECTORY)
  try {
    await handle.sync()
  } finally {
    await handle.close()
  }
}

/**
 * Like `makeDurableDirectory`, for a path outside of a `Disk`. It syncs only the parents of the directories that it
 * creates: other ancestors may be unreadable, or on a file system that cannot sync.
 */
export async function makeDurablePath(directory: string, mode = directoryMode): Promise<void> {
  const absolute = path.resolve(directory)
  const firstCreated = await mkdir(absolute, { recursive: true, mode })
  if (firstCreated === undefined) return
  for (let each = absolute; each.startsWith(firstCreated); each = path.dirname(each)) {
    await syncDirectory(path.dirname(each))
  }
}

function staysInside(relative: string): boolean {
  return !relative.startsWith('/') && !relative.split('/').includes('..')
}

/** Runs `work`. A system error becomes a `DiskError` with the same error code. */
async function withDiskError<T>(
  operation: string,
  name: string,
  work: () => Promise<T>,
): Promise<T> {
  try {
    return await work()
  } catch (error) {
    if (!isSystemError(error)) throw error
    // Syncing a directory begins with opening it. A failed open loses no data, so it is not a sync failure.
    const isSyncFailure = operation.startsWith('sync') && error.syscall !== 'open'
    throw new DiskError(
      error.code,
      `cannot ${operation} ${name === '' ? '.' : name}`,
      error,
      isSyncFailure,
    )
  }
}

/**
 * Errors that Node itself raises for an invalid call also have a code (`ERR_…`), but they are not disk errors.
 */
function isSystemError(error: unknown): error is Error & { code: string; syscall?: unknown } {
  if (!(error instanceof Error) || !('code' in error)) return false
  return typeof error.code === 'string' && !error.code.startsWith('ERR_')
}
