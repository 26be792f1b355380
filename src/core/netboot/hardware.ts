/** The MAC address and the SMBIOS UUID, which identify a machine until it has a key. */
import { toHex } from '../../base/encoding/bytes.ts'
import { swapUuidByteOrder } from '../../base/machines/identity.ts'

declare const brand: unique symbol

/** Six lower-case hex pairs with colons; never all zeros and never a multicast address. */
export type Mac = string & { readonly [brand]: 'Mac' }

/** 32 lower-case hex digits in either byte order (see `uuidForms`); never all zeros or all ones. */
export type Uuid = string & { readonly [brand]: 'Uuid' }

/** Returns undefined for a multicast or all-zero address, because no network card can have one. */
export function macFromBytes(bytes: Uint8Array): Mac | undefined {
  if (bytes.length !== 6 || ((bytes[0] as number) & 1) === 1) return undefined
  if (bytes.every((byte) => byte === 0)) return undefined
  return toHex(bytes, ':') as Mac
}

/**
 * Parses six hex pairs separated by `:` or `-`, in upper or lower case. Returns undefined for any
 * other text.
 */
export function parseMac(text: string): Mac | undefined {
  if (!/^[0-9a-f]{2}([:-][0-9a-f]{2}){5}$/i.test(text)) return undefined
  const mac = text.toLowerCase().replaceAll('-', ':')
  const isMulticast = (parseInt(mac.slice(0, 2), 16) & 1) === 1
  return isMulticast || mac === '00:00:00:00:00:00' ? undefined : (mac as Mac)
}

/**
 * Parses 32 hex digits with or without dashes. Returns undefined for any other text, for all zeros
 * and for all ones.
 */
export function parseUuid(text: string): Uuid | undefined {
  const dashed = /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/i
  if (!dashed.test(text) && !/^[0-9a-f]{32}$/i.test(text)) return undefined
  const hex = text.replace(/-/g, '').toLowerCase()
  return /^(0{32}|f{32})$/.test(hex) ? undefined : (hex as Uuid)
}

/** Formats a UUID in the usual form: 8-4-4-4-12. */
export const formatUuid = (uuid: Uuid): string =>
  uuid.replace(/^(.{8})(.{4})(.{4})(.{4})(.{12})$/, '$1-$2-$3-$4-$5')

/** Reads the UUID from DHCP option 97: a type byte 0 and 16 bytes (RFC 4578, section 2.3). */
export function uuidFromOption97(option: Uint8Array | undefined): Uuid | undefined {
  if (option === undefined || option.length !== 17 || option[0] !== 0) return undefined
  return parseUuid(toHex(option.subarray(1)))
}

/** Returns the UUID in both byte orders that a machine may use during one boot, formatted as 8-4-4-4-12. */
export const uuidForms = (uuid: Uuid): readonly [string, string] => [
  formatUuid(uuid),
  formatUuid(swapUuidByteOrder(uuid) as Uuid),
]
