import type { LeaseRow, LeasesResponse } from '../../../node/api/operation-response-schemas.ts'
import { defineCommand, defineGroup } from '../command.ts'
import { agoText, idText } from '../format.ts'
import { openNode } from '../node-client.ts'
import { tableOptions, word } from '../options.ts'
import { type Column, printJson, printResult, printTable } from '../output.ts'

const yesNo = (value: boolean): string => (value ? 'yes' : 'no')

const columns = (nowMs: number): readonly Column<LeaseRow>[] => [
  { name: 'address', cell: ({ address }) => address },
  { name: 'mac', cell: ({ mac }) => mac },
  { name: 'state', cell: ({ state }) => state },
  { name: 'reserved', cell: ({ isReserved }) => yesNo(isReserved) },
  { name: 'admitted', cell: ({ isAdmitted }) => yesNo(isAdmitted) },
  { name: 'machine', cell: ({ machineName }) => machineName ?? '' },
  {
    name: 'id',
    isExtra: true,
    cell: ({ machineId }, full) => idText(machineId ?? '', full),
    machineId: ({ machineId }) => machineId,
  },
  { name: 'subnet', isExtra: true, cell: ({ subnet }) => subnet },
  { name: 'since', cell: ({ boundMs }) => agoText(boundMs, nowMs) },
  { name: 'seen', cell: ({ seenMs }) => (seenMs === null ? '' : agoText(seenMs, nowMs)) },
]

const warningLines = ({ warnings }: LeasesResponse): readonly string[] =>
  warnings.map((warning) => `warning: ${warning}`)

const ls = defineCommand({
  command: 'ls',
  describe: 'List the addresses that DHCP has given to machines',
  builder: (yargs) =>
    yargs
      .options(tableOptions)
      .epilogue(
        'SEEN is when the machine last got or renewed its lease. Only some renewals ' +
          'are recorded, so SEEN can be up to four lease times out of date.',
      ),
  handler: async (args) => {
    const { environment, json } = args
    const response = await openNode(args).listDhcpLeases()
    if (json) printJson(environment, response)
    else {
      const emptyMessage =
        'DHCP has given no address to a machine yet\nnext: jangada boot subnet ls shows where it answers'
      printTable(args, columns(environment.wallMs()), response.leases, emptyMessage)
      environment.stderr(warningLines(response))
    }
  },
})

const leasePositional = word('The MAC address or the IP address of a machine')

const reserve = defineCommand({
  command: 'reserve <lease> [address]',
  describe: 'Reserve an address for a machine',
  builder: (yargs) =>
    yargs
      .positional('lease', leasePositional)
      .positional('address', {
        type: 'string',
        describe: 'The address to reserve; by default the one that the machine has',
      })
      .example([
        ['$0 boot lease reserve 52:54:00:12:34:56 10.77.0.20', ''],
        ['$0 boot lease reserve 10.77.0.150', ''],
      ])
      .epilogue(
        'The address may be outside of the range of its subnet. A machine that has another address gets this one when ' +
          'it renews its lease or restarts.',
      ),
  handler: async (args) => {
    const { environment, json, lease, address } = args
    const body = address === undefined ? {} : { address }
    const response = await openNode(args).reserveDhcpLease(lease, body)
    if (json) printJson(environment, response)
    else {
      const lines = response.leases.map((row) => `${row.address} is reserved for ${row.mac}`)
      environment.printLines(lines)
      environment.stderr(warningLines(response))
    }
  },
})

const free = defineCommand({
  command: 'free <lease>',
  describe: 'Free the address of a machine, and end its reservation',
  builder: (yargs) =>
    yargs
      .positional('lease', leasePositional)
      .example([
        ['$0 boot lease free 10.77.0.150', ''],
        ['$0 boot lease free 52:54:00:12:34:56', ''],
      ])
      .epilogue('The address stays assigned while a ready machine of the cluster uses it.'),
  handler: async (args) => {
    const { lease } = args
    const response = await openNode(args).freeDhcpLease(lease)
    printResult(
      args,
      response,
      response.freed.map((address) => `The lease of ${address} has ended`),
    )
  },
})

export const leases = defineGroup('lease', 'Manage the addresses that DHCP gives to machines', [
  ls,
  reserve,
  free,
])
