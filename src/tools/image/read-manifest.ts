/** Reads the manifest of an image file, without the rest of the archive. */
import { concat, fromUtf8, toHex } from '../../base/encoding/bytes.ts'
import { JangadaError } from '../../base/errors.ts'
import {
  type ImageManifest,
  manifestBytesMax,
  parseImageManifest,
} from '../../base/machines/image-manifest.ts'
import { readTarZstd } from '../../platform/files/archive.ts'
import { openFile } from '../../platform/files/file-tree.ts'

/** The first bytes of a file that is compressed with zstd (RFC 8878, section 3.1.1). */
const zstdMagic = '28b52ffd'

/**
 * Undefined when the file is not compressed with zstd. Rejects with JGD_USAGE when it cannot be read, and with
 * JGD_IMAGE_FORMAT when it does not start with a valid manifest.
 */
export async function readImageManifest(file: string): Promise<ImageManifest | undefined> {
  if (!(await isCompressed(file))) return undefined
  for await (const { name, size, content } of readTarZstd((await openFile(file)).chunks)) {
    if (name !== 'manifest.json' || size > manifestBytesMax) break
    const parts: Uint8Array[] = []
    for await (const part of content) parts.push(part)
    return parseImageManifest(fromUtf8(concat(parts)))
  }
  throw new JangadaError('JGD_IMAGE_FORMAT', `${file} does not start with manifest.json`, {
    hint: 'use the .tar.zst file that "jangada boot image build" creates',
  })
}

async function isCompressed(file: string): Promise<boolean> {
  for await (const chunk of (await openFile(file)).chunks)
    return toHex(chunk.subarray(0, 4)) === zstdMagic
  return false
}
