/**
 * Files that are embedded in the binary:
 * - `cloud-config/…`, `grub/…`, `ipxe/…` and `systemd/…` from the repository
 * - `undionly.kpxe` (Debian's iPXE)
 * - `static/…` (the documentation, the dashboard's files for browsers, and Debian's shim and GRUB)
 * - `koffi.node` (the native part of koffi)
 *
 * A process that runs from a checkout reads the original files.
 */
import { readFileSync } from 'node:fs'
import path from 'node:path'
import sea from 'node:sea'
import { assert } from '../base/assert.ts'

/** Where Debian's package `ipxe` puts undionly.kpxe. */
const ipxeDirectory = '/usr/lib/ipxe'

/** True in `dist/jangada`, false when run from a checkout. */
export const isBinary = (): boolean => sea.isSea()

/**
 * The bytes of `name`, for example `grub/boot.cfg`. In the binary they are a view of the executable
 * itself and must not be written to. Throws when there is no such asset: our own code chooses the names, so a
 * missing asset is our bug.
 */
export function embeddedAsset(name: string): Uint8Array {
  assert(!name.startsWith('/') && !name.includes('..'), 'an asset has a plain relative name')
  return sea.isSea() ? new Uint8Array(sea.getRawAsset(name)) : readFileSync(assetFile(name))
}

function assetFile(name: string): string {
  if (name === 'koffi.node') return nativeKoffi()
  if (name === 'undionly.kpxe') return path.join(ipxeDirectory, name)
  const checkout = path.join(import.meta.dirname, '..', '..')
  return path.join(checkout, name.startsWith('static/') ? '.cache' : '', name)
}

/** The path of `koffi.node`. npm installs only the koffi package for this computer's CPU architecture. */
function nativeKoffi(): string {
  const modules = path.join(import.meta.dirname, '..', '..', 'node_modules')
  const { arch } = process
  return path.join(modules, '@koromix', `koffi-linux-${arch}`, `linux_${arch}`, 'koffi.node')
}
