/** Decides which boot files a node stores, and how long. */
import type { ImageFile, ImageManifest } from '../../base/machines/image-manifest.ts'
import type { BootFilesRecord } from '../records/boot-schemas.ts'
import { nonceLifetimeSeconds } from './nonce.ts'

/**
 * During an upgrade, the boot nodes run two versions. A node does not copy more binaries than this, because each is
 * over 100 MB.
 */
export const otherBinariesMax = 3

/**
 * A machine may still download a file that was replaced or deleted. A boot must finish while its nonce is
 * valid. The additional minute is for a boot script that another node has just created.
 */
export const keepUnusedMs = (nonceLifetimeSeconds + 60) * 1000

/**
 * The files of all images, and the binaries of the other boot nodes, the most common ones first. Each file
 * occurs once. The list does not contain the binary that this node runs, which has the digest `runningBinary`.
 */
export function wantedFiles(
  images: readonly ImageManifest[],
  others: readonly BootFilesRecord[],
  runningBinary: string | undefined,
): readonly ImageFile[] {
  const binaries = new Map<string, { readonly file: ImageFile; readonly nodes: number }>()
  for (const { binary } of others) {
    if (binary === undefined || binary.sha256 === runningBinary) continue
    const nodes = binaries.get(binary.sha256)?.nodes ?? 0
    binaries.set(binary.sha256, { file: { name: 'jangada', ...binary }, nodes: nodes + 1 })
  }
  const mostCommon = [...binaries.values()]
    .toSorted((a, b) => b.nodes - a.nodes || (a.file.sha256 < b.file.sha256 ? -1 : 1))
    .slice(0, otherBinariesMax)
  const files = [...images.flatMap((image) => image.files), ...mostCommon.map(({ file }) => file)]
  return [...new Map(files.map((file) => [file.sha256, file])).values()]
}

/** Whether a node has the whole file. */
export const hasFile = ({ files, binary }: BootFilesRecord, sha256: string): boolean =>
  binary?.sha256 === sha256 || files.includes(sha256)

/** The number of the image's bytes that a node has. */
export const bytesOfImage = ({ files }: ImageManifest, node: BootFilesRecord): number => {
  const { copying } = node
  const bytesOf = ({ sha256, size }: ImageFile): number => {
    if (hasFile(node, sha256)) return size
    return copying?.sha256 === sha256 ? copying.bytes : 0
  }
  return files.reduce((sum, file) => sum + bytesOf(file), 0)
}

export interface UnusedFile {
  readonly sha256: string
  /** When the node noticed that nothing needs the file, on the monotonic clock. */
  readonly sinceMs: number
}

/**
 * Decides which of the stored files that are not in `used` can be deleted (`expired`). `earlier` is the `kept` list
 * that the previous call returned.
 */
export function partitionUnusedFiles(
  stored: readonly string[],
  used: ReadonlySet<string>,
  earlier: readonly UnusedFile[],
  nowMs: number,
): { readonly expired: readonly string[]; readonly kept: readonly UnusedFile[] } {
  const unused = stored
    .filter((sha256) => !used.has(sha256))
    .map((sha256) => earlier.find((file) => file.sha256 === sha256) ?? { sha256, sinceMs: nowMs })
  const isExpired = ({ sinceMs }: UnusedFile): boolean => nowMs - sinceMs >= keepUnusedMs
  return {
    expired: unused.filter(isExpired).map(({ sha256 }) => sha256),
    kept: unused.filter((file) => !isExpired(file)),
  }
}
