/**
 * One directory of files. Paths are relative, use `/`, and never leave the directory.
 *
 * A write is durable once `sync` of its file has resolved. A created, renamed or removed name is durable once
 * `syncDirectory` of its directory has resolved. There is no other guarantee: after a crash an unsynced write
 * may be there, partly there, or not there.
 *
 * Every failure rejects with a `DiskError`. Callers never retry a failed write or sync, because the kernel
 * may have dropped the pages (PostgreSQL's fsync post-mortem of 2018).
 */
export interface Disk {
  /**
   * Opens a file for reading and writing. With `create`, the file must not exist yet. The caller must close it, also after
   * a failure: use `withFile`, or `closeOnFailure` for a file that stays open.
   */
  open(path: string, options: { create: boolean }): Promise<DiskFile>
  readFile(path: string): Promise<Uint8Array>
  /** The names in `path`, sorted. Empty when the directory is absent. */
  list(path: string): Promise<readonly string[]>
  exists(path: string): Promise<boolean>
  /**
   * Also creates missing parents. It syncs nothing: use `makeDurableDirectory` if the directory must survive a power
   * cut.
   */
  makeDirectory(path: string): Promise<void>
  rename(from: string, to: string): Promise<void>
  /** Removes a file, or a directory with its contents. Does nothing when `path` is absent. */
  remove(path: string): Promise<void>
  syncDirectory(path: string): Promise<void>
  /** The number of bytes that can still be written. */
  freeBytes(): Promise<number>
}

export interface DiskFile {
  readonly path: string
  /** The bytes from `offset`: `length` bytes, or fewer at the end of the file. */
  read(offset: number, length: number): Promise<Uint8Array>
  write(offset: number, bytes: Uint8Array): Promise<void>
  /** Reserves space for the file up to `length`. The reserved bytes read as zero. */
  allocate(length: number): Promise<void>
  truncate(length: number): Promise<void>
  size(): Promise<number>
  /** Calls fdatasync. */
  sync(): Promise<void>
  /** A sync that has begun still finishes. Later writes and syncs reject with `EBADF`. */
  close(): Promise<void>
}

export class DiskError extends Error {
  override readonly name = 'DiskError'
  /** The name of the system's error: `ENOSPC`, `EIO`, `ENOENT`, `EROFS`, … */
  readonly reason: string
  /** A sync failed: earlier writes may be lost even though reads still return them. */
  readonly isSyncFailure: boolean

  constructor(reason: string, message: string, cause?: unknown, isSyncFailure = false) {
    super(message, { cause })
    this.reason = reason
    this.isSyncFailure = isSyncFailure
  }
}

/** Opens a file like `Disk.open`, and closes it when `use` has resolved or rejected. */
export async function withFile<T>(
  disk: Disk,
  path: string,
  options: { create: boolean },
  use: (file: DiskFile) => Promise<T>,
): Promise<T> {
  const file = await disk.open(path, options)
  const result = await closeOnFailure(file, () => use(file))
  await file.close()
  return result
}

/** Runs `work`. If that rejects, closes the file, and rejects with the same error even if `close` fails too. */
export async function closeOnFailure<T>(
  file: Pick<DiskFile, 'close'>,
  work: () => Promise<T>,
): Promise<T> {
  try {
    return await work()
  } catch (error) {
    await file.close().catch(() => undefined)
    throw error
  }
}

/** Replaces `path` atomically: writes a temporary file, syncs it, renames it and syncs the directory. */
export async function replaceFile(disk: Disk, path: string, bytes: Uint8Array): Promise<void> {
  const temporary = `${path}.new`
  await disk.remove(temporary)
  await withFile(disk, temporary, { create: true }, async (file) => {
    await file.write(0, bytes)
    await file.sync()
  })
  await disk.rename(temporary, path)
  const slash = path.lastIndexOf('/')
  await disk.syncDirectory(slash < 0 ? '' : path.slice(0, slash))
}

/**
 * Creates a directory and its missing parents so that they survive a power cut. It also syncs the parents of an
 * existing directory, because a process may have been killed between the creation and the sync.
 */
export async function makeDurableDirectory(disk: Disk, path: string): Promise<void> {
  // oxlint-disable-next-line no-restricted-properties
  await disk.makeDirectory(path)
  const names = path.split('/')
  for (let depth = names.length - 1; depth >= 0; depth -= 1) {
    await disk.syncDirectory(names.slice(0, depth).join('/'))
  }
}
