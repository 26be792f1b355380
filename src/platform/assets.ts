/**
 * Files that are embedded in the binary:
 * - `cloud-config/…`, `grub/…`, `ipxe/…` and `systemd/…` from the repository
 * - `loaders/…` (Debian's iPXE, shim and GRUB)
 * - `static/…` (the documentation, and the dashboard's files for browsers)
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
/** Where `npm run setup` puts the signed loaders, relative to the checkout. */
const signedLoadersDirectory = '.cache/loaders'

/** True in `dist/jangada`, false when run from a checkout. */
export const isBinary = (): boolean => sea.isSea()

/**
 * The bytes of `name`, for example `loaders/undionly.kpxe`. In the binary they are a view of the executable
 * itself and must not be written to. Throws when there is no such asset: our own code chooses the names, so a
 * missing asset is our bug.
 */
export function embeddedAsset(name: string): Uint8Array {
  assert(!name.startsWith('/') && !name.includes('..'), 'an asset has a plain relative name')
  return sea.isSea() ? new Uint8Array(sea.getRawAsset(name)) : readFileSync(assetFile(name))
}

function assetFile(name: string): string {
  if (name === 'koffi.node') return nativeKoffi()
  const loader = /^loaders\/(.+)$/.exec(name)?.[1]
  const checkout = path.join(import.meta.dirname, '..', '..')
  if (name.startsWith('static/')) return path.join(checkout, '.cache', name)
  if (loader === undefined) return path.join(checkout, name)
  return loader === 'undionly.kpxe'
    ? path.join(ipxeDirectory, loader)
    : path.join(checkout, signedLoadersDirectory, loader)
}

/** The path of `koffi.node`. npm installs only the koffi package for this computer's CPU architecture. */
function nativeKoffi(): string {
  const modules = path.join(import.meta.dirname, '..', '..', 'node_modules')
  const { arch } = process
  return path.join(modules, '@koromix', `koffi-linux-${arch}`, `linux_${arch}`, 'koffi.node')
}
