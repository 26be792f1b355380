import type { AlertRow } from '../../../node/api/alerts/response-schemas.ts'
import { defineCommand, defineGroup } from '../command.ts'
import { agoText } from '../format.ts'
import { openNode } from '../node-client.ts'
import { tableOptions } from '../options.ts'
import { type Column, printList } from '../output.ts'
import { receivers } from './receivers.ts'
import { silence } from './silences.ts'

const columns = (nowMs: number): readonly Column<AlertRow>[] => [
  { name: 'since', cell: ({ sinceMs }) => agoText(sinceMs, nowMs) },
  {
    name: 'severity',
    cell: ({ severity, isSilenced }) => (isSilenced ? `${severity}, silenced` : severity),
    colour: ({ severity, isSilenced }) => {
      if (isSilenced) return 'dim'
      if (severity === 'critical') return 'red'
      return 'yellow'
    },
  },
  { name: 'rule', cell: ({ rule }) => rule },
  { name: 'problem', cell: ({ summary, description }, full) => (full && description) || summary },
]

const ls = defineCommand({
  command: 'ls',
  describe: 'List the alerts that fire',
  builder: (yargs) =>
    yargs
      .options(tableOptions)
      .example('$0 alerts --full', 'Also show causes and remedies')
      .epilogue('"jangada docs alerts" lists the rules.'),
  handler: async (args) => {
    const node = openNode(args)
    const response = await node.listAlerts()
    printList(args, response, columns(args.environment.wallMs()), response.alerts, 'no alert fires')
  },
})

export const alert = defineGroup('alert', 'List and silence alerts, and manage their receivers', [
  ls,
  silence,
  receivers,
])
