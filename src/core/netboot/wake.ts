/** The Wake-on-LAN packet. */
import { concat, fromHex } from '../../base/encoding/bytes.ts'
import type { Mac } from './hardware.ts'

/** AMD's "magic packet": six bytes of ones, then the MAC address 16 times. */
export function magicPacket(mac: Mac): Uint8Array {
  const address = fromHex(mac.replaceAll(':', ''))
  return concat([new Uint8Array(6).fill(0xff), ...Array.from({ length: 16 }, () => address)])
}
