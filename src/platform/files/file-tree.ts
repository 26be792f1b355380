/** Creates and changes files and directories of the machine, mostly for the tools that build images. */
import {
  chmod,
  copyFile,
  lstat,
  mkdir,
  mkdtemp,
  readdir,
  readFile,
  readlink,
  rename,
  rm,
  stat,
  symlink,
  utimes,
  writeFile,
} from 'node:fs/promises'
import { createReadStream } from 'node:fs'
import path from 'node:path'
import { assert } from '../../base/assert.ts'
import { describeError, JangadaError } from '../../base/errors.ts'
import { ifMissing } from './missing.ts'

/** A file, link or directory to create in a tree. Missing parent directories are created with mode 0755. */
export type TreeEntry =
  | {
      readonly kind: 'file'
      readonly path: string
      readonly content: string
      readonly mode: number
    }
  | { readonly kind: 'link'; readonly path: string; readonly target: string }
  | { readonly kind: 'directory'; readonly path: string; readonly mode: number }

/**
 * Creates `entries` in the tree at `root`, in order. They replace existing files and links at their paths.
 */
export async function writeTree(root: string, entries: readonly TreeEntry[]): Promise<void> {
  for (const entry of entries) {
    const target = pathInside(root, entry.path)
    await mkdir(path.dirname(target), { recursive: true, mode: 0o755 })
    if (entry.kind === 'directory') {
      await mkdir(target, { recursive: true })
      await chmod(target, entry.mode)
      continue
    }
    // The old entry is removed first: writing through a link would change the link's target, perhaps outside
    // of the tree.
    await rm(target, { recursive: true, force: true })
    if (entry.kind === 'link') await symlink(entry.target, target)
    else {
      await writeFile(target, entry.content)
      await chmod(target, entry.mode)
    }
  }
}

/** Removes `paths` with their contents. Absent paths are ignored. */
export async function removePaths(root: string, paths: readonly string[]): Promise<void> {
  for (const name of paths) await rm(pathInside(root, name), { recursive: true, force: true })
}

/** The sorted paths, relative to `root`, of all files below `root` whose names end with `suffix`. */
export async function filesBelow(root: string, suffix: string): Promise<readonly string[]> {
  const all = await readdir(root, { recursive: true, withFileTypes: true })
  return all
    .filter((entry) => entry.isFile() && entry.name.endsWith(suffix))
    .map((entry) => path.relative(root, path.join(entry.parentPath, entry.name)))
    .toSorted()
}

/** The sorted names in `directory`; empty when the directory is absent. */
export async function namesIn(directory: string): Promise<readonly string[]> {
  return (await readdir(directory).catch(ifMissing))?.toSorted() ?? []
}

export const readText = (file: string): Promise<string> => readFile(file, 'utf8')

export const writeText = (file: string, text: string): Promise<void> => writeFile(file, text)

/** The text, or undefined when there is no such file. */
export function readTextIfExists(file: string): Promise<string | undefined> {
  return readText(file).catch(ifMissing)
}

export const fileExists = async (name: string): Promise<boolean> =>
  (await lstat(name).catch(() => undefined)) !== undefined

/** Creates `directory` and its parents with `mode`. Existing directories keep their mode. */
export async function makeDirectories(directory: string, mode = 0o755): Promise<void> {
  await mkdir(directory, { recursive: true, mode })
}

/** Creates an empty directory whose name starts with `prefix`. All users can read it. */
export async function makeTemporary(prefix: string): Promise<string> {
  const directory = await mkdtemp(prefix)
  await chmod(directory, 0o755)
  return directory
}

export const removeTree = (directory: string): Promise<void> =>
  rm(directory, { recursive: true, force: true })

export const moveTree = (from: string, to: string): Promise<void> => rename(from, to)

/** Copies one file, as a reflink where the file system supports it. The target directory must exist. */
export const copyOneFile = (from: string, to: string): Promise<void> => copyFile(from, to)

/**
 * Follows all links in `name`, a path in the tree at `root`, as if chrooted to `root`.
 * Returns a path relative to `root` that contains no links. The kernel would resolve an absolute link such as
 * `/lib/ld.so` to a file outside the tree.
 */
