/**
 * Usage: `probe-address.ts DIRECTORY ADDRESS…`. Probes the addresses on eth0 at the same time. For each of them, prints
 * the MAC address of the host that uses it, or `unused`.
 */
import { arpProbe } from '../../../src/platform/network/address-probe.ts'

const [directory = '', ...addresses] = process.argv.slice(2)
const probe = arpProbe(directory)
const users = await Promise.all(addresses.map((address) => probe.userOf(address, 'eth0')))
process.stdout.write(users.map((user) => user ?? 'unused').join(' '))
