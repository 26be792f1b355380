/**
 * Classifies a DHCP client: boot firmware, iPXE or an operating system. Only clients that identify
 * themselves as boot firmware or iPXE get boot options. A phone on the link gets an address and
 * nothing else.
 */
import { fromUtf8 } from '../../../base/encoding/bytes.ts'
import { option, readEncapsulated } from './options.ts'
import type { Options } from './options.ts'

/** The firmware and processor that a network loader must be built for. */
export type Platform = 'bios' | 'uefi-ia32' | 'uefi-x64' | 'uefi-arm32' | 'uefi-arm64'

export type DhcpClient =
  | { readonly kind: 'pxe'; readonly platform: Platform }
  | { readonly kind: 'uefi-http'; readonly platform: Platform }
  | { readonly kind: 'ipxe' }
  /** Firmware of an architecture without a known loader. */
  | { readonly kind: 'unknown-firmware'; readonly architecture: number }
  | { readonly kind: 'os' }

/**
 * The platforms by the value of option 93 (IANA "Processor Architecture Types"). An erratum of RFC
 * 4578 swapped 7 and 9, so x64 firmware sends either. 15, 16, 18 and 19 are the numbers for UEFI
 * HTTP.
 */
const platformOfArchitecture: ReadonlyMap<number, Platform> = new Map([
  [0, 'bios'],
  [6, 'uefi-ia32'],
  [7, 'uefi-x64'],
  [9, 'uefi-x64'],
  [10, 'uefi-arm32'],
  [11, 'uefi-arm64'],
  [15, 'uefi-ia32'],
  [16, 'uefi-x64'],
  [18, 'uefi-arm32'],
  [19, 'uefi-arm64'],
])

/** iPXE's numbers for the features of a build (`src/include/ipxe/features.h` in iPXE). */
const ipxeFeature = { http: 19, bzImage: 24, efi: 36 } as const

export function classifyClient(options: Options): DhcpClient {
  if (isCapableIpxe(options)) return { kind: 'ipxe' }
  const vendorClass = fromUtf8(options.get(option.vendorClass) ?? new Uint8Array())
  const architecture = architectureOf(options)
  if (architecture === undefined) return { kind: 'os' }
  const isPxe = vendorClass.startsWith('PXEClient')
  if (!isPxe && !vendorClass.startsWith('HTTPClient')) return { kind: 'os' }
  const platform = platformOfArchitecture.get(architecture)
  if (platform === undefined) return { kind: 'unknown-firmware', architecture }
  return { kind: isPxe ? 'pxe' : 'uefi-http', platform }
}

/**
 * The kind of client to show in the boot timeline. The initramfs also identifies itself as iPXE, to tell the boot
 * node that the machine is still booting. Its vendor class (`udhcp`) distinguishes it from the real iPXE.
 */
export function observedClient(options: Options): DhcpClient['kind'] {
  const { kind } = classifyClient(options)
  const vendorClass = fromUtf8(options.get(option.vendorClass) ?? new Uint8Array())
  return kind === 'ipxe' && vendorClass.startsWith('udhcp') ? 'os' : kind
}

/** Returns the first 16-bit number of option 93. Firmware sends its own architecture first. */
function architectureOf(options: Options): number | undefined {
  const value = options.get(option.clientArchitecture)
  if (value === undefined || value.length < 2) return undefined
  return ((value[0] as number) << 8) | (value[1] as number)
}

/**
 * Whether the client is an iPXE that can run our boot script. Some network cards contain an iPXE
 * without HTTP or without support for the kernel's format. They are treated as firmware and get our
 * own iPXE first. If a build lists no features, its user class decides.
 */
function isCapableIpxe(options: Options): boolean {
  const encapsulated = options.get(option.ipxe)
  const features = encapsulated === undefined ? undefined : readEncapsulated(encapsulated)
  if (features !== undefined && features.size > 0) {
    return (
      features.has(ipxeFeature.http) &&
      (features.has(ipxeFeature.bzImage) || features.has(ipxeFeature.efi))
    )
  }
  return hasIpxeUserClass(options.get(option.userClass))
}

/** Accepts option 77 in two forms: plain text, as iPXE sends it, and length-prefixed text (RFC 3004). */
function hasIpxeUserClass(value: Uint8Array | undefined): boolean {
  if (value === undefined) return false
  return fromUtf8(value) === 'iPXE' || (value[0] === 4 && fromUtf8(value.subarray(1, 5)) === 'iPXE')
}
