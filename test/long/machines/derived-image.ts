import { appendFile, writeFile } from 'node:fs/promises'
import { assertPresent } from '../../../src/base/assert.ts'
import { readTarZstd } from '../../../src/platform/files/archive.ts'
import { digestOfFile } from '../../../src/platform/crypto/digest.ts'
import { openFile } from '../../../src/platform/files/file-tree.ts'
import { writeArchive, writeChecksum } from '../../../src/tools/image/build.ts'
import { readImageManifest } from '../../../src/tools/image/read-manifest.ts'

/** Writes a copy of the system image with zeros appended to its root image. Resolves with the new root digest. */
export async function deriveImage(image: string, output: string): Promise<string> {
  const manifest = assertPresent(await readImageManifest(image), 'the manifest of the image')
  const pathOf = (name: string): string => `${output}.${name}`
  for await (const { name, content } of readTarZstd((await openFile(image)).chunks)) {
    await writeFile(pathOf(name), content)
  }
  await appendFile(pathOf('root.squashfs'), new Uint8Array(4096))
  const root = await digestOfFile(pathOf('root.squashfs'))
  const files = manifest.files.map((file) =>
    file.name === 'root.squashfs' ? { ...file, ...root } : file,
  )
  const paths = new Map(files.map(({ name }) => [name, pathOf(name)]))
  await writeArchive(output, { ...manifest, version: 'second', files }, paths)
  await writeChecksum(output, (await digestOfFile(output)).sha256)
  return root.sha256
}
