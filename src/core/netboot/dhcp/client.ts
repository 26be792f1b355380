/**
 * Classifies a DHCP client: boot firmware, iPXE or an operating system. Only clients that identify
 * themselves as boot firmware or iPXE get boot options. A phone on the link gets an address and
 * nothing else.
 */
import { fromUtf8 } from '../../../base/encoding/bytes.ts'
import { option, readEncapsulated } from './options.ts'
import type { Options } from './options.ts'
import type { DhcpPacket } from './packet.ts'

/**
 * The platforms, with their values of option 93 (IANA "Processor Architecture Types"). An erratum of RFC 4578 swapped 7
 * and 9, so x64 firmware sends either. Most platforms have a further number for HTTP boot.
 */
const architectureTypes = {
  bios: [0],
  'uefi-ia32': [6, 15],
  'uefi-x64': [7, 9, 16],
  'uefi-arm32': [10, 18],
  'uefi-arm64': [11, 19],
  'uefi-riscv32': [25, 26],
  'uefi-riscv64': [27, 28],
  'uefi-loongarch64': [39, 40],
  'u-boot-arm32': [21, 23],
  'u-boot-arm64': [22, 24],
  'raspberry-pi': [41],
}

/** The firmware and processor that a network loader must be built for. One without a name has its number. */
export type Platform = keyof typeof architectureTypes | `type-${number}`

export type DhcpClient =
  | { readonly kind: 'pxe' | 'uefi-http'; readonly platform: Platform }
  /** The initramfs imitates iPXE, and names no platform. */
  | { readonly kind: 'ipxe'; readonly platform: Platform | undefined }
  | { readonly kind: 'os'; readonly platform?: undefined }

/** iPXE's numbers for the features of a build (`src/include/ipxe/features.h` in iPXE). */
const ipxeFeature = { http: 19, bzImage: 24, efi: 36 } as const

type Request = Pick<DhcpPacket, 'mac' | 'options'>

export function classifyClient({ mac, options }: Request): DhcpClient {
  const platform = platformOf({ mac, options })
  if (isCapableIpxe(options)) return { kind: 'ipxe', platform }
  if (platform === undefined) return { kind: 'os' }
  const vendorClass = fromUtf8(options.get(option.vendorClass) ?? new Uint8Array())
  if (vendorClass.startsWith('HTTPClient')) return { kind: 'uefi-http', platform }
  // U-Boot says `PXEClient` only in a later request.
  const isFirmware = vendorClass.startsWith('PXEClient') || platform.startsWith('u-boot')
  return isFirmware ? { kind: 'pxe', platform } : { kind: 'os' }
}

/**
 * The kind of client to show in the boot timeline. The initramfs also identifies itself as iPXE, to tell the boot
 * node that the machine is still booting. Its vendor class (`udhcp`) distinguishes it from the real iPXE.
 */
export function observedClient({ mac, options }: Request): DhcpClient['kind'] {
  const { kind } = classifyClient({ mac, options })
  const vendorClass = fromUtf8(options.get(option.vendorClass) ?? new Uint8Array())
  return kind === 'ipxe' && vendorClass.startsWith('udhcp') ? 'os' : kind
}

/** The scripts in `ipxe/` set this user class before they repeat the DHCP request. A restart resets it. */
const retryUserClass = 'iPXE-retry'

export const isScriptRetry = ({ options }: Request): boolean =>
  fromUtf8(options.get(option.userClass) ?? new Uint8Array()) === retryUserClass

/** Reads the first 16-bit number of option 93. Firmware sends its own architecture first. */
function platformOf({ mac, options }: Request): Platform | undefined {
  const value = options.get(option.clientArchitecture)
  if (value === undefined || value.length < 2) return undefined
  const type = ((value[0] as number) << 8) | (value[1] as number)
  // A Raspberry Pi claims to be a BIOS. Its UUID begins with the model, except on a Pi 3 and with early firmware of a
  // Pi 4. Their UUIDs look like the fillers of PCs, so the vendor of the card decides.
  const model = String.fromCharCode(...(options.get(option.clientMachineId)?.subarray(1, 5) ?? []))
  if (type === 0 && (/^RPi\d$/.test(model) || /^(b8:27:eb|dc:a6:32)/.test(mac)))
    return 'raspberry-pi'
  // U-Boot claims to be UEFI when it asks for a loader, but its network interface has the version 0.
  if (type === 11 && options.get(option.clientInterface)?.[1] === 0) return 'u-boot-arm64'
  const [name] = Object.entries(architectureTypes).find(([, types]) => types.includes(type)) ?? []
  return (name as Platform | undefined) ?? `type-${type}`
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
  if (value[0] === 4) return fromUtf8(value.subarray(1, 5)) === 'iPXE'
  return ['iPXE', retryUserClass].includes(fromUtf8(value))
}
