/**
 * Runs in a virtual machine in place of the node. It sets up the encryption, applies the tables for the records in
 * /run/records.json if that file exists, and writes the result to /run/result.json.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { assertPresent } from '../../../src/base/assert.ts'
import { tablesFor, type TablesInput } from '../../../src/core/network/tables.ts'
import { KernelOverlay } from '../../../src/platform/overlay/device.ts'
import type { EncryptionSetup } from '../../../src/ports/network/overlay.ts'

export interface DriverRecords extends Pick<TablesInput, 'own' | 'subnets' | 'endpoints'> {
  readonly addresses: Readonly<Record<string, string>>
}

export interface DriverResult {
  readonly setup: EncryptionSetup
  readonly isIntact: boolean
}

const overlay = new KernelOverlay()
const setup = await overlay.setUpEncryption(new Set())
if (existsSync('/run/records.json')) {
  const records = JSON.parse(readFileSync('/run/records.json', 'utf8')) as DriverRecords
  const tables = tablesFor({
    ...records,
    publicKey: 'publicKey' in setup ? setup.publicKey : undefined,
    addressOf: (machine) => records.addresses[machine],
    listeningPorts: new Set(),
  })
  await overlay.apply(assertPresent(tables, 'the tables'))
}
const result: DriverResult = { setup, isIntact: await overlay.isIntact() }
writeFileSync('/run/result.json', JSON.stringify(result))
