import { routeText } from '../../../base/network/proxy.ts'
import { dayOf } from '../../../base/text/text.ts'
import type { HostRow } from '../../../node/api/network/hosts.ts'
import { defineCommand } from '../command.ts'
import { openNode } from '../node-client.ts'
import { tableOptions } from '../options.ts'
import { type Column, printList } from '../output.ts'

const colours = { up: 'green', starting: 'yellow', stopped: 'dim', down: 'red' } as const

const columns: readonly Column<HostRow>[] = [
  { name: 'host', cell: routeText },
  { name: 'services', cell: ({ services }) => services.join(', ') },
  { name: 'ready', cell: ({ ready, redirect }) => (redirect === undefined ? String(ready) : '-') },
  { name: 'certificate', cell: certificateText },
  { name: 'state', cell: stateText, colour: ({ state }) => colours[state] },
]

function certificateText({ certificate }: HostRow, full: boolean): string {
  const { state, message, notAfterMs = 0 } = certificate
  if (full) return message
  return state === 'valid' ? `until ${dayOf(notAfterMs)}` : state
}

function stateText({ state, cause, redirect }: HostRow): string {
  if (cause !== undefined) return `${state}: ${cause}`
  return redirect === undefined ? state : `${state}: redirects to ${redirect}`
}

export const outageLines = (row: HostRow): string[] => [
  `${routeText(row)} is ${stateText(row)}`,
  ...(row.next === undefined ? [] : [`  next: ${row.next}`]),
]

export const hosts = defineCommand({
  command: 'hosts',
  describe: 'List host names, their state and their certificates',
  builder: (yargs) =>
    yargs
      .options(tableOptions)
      .example('$0 hosts --full', 'Also show why a certificate is missing'),
  handler: async (args) => {
    const response = await openNode(args).listHosts()
    printList(args, response, columns, response.hosts, 'no service has a host name')
  },
})
