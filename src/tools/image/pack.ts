/**
 * `jangada boot image pack` packs any Linux system, such as a live system, into an image. Machines can boot the image, but
 * do not join the cluster.
 */
import path from 'node:path'
import { concat, toLatin1 } from '../../base/encoding/bytes.ts'
import { describeError, JangadaError } from '../../base/errors.ts'
import type { Architecture } from '../../base/machines/architecture.ts'
import {
  imageFormat,
  type ImageManifest,
  parseImageManifest,
  type PackOptions,
} from '../../base/machines/image-manifest.ts'
import { digestOfFile, sha256OfText } from '../../platform/crypto/digest.ts'
import { openFile, unreadableFileError } from '../../platform/files/file-tree.ts'
import { withPartialFile } from '../../platform/files/partial-file.ts'
import { writeArchive, writeChecksum } from './build.ts'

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
  const kernel = identifyKernel(await readHead(options.kernel))
  if (kernel === undefined) {
    throw new JangadaError(
      'JGD_IMAGE_FORMAT',
      `${options.kernel} is not a Linux kernel for x86 or arm64`,
      {
        hint: 'use the file that the system itself boots, often called vmlinuz or bzImage',
      },
    )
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
    kernel: kernel.version,
    architecture: kernel.architecture,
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
 * Reads the header of a kernel. Only one for x86 has its version there, as `uname -r` prints it. One for arm64 must be
 * a program for UEFI, because GRUB starts no other. Undefined for any other file. Sources:
 * https://docs.kernel.org/arch/x86/boot.html, https://docs.kernel.org/arch/arm64/booting.html
 */
export function identifyKernel(
  head: Uint8Array,
): { readonly architecture: Architecture; readonly version: string } | undefined {
  const textAt = (start: number, length: number): string =>
    toLatin1(head.subarray(start, start + length))
  const numberAt = (start: number): number => (head[start] ?? 0) | ((head[start + 1] ?? 0) << 8)
  if (textAt(0, 2) === 'MZ' && textAt(numberAt(0x3c), 6) === 'PE\0\0\x64\xaa')
    return { architecture: 'arm64', version: 'unknown' }
  if (head.length < 0x210 || textAt(0x202, 4) !== 'HdrS') return undefined
  const version = /^[\w.+~-]+/.exec(textAt(0x200 + numberAt(0x20e), 128))?.[0] ?? 'unknown'
  return { architecture: 'amd64', version }
}
