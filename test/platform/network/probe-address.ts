/** Prints the MAC address of the host that uses an address on eth0, or `unused`: `probe-address.ts DIRECTORY ADDRESS`. */
import { arpProbe } from '../../../src/platform/network/address-probe.ts'

const [directory = '', address = ''] = process.argv.slice(2)
process.stdout.write((await arpProbe(directory).userOf(address, 'eth0')) ?? 'unused')
