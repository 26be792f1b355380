/** Implements `ports/SecretFiles` with a directory on a file system in memory. */
import { chmodSync, chownSync, mkdirSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { mkdir, readFile, rm, statfs } from 'node:fs/promises'
import path from 'node:path'
import { DiskError } from '../../ports/files/disk.ts'
import type { SecretFiles } from '../../ports/files/secret-files.ts'
import { namesIn } from './file-tree.ts'

/** The types of tmpfs and ramfs, from the kernel's `magic.h`. */
const memoryFileSystems: ReadonlySet<number> = new Set([0x01021994, 0x858458f6])

/** Only root may enter the directory. A container reaches a file through its mount. */
const directoryMode = 0o700

/** Replaces the suffix `service` with `d`, because the longest unit names would otherwise exceed the file name limit. */
const directoryNameOf = (unit: string): string => unit.replace(/service$/, 'd')
const unitNameOf = (directory: string): string => directory.replace(/d$/, 'service')

/**
 * `directory` is the path as the container engine sees it. `root` is the path at which this process sees the
 * engine's `/` directory. `unitDirectoryMode` matters only if containers mount the whole directory of their unit.
 */
export function directorySecretFiles(
  directory: string,
  root = '/',
  unitDirectoryMode = directoryMode,
): SecretFiles {
  const top = path.join(root, directory)
  const pathOf = (unit: string): string => path.join(top, directoryNameOf(unit))
  return {
    // List only names that end in `.d`, because the agent may remove any listed entry. With `--socket /run/x.sock`, the
    // directory is /run/secrets, which other programs use too.
    units: async () => (await namesIn(top)).filter((name) => name.endsWith('.d')).map(unitNameOf),
    read: async (unit) => {
      const names = await namesIn(pathOf(unit))
      const files = names.map(async (name) => [name, await readFile(path.join(pathOf(unit), name))])
      return new Map((await Promise.all(files)) as [string, Uint8Array][])
    },
    write: async (unit, files) => {
      await mkdir(top, { recursive: true, mode: directoryMode })
      await requireMemoryFileSystem(top)
      const existing = await namesIn(pathOf(unit))
      // Calls on memory do not block, but each turn through the thread pool is slow on an overloaded machine. A proxy
      // must have its routes before a container stops.
      mkdirSync(pathOf(unit), { recursive: true, mode: directoryMode })
      chmodSync(pathOf(unit), unitDirectoryMode)
      for (const { name, bytes, uid, gid, mode } of files) {
        const file = path.join(pathOf(unit), name)
        const temporary = `${file}.new`
        rmSync(temporary, { force: true })
        writeFileSync(temporary, bytes, { mode: 0o600, flag: 'wx' })
        // Set the mode with `chmod`, because the process's umask restricts the mode of a new file. Set the
        // owner last: the node is not allowed to change the mode of another user's file.
        chmodSync(temporary, mode)
        chownSync(temporary, uid, gid)
        renameSync(temporary, file)
      }
      const names = new Set(files.map(({ name }) => name))
      for (const name of existing.filter((each) => !names.has(each))) {
        rmSync(path.join(pathOf(unit), name), { force: true })
      }
      return path.join(directory, directoryNameOf(unit))
    },
    remove: (unit) => rm(pathOf(unit), { recursive: true, force: true }),
  }
}

async function requireMemoryFileSystem(directory: string): Promise<void> {
  const { type } = await statfs(directory)
  if (memoryFileSystems.has(type)) return
  throw new DiskError(
    'ENOTSUP',
    `${directory} is on a disk, and secrets are written only to memory. Next: mount -t tmpfs tmpfs ${directory}`,
  )
}
