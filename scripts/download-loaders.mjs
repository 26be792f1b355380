/**
 * Downloads Debian's signed shim and GRUB, which UEFI machines use to boot over the network. `npm run setup` runs
 * this file on the pinned Node, because it imports TypeScript.
 *
 * The packages are unpacked but not installed: on a UEFI machine, installing them would change that machine's boot
 * loader.
 */
import { copyFileSync, mkdirSync, renameSync, rmSync } from 'node:fs'
import path from 'node:path'
import { signedLoadersDirectory } from './lib/loaders.mjs'
import { openApt } from '../src/tools/image/apt-download.ts'
import { machineSources, sourceLines } from '../src/tools/image/apt-sources.ts'
import { listPackageFiles, packagesFile, unpack } from '../src/tools/image/packages.ts'
import { writeText } from '../src/platform/files/file-tree.ts'

/** Debian's codename for `signedLoadersRelease`. */
const codenameOfLoaders = 'trixie'
/** For each package: the path of the loader in the package, and the name under which it is saved. */
const files = {
  'shim-signed': ['usr/lib/shim/shimx64.efi.signed', 'shimx64.efi'],
  'grub-efi-amd64-signed': ['usr/lib/grub/x86_64-efi-signed/grubnetx64.efi.signed', 'grubx64.efi'],
}

const { sources } = await machineSources(codenameOfLoaders)
const work = `${signedLoadersDirectory}.new`
rmSync(work, { recursive: true, force: true })
mkdirSync(`${work}/unpacked`, { recursive: true })
const apt = await openApt(`${work}/apt`, sourceLines(sources))
const debs = await apt.download(Object.keys(files))
for (const deb of debs) await unpack(deb, `${work}/unpacked`)
for (const [from, name] of Object.values(files)) {
  copyFileSync(path.join(work, 'unpacked', from), path.join(work, name))
}
await writeText(path.join(work, packagesFile), await listPackageFiles(debs))
for (const name of ['apt', 'unpacked']) rmSync(path.join(work, name), { recursive: true })
rmSync(signedLoadersDirectory, { recursive: true, force: true })
renameSync(work, signedLoadersDirectory)
