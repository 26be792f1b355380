/** A disk that passes every call to another disk, except where a test replaces a method. */
import type { Disk, DiskFile } from '../../src/ports/files/disk.ts'

/** `overrides` is called for each opened file, and returns the replacement methods. */
export function wrappedDisk(disk: Disk, overrides: (file: DiskFile) => Partial<DiskFile>): Disk {
  const wrap = (file: DiskFile): DiskFile => ({
    path: file.path,
    read: (offset, length) => file.read(offset, length),
    write: (offset, bytes) => file.write(offset, bytes),
    allocate: (length) => file.allocate(length),
    truncate: (length) => file.truncate(length),
    size: () => file.size(),
    sync: () => file.sync(),
    close: () => file.close(),
    ...overrides(file),
  })
  return {
    open: async (path, options) => wrap(await disk.open(path, options)),
    readFile: (path) => disk.readFile(path),
    list: (path) => disk.list(path),
    exists: (path) => disk.exists(path),
    makeDirectory: (path) => disk.makeDirectory(path),
    rename: (from, to) => disk.rename(from, to),
    remove: (path) => disk.remove(path),
    syncDirectory: (path) => disk.syncDirectory(path),
    freeBytes: () => disk.freeBytes(),
  }
}
