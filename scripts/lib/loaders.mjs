/** The network boot loaders that are embedded in the binary. Machines without an operating system boot with them. */
import { existsSync } from 'node:fs'
import { findFile, inRoot, pinnedNode, say } from './project.mjs'
import { siteDirectory } from './static-files.mjs'

/** The files of Debian's signed shim and GRUB. `scripts/download-loaders.mjs` downloads them. */
export const signedLoadersDirectory = inRoot('.cache/loaders')
/** The release that the signed loaders and the system image are taken from. Debian 12's network-boot GRUB does not support HTTP. */
export const downloadedRelease = 'debian-13'
const signedLoaders = ['shimx64.efi', 'grubx64.efi', 'shimaa64.efi', 'grubaa64.efi']

/** The file of each loader: iPXE for BIOS, and shim and GRUB for UEFI. src/daemon/boot/files.ts reads them. */
export const loaders = {
  'undionly.kpxe': '/usr/lib/ipxe/undionly.kpxe',
  ...Object.fromEntries(signedLoaders.map((name) => [name, `${signedLoadersDirectory}/${name}`])),
}

/** `install` runs a program, and throws if it fails. */
export async function installSignedLoaders(install) {
  const files = [siteDirectory('loaders'), ...signedLoaders.map((name) => loaders[name])]
  if (files.every(existsSync) || findFile('apt-get') === undefined) return
  say("set-up: downloading Debian's signed boot loaders")
  await install(pinnedNode, [inRoot('scripts/download-loaders.mjs')])
}
