/** Implements `ports/ProjectFiles` with the files and variables of this computer. */
import {
  createReadStream,
  readdirSync,
  readFileSync,
  realpathSync,
  type Stats,
  statSync,
} from 'node:fs'
import { lstat, readdir, readlink, stat } from 'node:fs/promises'
import { homedir } from 'node:os'
import path from 'node:path'
import { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import dockerignore from '@balena/dockerignore'
import { type Header, pack } from 'tar-stream'
import {
  type BlobSource,
  blobEntriesMax,
  dockerfileEntry,
  mountEntries,
} from '../../base/units/blobs.ts'
import { nullDevice } from '../../base/units/projects.ts'
import { describeError, isJangadaError, JangadaError } from '../../base/errors.ts'
import type { PackedBlob, ProjectFiles } from '../../ports/files/blobs.ts'
import { newSha256 } from '../crypto/digest.ts'
import { addEntry, type EntryHeader } from './archive.ts'

export function projectFiles(workingDirectory = process.cwd()): ProjectFiles {
  const kindOf: ProjectFiles['kindOf'] = (file) => {
    const status = orUnreadable(file, () => statSync(file, { throwIfNoEntry: false }))
    if (status === undefined) return undefined
    if (status.isFile()) return 'file'
    if (status.isDirectory()) return 'directory'
    return 'other'
  }
  return {
    variables: process.env,
    workingDirectory,
    homeDirectory: homedir(),
    kindOf,
    read: (file) =>
      kindOf(file) === 'file' || file === nullDevice
        ? orUnreadable(file, () => readFileSync(file))
        : undefined,
    accessOf: (file) => {
      const { mode, uid, gid } = orUnreadable(file, () => statSync(file))
      return { mode: mode & 0o777, uid, gid }
    },
    list: (directory) => orUnreadable(directory, () => readdirSync(directory)),
    realPath: (file) => {
      try {
        return realpathSync.native(file)
      } catch {
        return file
      }
    },
    pack: packBlob,
  }
}

const unreadableError = (file: string, error: unknown): JangadaError =>
  isJangadaError(error)
    ? error
    : new JangadaError('JGD_USAGE', `cannot read ${file}: ${describeError(error)}`)

function orUnreadable<T>(file: string, read: () => T): T {
  try {
    return read()
  } catch (error) {
    throw unreadableError(file, error)
  }
}

interface Entry {
  readonly header: EntryHeader
  /** The path of the file to read, or a buffer with the content. */
  readonly content?: string | Buffer
}

async function packBlob(source: BlobSource): Promise<PackedBlob> {
  const entries = await entriesOf(source).catch((error: unknown) => {
    throw unreadableError(source.kind === 'text' ? source.origin : source.path, error)
  })
  return {
    bytes: entries.reduce((sum, { header }) => sum + (header.size ?? 0), 0),
    archive: () => archiveOf(entries),
    digest: async () => {
      const digest = newSha256()
      for await (const chunk of archiveOf(entries)) digest.update(chunk)
      return digest.digestHex()
    },
  }
}

function textEntry(name: string, text: string, fields: Partial<Header> = {}): Entry {
  const content = Buffer.from(text)
  return { header: { name, size: content.length, mode: 0o644, ...fields }, content }
}

async function entriesOf(source: BlobSource): Promise<readonly Entry[]> {
  if (source.kind === 'build') {
    // The package is CommonJS, but its types declare a default export.
    const createPatterns = dockerignore as unknown as typeof dockerignore.default
    const patterns = createPatterns({ ignorecase: false }).add(source.ignore)
    const isIgnored = (name: string): boolean => patterns.ignores(name)
    const found: Entry[] = []
    await addDirectory(found, source.path, '', {
      isIgnored,
      hasException: createExceptionMatcher(source.ignore),
    })
    // As in Docker, root owns the files of a build.
    const files = found.map((each) => ({ ...each, header: { ...each.header, uid: 0, gid: 0 } }))
    return [textEntry(dockerfileEntry, source.dockerfile), ...files]
  }
  const origin = textEntry(mountEntries.origin, source.origin)
  if (source.kind === 'text')
    return [origin, textEntry(mountEntries.content, source.text, source.access)]
  const status = await stat(source.path)
  const top = await entryOf(source.path, mountEntries.content, status)
  if (!status.isDirectory())
    return [origin, { ...top, header: { ...top.header, ...source.access } }]
  const entries = [origin, top]
  const ignoreNothing = { isIgnored: () => false, hasException: () => false }
  await addDirectory(entries, source.path, `${mountEntries.content}/`, ignoreNothing)
  return entries
}

/**
 * With an exception such as `!dist/app`, an ignored directory may contain files that are needed. An ignored directory
 * is read only if an exception may match inside it, because it may be huge or belong to another user.
 */
function createExceptionMatcher(ignore: string): (directory: string) => boolean {
  const exceptions = [...ignore.matchAll(/^\s*!(.*)$/gm)].map(([, pattern = '']) =>
    path.posix.normalize(pattern.trim()).split('/').filter(Boolean),
  )
  const mayMatchBelow = ([part, ...parts]: string[], [name, ...names]: string[]): boolean => {
    if (part === undefined) return false
    if (name === undefined || part.includes('**')) return true
    return (part === name || /[*?[\\]/.test(part)) && mayMatchBelow(parts, names)
  }
  return (directory) => exceptions.some((parts) => mayMatchBelow(parts, directory.split('/')))
}

/** Adds the entries below `directory`, sorted by the bytes of their names. Sockets, pipes and devices are left out. */
async function addDirectory(
  entries: Entry[],
  directory: string,
  prefix: string,
  ignore: Readonly<Record<'isIgnored' | 'hasException', (name: string) => boolean>>,
): Promise<void> {
  for (const child of (await readdir(directory)).toSorted(byBytes)) {
    const file = path.join(directory, child)
    const name = `${prefix}${child}`
    const isIgnored = ignore.isIgnored(name)
    if (isIgnored && !ignore.hasException(name)) continue
    const status = await lstat(file)
    const isPackable = status.isFile() || status.isDirectory() || status.isSymbolicLink()
    const countBefore = entries.length
    if (isPackable) entries.push(await entryOf(file, name, status))
    if (entries.length > blobEntriesMax) {
      throw new JangadaError(
        'JGD_TOO_LARGE',
        `more than ${blobEntriesMax} files would be uploaded, the last of them ${file}`,
      )
    }
    if (status.isDirectory()) await addDirectory(entries, file, `${name}/`, ignore)
    // An ignored directory stays only as the parent of an exception.
    if (isIgnored && entries.length === countBefore + 1) entries.pop()
  }
}

const byBytes = (a: string, b: string): number => Buffer.compare(Buffer.from(a), Buffer.from(b))

async function entryOf(file: string, name: string, status: Stats): Promise<Entry> {
  const header = { name, mode: status.mode & 0o777, uid: status.uid, gid: status.gid }
  if (status.isDirectory()) return { header: { ...header, type: 'directory' } }
  if (status.isFile()) return { header: { ...header, size: status.size }, content: file }
  return { header: { ...header, type: 'symlink', linkname: await readlink(file) } }
}

async function* archiveOf(entries: readonly Entry[]): AsyncGenerator<Uint8Array> {
  const archive = pack()
  let failure: JangadaError | undefined
  const write = async ({ header, content }: Entry): Promise<void> => {
    const fields = { ...header, mtime: new Date(0) }
    if (typeof content !== 'string') {
      addEntry(archive, fields, content ?? Buffer.alloc(0))
      return
    }
    const file = createReadStream(content)
    file.on('error', (error) => (failure ??= unreadableError(content, error)))
    await pipeline(file, archive.entry(fields))
  }
  void (async () => {
    for (const entry of entries) await write(entry)
    archive.finalize()
  })().catch((error: unknown) => archive.destroy(error as Error))
  try {
    yield* Readable.from(archive) as AsyncIterable<Uint8Array>
  } catch (error) {
    throw failure ?? unreadableError('a file that has changed meanwhile', error)
  }
}