export async function followLinksInTree(root: string, name: string): Promise<string> {
  const waiting = name.split('/')
  let followed: string[] = []
  let links = 0
  for (let part = waiting.shift(); part !== undefined; part = waiting.shift()) {
    if (part === '' || part === '.') continue
    if (part === '..') {
      followed.pop()
      continue
    }
    const file = path.join(root, ...followed, part)
    if (!(await lstat(file)).isSymbolicLink()) {
      followed.push(part)
      continue
    }
    links += 1
    assert(links <= linksMax, 'the links in a tree do not form a loop')
    const target = await readlink(file)
    if (target.startsWith('/')) followed = []
    waiting.unshift(...target.split('/'))
  }
  return followed.join('/')
}

/** The same limit as Linux has. */
const linksMax = 40

/** Marks `file` as used at `wallMs`, for caches that remove the least recently used files. */
export const touch = (file: string, wallMs: number): Promise<void> =>
  utimes(file, wallMs / 1000, wallMs / 1000)

/** The time at which `file` was last touched, in milliseconds since 1970. */
export const modifiedMs = async (file: string): Promise<number> => (await lstat(file)).mtimeMs

/**
 * Opens a file as a stream and returns its size in `bytes`. Rejects with JGD_USAGE when the file cannot be
 * opened. The stream rejects in the same way when reading fails, for example for a directory.
 */
export async function openFile(
  file: string,
): Promise<{ readonly bytes: number; readonly chunks: AsyncIterable<Uint8Array> }> {
  const { size } = await stat(file).catch((error: unknown) => {
    throw unreadableFileError(file, error)
  })
  return { bytes: size, chunks: readChunks(file) }
}

/**
 * Like `readTextIfExists`, for a file that the user has named. Rejects with JGD_USAGE, for example if permission is
 * denied.
 */
export const readUserFile = (file: string): Promise<string | undefined> =>
  readTextIfExists(file).catch((error: unknown) => {
    throw unreadableFileError(file, error)
  })

/** Like `readUserFile`, without decoding. */
export const readUserBytes = (file: string): Promise<Uint8Array | undefined> =>
  readFile(file).catch((error: unknown) => {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined
    throw unreadableFileError(file, error)
  })

/**
 * The bytes from `start` up to, but not including, `end`. Unlike `createReadStream`, it opens the file only at the first
 * read, so a caller that never reads has nothing to close.
 */
export async function* readRange(
  file: string,
  start: number,
  end: number,
): AsyncGenerator<Uint8Array> {
  if (start < end) yield* createReadStream(file, { start, end: end - 1 })
}

async function* readChunks(file: string): AsyncGenerator<Uint8Array> {
  try {
    yield* createReadStream(file)
  } catch (error) {
    throw unreadableFileError(file, error)
  }
}

export function unreadableFileError(file: string, error: unknown): JangadaError {
  const isMissing = (error as NodeJS.ErrnoException).code === 'ENOENT'
  const reason = isMissing ? 'no such file' : describeError(error)
  return new JangadaError('JGD_USAGE', `cannot read ${file}: ${reason}`, { cause: error })
}

function pathInside(root: string, relative: string): string {
  assert(
    !relative.startsWith('/') && !relative.split('/').includes('..') && relative !== '',
    'a path in a tree is relative and stays in it',
  )
  return path.join(root, relative)
}

/** Creates a file that only its owner can read. Rejects with JGD_CONFLICT when the name is taken, and otherwise with JGD_USAGE. */
export async function createPrivateFile(name: string, text: string): Promise<void> {
  try {
    await writeFile(name, text, { mode: 0o600, flag: 'wx' })
  } catch (error) {
    const { code, syscall } = error as NodeJS.ErrnoException
    if (syscall === 'write') await rm(name, { force: true })
    if (code !== 'EEXIST') {
      throw new JangadaError('JGD_USAGE', `cannot create ${name}: ${describeError(error)}`)
    }
    throw new JangadaError('JGD_CONFLICT', `the file ${name} exists, and is not replaced`, {
      hint: 'move it away, or choose another file',
    })
  }
}
