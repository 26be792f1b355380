/**
 * `jangada boot image pack` packs any Linux system, such as a live system, into an image. Machines can boot the image, but
 * do not join the cluster.
 */
import path from 'node:path'
import { concat, toLatin1 } from '../../base/encoding/bytes.ts'
import { describeError, JangadaError } from '../../base/errors.ts'
import {
  imageFormat,
  type ImageManifest,
  parseImageManifest,
} from '../../base/machines/image-manifest.ts'
import { digestOfFile, sha256OfText } from '../../platform/crypto/digest.ts'
import { openFile, unreadableFileError } from '../../platform/files/file-tree.ts'
import { withPartialFile } from '../../platform/files/partial-file.ts'
import { writeArchive, writeChecksum } from './build.ts'

export interface PackOptions {
  readonly name: string
  readonly kernel: string
  readonly initramfs: string
  /** Other files that the system downloads. */
  readonly files: readonly string[]
  /** Kernel arguments. `{{NAME}}` stands for the URL of the file with this name. */
  readonly kernelArguments: string
  readonly output: string
}

/**
 * Rejects with JGD_IMAGE_FORMAT if the image would not be bootable, and with JGD_USAGE if a file cannot be read or
 * written. Also rejects if `signal` aborts before the archive is complete. A failure leaves no partial file.
 */
export async function packImage(
  options: PackOptions,
  signal?: AbortSignal,
): Promise<{ readonly path: string; readonly sha256: string; readonly size: number }> {
  const paths = new Map([
    ['vmlinuz', options.kernel],
    ['initrd.img', options.initramfs],
    ...options.files.map((file) => [path.basename(file), file] as const),
  ])
  const kernel = kernelVersionOf(await readHead(options.kernel))
  if (kernel === undefined) {
    throw new JangadaError('JGD_IMAGE_FORMAT', `${options.kernel} is not a Linux kernel for x86`, {
      hint: 'use the file that the system itself boots, often called vmlinuz or bzImage',
    })
  }
  const files: { name: string; sha256: string; size: number }[] = []
  for (const [name, file] of paths) {
    if (path.resolve(file) === path.resolve(options.output)) {
      throw new JangadaError('JGD_USAGE', `the image would replace its own input ${file}`)
    }
    signal?.throwIfAborted()
    const digest = await digestOfFile(file).catch((error: unknown) => {
      throw unreadableFileError(file, error)
    })
    files.push({ name, ...digest })
  }
  const digest = sha256OfText(files.map(({ sha256 }) => sha256).join('\n')).slice(0, 12)
  const manifest: ImageManifest = {
    format: imageFormat,
    name: options.name,
    version: digest,
    kernel,
    architecture: 'amd64',
    bootArguments: options.kernelArguments,
    joins: false,
    files,
  }
  parseImageManifest(JSON.stringify(manifest))
  try {
    await withPartialFile(options.output, (partialFile) =>
      writeArchive(partialFile, manifest, paths, signal),
    )
  } catch (error) {
    throw new JangadaError('JGD_USAGE', `cannot write ${options.output}: ${describeError(error)}`)
  }
  const archive = await digestOfFile(options.output)
  await writeChecksum(options.output, archive.sha256)
  return { path: options.output, ...archive }
}

/** Enough to include the kernel's version string, whose offset is a 16-bit number. */
const headBytes = 0x10200 + 256

async function readHead(file: string): Promise<Uint8Array> {
  const { chunks } = await openFile(file)
  const parts: Uint8Array[] = []
  for await (const chunk of chunks) {
    parts.push(chunk)
    if (parts.reduce((sum, { length }) => sum + length, 0) >= headBytes) break
  }
  return concat(parts)
}

/**
 * The version in the header of a kernel for x86, as `uname -r` prints it. Undefined for any other file. Source:
 * https://docs.kernel.org/arch/x86/boot.html
 */
export function kernelVersionOf(head: Uint8Array): string | undefined {
  if (head.length < 0x210 || toLatin1(head.subarray(0x202, 0x206)) !== 'HdrS') return undefined
  const start = 0x200 + ((head[0x20e] ?? 0) | ((head[0x20f] ?? 0) << 8))
  const text = toLatin1(head.subarray(start, start + 128))
  return /^[\w.+~-]+/.exec(text)?.[0] ?? 'unknown'
}
