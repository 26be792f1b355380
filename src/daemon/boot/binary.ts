/** The `jangada` binary that this boot node serves to netbooting machines. */
import path from 'node:path'
import { describeError } from '../../base/errors.ts'
import { filePath } from '../../node/assets/assets.ts'
import type { FileWithDigest, NodeBinary } from '../../node/assets/image-copies.ts'
import { compressFile } from '../../platform/files/archive.ts'
import { isBinary } from '../../platform/assets.ts'
import { digestOfFile } from '../../platform/crypto/digest.ts'
import {
  fileExists,
  makeDirectories,
  namesIn,
  readRange,
  removePaths,
} from '../../platform/files/file-tree.ts'
import { type Clock, sleep } from '../../ports/clock.ts'
import type { Log } from '../../ports/log.ts'

/** A subdirectory of the state directory. It contains compressed binaries, named by the digests of the originals. */
const compressedDirectory = 'compressed-binary'
/** After a failed compression, a machine that boots starts another one only after this time. */
const retryMs = 600_000

export interface OwnBinaryOptions {
  readonly stateDirectory: string
  readonly clock: Clock
  readonly log: Log
  /** Cancels the compression. */
  readonly signal: AbortSignal
}

/** The running binary, or `dist/jangada` in a checkout. */
export async function ownBinary(options: OwnBinaryOptions): Promise<NodeBinary> {
  // During an upgrade, this program's path may already point to the next version. `/proc/self/exe` still points to
  // the running binary.
  const file = isBinary()
    ? '/proc/self/exe'
    : path.join(import.meta.dirname, '../../../dist/jangada')
  const content = await contentOf(file)
  const originalOf = (digest: string): string =>
    digest === content.sha256 ? file : path.join(options.stateDirectory, filePath(digest))
  return { ...content, compressed: createCompressedBinaryCache(originalOf, options) }
}

/**
 * Returns a function that finds the compressed copy of a binary by the digest of the original. The first call for a
 * digest starts the compression. Until the copy is complete, the result is undefined.
 */
export function createCompressedBinaryCache(
  originalOf: (digest: string) => string,
  { stateDirectory, clock, log, signal }: OwnBinaryOptions,
): (digest: string) => FileWithDigest | undefined {
  const directory = path.join(stateDirectory, compressedDirectory)
  /** Needs no size limit: the entries are this node's binary and the few binaries copied from other nodes. */
  const copies = new Map<string, FileWithDigest | undefined>()
  const create = async (digest: string): Promise<void> => {
    try {
      const digestsToKeep = [...copies.keys()]
      copies.set(digest, undefined)
      const copy = await compressAndPrune(
        originalOf(digest),
        directory,
        digest,
        digestsToKeep,
        signal,
      )
      copies.set(digest, copy)
    } catch (error) {
      if (signal.aborted) return
      const cause = describeError(error)
      log.warn('cannot compress the binary for machines that boot', { cause })
      await sleep(clock, retryMs, signal)
      copies.delete(digest)
    }
  }
  return (digest) => {
    if (!copies.has(digest)) void create(digest)
    return copies.get(digest)
  }
}

/**
 * Compresses `file` into `directory`, or reuses the copy from an earlier run of the node. Removes all other files
 * there, except those whose name starts with an entry of `keep`. Rejects when `signal` aborts.
 */
export async function compressAndPrune(
  file: string,
  directory: string,
  sha256: string,
  keep: readonly string[],
  signal: AbortSignal,
): Promise<FileWithDigest> {
  const target = path.join(directory, `${sha256}.zst`)
  if (!(await fileExists(target))) {
    await makeDirectories(directory)
    const isKept = (name: string): boolean => keep.some((each) => name.startsWith(each))
    const obsolete = (await namesIn(directory)).filter((name) => !isKept(name))
    await removePaths(directory, obsolete)
    await compressFile(file, target, signal)
  }
  return contentOf(target)
}

const contentOf = async (file: string): Promise<FileWithDigest> => ({
  ...(await digestOfFile(file)),
  open: ({ start, end }) => readRange(file, start, end),
})
