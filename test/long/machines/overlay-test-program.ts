/**
 * Runs in a virtual machine in place of the node, and sets up WireGuard. If /run/records.json exists, it also
 * configures the kernel's overlay network from the subnets and endpoints in that file. It writes the result to
 * /run/result.json.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { assertPresent } from '../../../src/base/assert.ts'
import { tablesFor, type TablesInput } from '../../core/network/whole-tables.ts'
import { KernelOverlay } from '../../../src/platform/overlay/device.ts'
import type { EncryptionSetup } from '../../../src/ports/network/overlay.ts'

export interface ProgramRecords extends Pick<TablesInput, 'ownSubnet' | 'subnets' | 'backends'> {
  readonly addresses: Readonly<Record<string, string>>
}

export interface ProgramResult {
  readonly setup: EncryptionSetup
  /** True if everything that `apply` configured is still in the kernel. */
  readonly isIntact: boolean
}

const overlay = new KernelOverlay('/tmp')
const setup = await overlay.setUpEncryption(new Set())
if (existsSync('/run/records.json')) {
  const records = JSON.parse(readFileSync('/run/records.json', 'utf8')) as ProgramRecords
  const tables = tablesFor({
    ...records,
    publicKey: 'publicKey' in setup ? setup.publicKey : undefined,
    addressOf: (machine) => records.addresses[machine],
    listeningPorts: new Set(),
  })
  await overlay.apply(assertPresent(tables, 'the tables'))
}
const result: ProgramResult = { setup, isIntact: await overlay.isIntact() }
writeFileSync('/run/result.json', JSON.stringify(result))
