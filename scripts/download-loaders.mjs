/**
 * Downloads Debian's signed shim and GRUB, which UEFI machines use to boot over the network. `npm run setup` runs
 * this file on the pinned Node, because it imports TypeScript.
 *
 * The packages are unpacked but not installed: on a UEFI machine, installing them would change that machine's boot
 * loader.
 */
import { copyFileSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { signedLoadersDirectory } from './lib/loaders.mjs'
import { packSite } from './lib/static-files.mjs'
import { openApt } from '../src/tools/image/apt-download.ts'
import { machineSources, sourceLines } from '../src/tools/image/apt-sources.ts'
import { listPackageFiles, packagesFile, unpack } from '../src/tools/image/packages.ts'
import { loaderArchitectures } from '../src/tools/image/recipe.ts'

/** Debian's codename for `downloadedRelease`. */
const codenameOfLoaders = 'trixie'

const { sources } = await machineSources(codenameOfLoaders)
const work = `${signedLoadersDirectory}.new`
rmSync(work, { recursive: true, force: true })
const loaders = new Map()
let packages = ''
for (const [architecture, { uefi, grub }] of Object.entries(loaderArchitectures)) {
  const unpacked = path.join(work, architecture, 'unpacked')
  mkdirSync(unpacked, { recursive: true })
  const apt = await openApt(path.join(work, architecture), sourceLines(sources), architecture)
  const debs = await apt.download(['shim-signed', `grub-efi-${architecture}-signed`])
  for (const deb of debs) await unpack(deb, unpacked)
  packages += await listPackageFiles(debs)
  for (const [name, from] of [
    [`shim${uefi}.efi`, `usr/lib/shim/shim${uefi}.efi.signed`],
    [`grub${uefi}.efi`, `usr/lib/grub/${grub}-efi-signed/grubnet${uefi}.efi.signed`],
  ]) {
    copyFileSync(path.join(unpacked, from), path.join(work, name))
    loaders.set(name, readFileSync(path.join(work, name)))
  }
  rmSync(path.join(work, architecture), { recursive: true })
}
writeFileSync(path.join(work, packagesFile), packages)
// Compressed together, the loaders of a second architecture take a quarter of their space.
packSite('loaders', loaders)
rmSync(signedLoadersDirectory, { recursive: true, force: true })
renameSync(work, signedLoadersDirectory)
