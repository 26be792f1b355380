/** `jangada address`: the floating addresses of the cluster. */
import type { AddressRow } from '../../../node/api/network/address-rows.ts'
import { defineCommand, defineGroup } from '../command.ts'
import { agoText } from '../format.ts'
import { openNode } from '../node-client.ts'
import { tableOptions, word } from '../options.ts'
import { type Column, printResult, printList } from '../output.ts'

const holderText = ({ holder }: AddressRow): string =>
  holder === null ? 'no machine' : (holder.name ?? holder.machineId)

export const addressText = (row: AddressRow): string => `${row.address} on ${holderText(row)}`

const columns = (nowMs: number): readonly Column<AddressRow>[] => [
  { name: 'address', cell: (row) => row.address },
  { name: 'machine', cell: holderText },
  { name: 'since', cell: ({ sinceMs }) => agoText(sinceMs, nowMs) },
]

const ls = defineCommand({
  command: 'ls',
  describe: 'List the floating addresses, and the machines that hold them',
  builder: (yargs) => yargs.options(tableOptions),
  handler: async (args) => {
    const response = await openNode(args).listAddresses()
    const none = 'no floating addresses\nnext: jangada address add ADDRESS'
    printList(args, response, columns(args.environment.wallMs()), response.addresses, none)
  },
})

const add = defineCommand({
  command: 'add <address>',
  describe: 'Add an address that always leads to a healthy machine',
  builder: (yargs) =>
    yargs
      .positional('address', word("An unused IPv4 address in the machines' subnet"))
      .example('$0 address add 10.77.0.50', '')
      .epilogue(
        'Service ports, the API and the dashboard answer at the address. ' +
          'If another DHCP server serves the subnet, choose an address outside its range.',
      ),
  handler: async (args) => {
    const row = await openNode(args).addAddress(args.address)
    printResult(args, row, [`Floating address ${addressText(row)}`])
  },
})

const rm = defineCommand({
  command: 'rm <address>',
  describe: 'Remove a floating address',
  builder: (yargs) =>
    yargs
      .positional('address', word('The floating address'))
      .example('$0 address rm 10.77.0.50', ''),
  handler: async (args) => {
    const response = await openNode(args).removeAddress(args.address)
    printResult(args, response, [`Floating address ${response.removed} removed`])
  },
})

export const address = defineGroup(
  'address',
  'Manage floating addresses, which move between machines',
  [ls, add, rm],
)
