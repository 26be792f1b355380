/** Implements `ports/ResultDirectories` below one directory. Containers write the content, so none of it is trusted. */
import { constants } from 'node:fs'
import { chmod, lstat, mkdir, opendir, readdir, readFile, rm } from 'node:fs/promises'
import path from 'node:path'
import { jobLimits, type ResultFile } from '../base/jobs.ts'
import type { ResultDirectories } from '../ports/result-directories.ts'

/** A report has room for names of this length. */
const nameLengthMax = 512

const isAbsent = (error: unknown): boolean => (error as NodeJS.ErrnoException).code === 'ENOENT'

/**
 * `directory` is the path as the container engine sees it. `root` is the path at which this process sees the engine's
 * `/` directory.
 */
export function resultDirectories(directory: string, root = '/'): ResultDirectories {
  const top = path.join(root, directory)
  const pathOf = (name: string): string => path.join(top, name)
  const remove = (name: string): Promise<void> => rm(pathOf(name), { recursive: true, force: true })
  return {
    list: () =>
      readdir(top).catch((error: unknown) => (isAbsent(error) ? [] : Promise.reject(error))),
    create: async (name) => {
      // Only root may enter the parent. A container reaches its own directory through its mount.
      await mkdir(top, { recursive: true, mode: 0o700 })
      await remove(name)
      await mkdir(pathOf(name))
      await chmod(pathOf(name), 0o777)
      return path.join(directory, name)
    },
    isTooLarge: async (name) => (await listFiles(pathOf(name))) === undefined,
    read: async (name) => {
      const names = await listFiles(pathOf(name))
      if (names === undefined) return undefined
      const flag = constants.O_RDONLY | constants.O_NOFOLLOW | constants.O_NONBLOCK
      const files: ResultFile[] = []
      for (const file of names.toSorted()) {
        files.push({ name: file, bytes: await readFile(path.join(pathOf(name), file), { flag }) })
      }
      return files
    },
    remove,
  }
}

/** The paths of the regular files below `top`. Undefined as soon as a limit is exceeded. */
async function listFiles(top: string): Promise<string[] | undefined> {
  const files: string[] = []
  const directories = ['']
  let [entries, bytes] = [0, 0]
  for (const directory of directories) {
    for await (const entry of await opendir(path.join(top, directory))) {
      const name = path.join(directory, entry.name)
      if (entry.isDirectory()) directories.push(name)
      if (entry.isFile()) {
        files.push(name)
        bytes += (await lstat(path.join(top, name))).size
      }
      entries += 1
      const isWithinLimits = entries <= jobLimits.resultEntries && bytes <= jobLimits.resultBytes
      if (!isWithinLimits || name.length > nameLengthMax) return undefined
    }
  }
  return files
}
