/** The network boot loaders that are embedded in the binary. Machines without an operating system boot with them. */
import { existsSync } from 'node:fs'
import { findFile, inRoot, pinnedNode, say } from './project.mjs'

/** The files of Debian's signed shim and GRUB. `scripts/download-loaders.mjs` downloads them. */
export const signedLoadersDirectory = inRoot('.cache/loaders')
/** The release that the signed loaders are taken from. Debian 12's network-boot GRUB does not support HTTP. */
export const signedLoadersRelease = 'debian-13'

/**
 * The file of each loader: iPXE for BIOS, and shim and GRUB for UEFI. The binary contains them as `loaders/NAME`, and
 * src/platform/assets.ts reads them.
 */
export const loaders = {
  'undionly.kpxe': '/usr/lib/ipxe/undionly.kpxe',
  'shimx64.efi': `${signedLoadersDirectory}/shimx64.efi`,
  'grubx64.efi': `${signedLoadersDirectory}/grubx64.efi`,
}

/** `install` runs a program, and throws if it fails. */
export async function installSignedLoaders(install) {
  const isComplete = Object.values(loaders)
    .filter((file) => file.startsWith(signedLoadersDirectory))
    .every(existsSync)
  if (isComplete || findFile('apt-get') === undefined) return
  say("set-up: downloading Debian's signed boot loaders")
  await install(pinnedNode, [inRoot('scripts/download-loaders.mjs')])
}
