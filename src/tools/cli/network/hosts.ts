import { routeText } from '../../../base/network/proxy.ts'
import { dayOf } from '../../../base/text/text.ts'
import type { HostRow } from '../../../node/api/network/hosts.ts'
import { defineCommand } from '../command.ts'
import type { RequestsRow } from '../generated/api.ts'
import { openNode } from '../node-client.ts'
import { tableOptions } from '../options.ts'
import { type Column, printList, printTable } from '../output.ts'

const colours = {
  up: 'green',
  starting: 'yellow',
  stopped: 'dim',
  failing: 'red',
  down: 'red',
} as const

const columns: readonly Column<HostRow>[] = [
  { name: 'host', cell: routeText },
  { name: 'services', cell: ({ services }) => services.join(', ') },
  { name: 'ready', cell: ({ ready, redirect }) => (redirect === undefined ? String(ready) : '-') },
  { name: 'certificate', cell: certificateText },
  { name: 'state', cell: stateText, colour: ({ state }) => colours[state] },
]

/** Without a quorum, nobody records that a container or a proxy has gone. */
const staleColumns = columns.with(columns.length - 1, {
  name: 'state',
  cell: ({ state }) => `unknown, was ${state}`,
})

function certificateText({ certificate }: HostRow, full: boolean): string {
  const { state, message, notAfterMs = 0 } = certificate
  if (full) return message
  return state === 'valid' ? `until ${dayOf(notAfterMs)}` : state
}

function stateText({ state, cause, redirect }: HostRow): string {
  if (cause !== undefined) return `${state}: ${cause}`
  return redirect === undefined ? state : `${state}: redirects to ${redirect}`
}

const twoDigits = (value: number): number =>
  value < 10 ? Number(value.toPrecision(2)) : Math.round(value)

const shareText = (part: number, { requestsPerSecond }: RequestsRow): string =>
  requestsPerSecond === 0 ? '-' : `${twoDigits((100 * part) / requestsPerSecond)}%`

const latencyText = (ms: number | null): string => (ms === null ? '-' : `${twoDigits(ms)}ms`)

const requestColumns: readonly Column<RequestsRow>[] = [
  { name: 'last minute', cell: ({ name }) => name },
  { name: 'requests', cell: (row) => `${twoDigits(row.requestsPerSecond)}/s` },
  { name: '2xx', cell: (row) => shareText(row.status2xxPerSecond, row) },
  { name: '3xx', cell: (row) => shareText(row.status3xxPerSecond, row) },
  { name: '4xx', cell: (row) => shareText(row.status4xxPerSecond, row) },
  {
    name: '5xx',
    cell: (row) => shareText(row.status5xxPerSecond, row),
    colour: (row) => (row.status5xxPerSecond > 0 ? 'red' : undefined),
  },
  { name: 'median', cell: (row) => latencyText(row.latencyP50Ms) },
  { name: 'p95', cell: (row) => latencyText(row.latencyP95Ms) },
]

export const outageLines = (row: HostRow): string[] => [
  `${routeText(row)} is ${stateText(row)}`,
  ...(row.next === undefined ? [] : [`  next: ${row.next}`]),
]

export const hosts = defineCommand({
  command: 'hosts',
  describe: 'List host names, their state, certificates and requests',
  builder: (yargs) =>
    yargs
      .options(tableOptions)
      .example('$0 hosts --full', 'Also show why a certificate is missing'),
  handler: async (args) => {
    const node = openNode(args)
    const response = await node.listHosts()
    const { requests } = response.stale ? { requests: [] } : await node.listRequests()
    printList(
      args,
      { ...response, requests },
      response.stale ? staleColumns : columns,
      response.hosts,
      'no service has a host name',
    )
    if (args.json || args.fields !== undefined || requests.length === 0) return
    args.environment.printLines([''])
    printTable(args, requestColumns, requests)
  },
})
