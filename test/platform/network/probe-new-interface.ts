/**
 * Usage: `probe-new-interface.ts DIRECTORY ADDRESS`. While a probe runs on eth0, eth1 takes that name. Prints the MAC
 * address of the host that uses ADDRESS on the new eth0, or `unused`.
 */
import { execFileSync } from 'node:child_process'
import { arpProbe } from '../../../src/platform/network/address-probe.ts'

const [directory = '', address = ''] = process.argv.slice(2)
const probe = arpProbe(directory)
const earlier = probe.userOf('10.77.0.99', 'eth0')
// These calls block, so the earlier probe cannot end meanwhile.
execFileSync('ip', ['link', 'delete', 'eth0'])
execFileSync('ip', ['link', 'property', 'add', 'dev', 'eth1', 'altname', 'eth0'])
const [user] = await Promise.all([probe.userOf(address, 'eth0'), earlier])
process.stdout.write(user ?? 'unused')
