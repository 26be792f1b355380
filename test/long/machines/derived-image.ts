/** Changed copies of the system image, for upgrades. Each function resolves with the manifest of its copy. */
import { appendFile, readFile, writeFile } from 'node:fs/promises'
import path from 'node:path'
import { assertPresent } from '../../../src/base/assert.ts'
import type { ImageManifest } from '../../../src/base/machines/image-manifest.ts'
import { runCommand } from '../../../src/platform/commands.ts'
import { readTarZstd } from '../../../src/platform/files/archive.ts'
import { digestOfFile } from '../../../src/platform/crypto/digest.ts'
import { openFile, writeTree } from '../../../src/platform/files/file-tree.ts'
import { writeArchive, writeChecksum } from '../../../src/tools/image/build.ts'
import { readImageManifest } from '../../../src/tools/image/read-manifest.ts'

export const secondArgument = 'test.image=second'
export const secondInitramfsLine = 'the second initramfs runs'

/** Appends zeros to the root image. */
export const deriveImage = (image: string, output: string): Promise<ImageManifest> =>
  derive(image, output, [], (pathOf) => appendFile(pathOf('root.squashfs'), new Uint8Array(4096)))

/**
 * Keeps the root image. Adds `secondArgument`, appends zeros to the kernel, and makes the initramfs print
 * `secondInitramfsLine`.
 */
export const deriveBootFiles = (image: string, output: string): Promise<ImageManifest> =>
  derive(image, output, [secondArgument], async (pathOf) => {
    await appendFile(pathOf('vmlinuz'), new Uint8Array(4096))
    const source = path.join(import.meta.dirname, '../../../systemd/image/initramfs-disk')
    const content = `${await readFile(source, 'utf8')}echo ${secondInitramfsLine}\n`
    const file = 'lib/initramfs-disk'
    await writeTree(pathOf('added'), [{ kind: 'file', path: file, content, mode: 0o755 }])
    // The kernel unpacks one archive after the other, and a later file replaces an earlier one.
    const script = `truncate -s %4 "$1"; echo ${file} | cpio -o -H newc --quiet >>"$1"`
    const options = { cwd: pathOf('added'), timeoutMs: 60_000 }
    await runCommand('sh', ['-ec', script, 'append', pathOf('initrd.img')], options)
  })

/** Keeps all files. The kernel finds no program to start, panics, and reboots. */
export const deriveBrokenImage = (image: string, output: string): Promise<ImageManifest> =>
  derive(image, output, ['rdinit=/missing', 'panic=1'], async () => undefined)

async function derive(
  image: string,
  output: string,
  addedArguments: readonly string[],
  changeFiles: (pathOf: (name: string) => string) => Promise<void>,
): Promise<ImageManifest> {
  const manifest = assertPresent(await readImageManifest(image), 'the manifest of the image')
  const pathOf = (name: string): string => `${output}.${name}`
  for await (const { name, content } of readTarZstd((await openFile(image)).chunks)) {
    await writeFile(pathOf(name), content)
  }
  await changeFiles(pathOf)
  const files = await Promise.all(
    manifest.files.map(async (file) => ({ ...file, ...(await digestOfFile(pathOf(file.name))) })),
  )
  const bootArguments = [manifest.bootArguments, ...addedArguments].join(' ')
  const derived = { ...manifest, version: 'second', bootArguments, files }
  await writeArchive(output, derived, new Map(files.map(({ name }) => [name, pathOf(name)])))
  await writeChecksum(output, (await digestOfFile(output)).sha256)
  return derived
}
