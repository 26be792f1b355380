/**
 * Usage: `probe-address.ts DIRECTORY ADDRESS`. Prints the MAC address of the host that uses ADDRESS on eth0, or
 * `unused`.
 */
import { arpProbe } from '../../../src/platform/network/address-probe.ts'

const [directory = '', address = ''] = process.argv.slice(2)
process.stdout.write((await arpProbe(directory).userOf(address, 'eth0')) ?? 'unused')
