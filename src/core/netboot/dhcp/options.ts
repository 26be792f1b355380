/**
 * DHCP option numbers, and functions that read and write option fields (RFC 2132, RFC 3396, RFC
 * 4578).
 */
import { concat } from '../../../base/encoding/bytes.ts'

export const option = {
  pad: 0,
  subnetMask: 1,
  router: 3,
  domainNameServer: 6,
  hostName: 12,
  domainName: 15,
  broadcastAddress: 28,
  ntpServer: 42,
  vendorInformation: 43,
  requestedAddress: 50,
  leaseTime: 51,
  overload: 52,
  messageType: 53,
  serverIdentifier: 54,
  parameterRequestList: 55,
  message: 56,
  maximumMessageSize: 57,
  renewalTime: 58,
  rebindingTime: 59,
  vendorClass: 60,
  clientIdentifier: 61,
  bootFile: 67,
  userClass: 77,
  relayAgent: 82,
  clientArchitecture: 93,
  clientInterface: 94,
  clientMachineId: 97,
  ipxe: 175,
  end: 255,
} as const

export const messageType = {
  discover: 1,
  offer: 2,
  request: 3,
  decline: 4,
  ack: 5,
  nak: 6,
  release: 7,
  inform: 8,
} as const

export type Options = ReadonlyMap<number, Uint8Array>

/**
 * Adds the options of `field` to `into`. Returns false when an option is cut short. The parts of an
 * option that occurs more than once are joined to one value (RFC 3396). A field without an end
 * option is accepted, because some ROMs omit it and all common servers accept that.
 */
export function readOptions(field: Uint8Array, into: Map<number, Uint8Array>): boolean {
  let at = 0
  while (at < field.length) {
    const code = field[at] as number
    if (code === option.end) return true
    at += 1
    if (code === option.pad) continue
    const length = field[at]
    if (length === undefined || at + 1 + length > field.length) return false
    const value = field.subarray(at + 1, at + 1 + length)
    const earlierPart = into.get(code)
    into.set(code, earlierPart === undefined ? value : concat([earlierPart, value]))
    at += 1 + length
  }
  return true
}

/**
 * Returns the sub-options of an encapsulated option (43, 175), or undefined when it is malformed.
 */
export function readEncapsulated(value: Uint8Array): Options | undefined {
  const options = new Map<number, Uint8Array>()
  return readOptions(value, options) ? options : undefined
}

/** Writes the options in the given order, without padding between them, and ends them with 255. */
export function writeOptions(options: readonly (readonly [number, Uint8Array])[]): Uint8Array {
  const bytes: number[] = []
  for (const [code, value] of options) {
    // RFC 3396: a value that is too long for one option is split into several.
    for (let start = 0; start === 0 || start < value.length; start += 255) {
      const end = Math.min(start + 255, value.length)
      bytes.push(code, end - start)
      for (let at = start; at < end; at += 1) bytes.push(value[at] as number)
    }
  }
  bytes.push(option.end)
  return new Uint8Array(bytes)
}

export const uint32Bytes = (value: number): Uint8Array =>
  new Uint8Array([value >>> 24, value >>> 16, value >>> 8, value])
