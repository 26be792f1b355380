import type { Argv } from 'yargs'
import { JangadaError } from '../../../base/errors.ts'
import type {
  AutoscalerRound,
  AutoscalerRow,
} from '../../../node/api/autoscalers/response-schemas.ts'
import { defineCommand, defineGroup, type GlobalArguments } from '../command.ts'
import { durationText } from '../format.ts'
import { openNode } from '../node-client.ts'
import { tableOptions } from '../options.ts'
import {
  type Column,
  formatColumns,
  printJson,
  printResult,
  printTable,
  printList,
  type TableArguments,
} from '../output.ts'
import { set } from './set.ts'
import { metricsText, readingColumns, targetPositional, templateOf } from './targets.ts'

const noDecisionText = 'the leader has not reported a decision yet'

const countsText = ({ from, to }: AutoscalerRound): string =>
  from === to ? String(to) : `${from}->${to}`

const stateColours = {
  active: 'green',
  'no-data': 'yellow',
  paused: 'yellow',
  blocked: 'red',
} as const

const columns: readonly Column<AutoscalerRow>[] = [
  { name: 'target', cell: ({ name }) => name },
  { name: 'min', cell: ({ min }) => String(min) },
  { name: 'max', cell: ({ max }) => String(max) },
  { name: 'instances', cell: ({ lastRound }) => (lastRound ? countsText(lastRound) : '') },
  {
    name: 'state',
    cell: ({ lastRound }) => lastRound?.state ?? '',
    colour: ({ lastRound }) => (lastRound ? stateColours[lastRound.state] : undefined),
  },
  { name: 'metrics', isExtra: true, cell: metricsText },
  { name: 'down-after', isExtra: true, cell: ({ downWindowMs }) => durationText(downWindowMs) },
  { name: 'decision', cell: ({ lastRound }) => lastRound?.reason ?? noDecisionText },
]

const show = defineCommand({
  command: 'show <target>',
  describe: 'Explain the last decision of an autoscaler, metric by metric',
  // The command inherits the table output options from `autoscale`.
  builder: (yargs) =>
    (yargs as Argv<GlobalArguments & TableArguments>)
      .positional('target', targetPositional)
      .example('$0 service autoscale show web@', ''),
  handler: async (args) => {
    const { environment, json } = args
    const node = openNode(args)
    const name = await templateOf(node, args.target)
    const [row] = (await node.listAutoscalers({ name })).autoscalers
    if (row === undefined) {
      const hint = '"jangada service autoscale ls" lists them'
      throw new JangadaError('JGD_NOT_FOUND', `${name} has no autoscaler`, { hint })
    }
    if (json) return printJson(environment, row)
    const round = row.lastRound
    const decision = round && `${round.reason} (${durationText(round.ageMs)} ago)`
    environment.printLines(
      formatColumns([
        ['Target:', name],
        [
          'Instances:',
          `${round ? countsText(round) : 'unknown'}, between ${row.min} and ${row.max}`,
        ],
        ['Metrics:', metricsText(row)],
        ['Down after:', durationText(row.downWindowMs)],
        ['State:', round?.state ?? 'unknown'],
        ['Decision:', decision ?? noDecisionText],
        ['History:', `jangada events --unit ${name}`],
      ]),
    )
    if (round === null || round.readings.length === 0) return
    environment.printLines([''])
    printTable(args, readingColumns, round.readings)
  },
})

const rm = defineCommand({
  command: 'rm <target>',
  describe: 'Remove an autoscaler; the instances stay as they are',
  builder: (yargs) =>
    yargs.positional('target', targetPositional).example('$0 service autoscale rm shop/web', ''),
  handler: async (args) => {
    const node = openNode(args)
    const response = await node.deleteAutoscaler(await templateOf(node, args.target))
    printResult(args, response, [
      `The autoscaler of ${response.name} is removed. Its instances stay`,
    ])
  },
})

const ls = defineCommand({
  command: 'ls',
  describe: 'List the autoscalers with their last decisions',
  builder: (yargs) =>
    yargs.options(tableOptions).epilogue('"jangada docs autoscaling" explains the rules.'),
  handler: async (args) => {
    const node = openNode(args)
    const response = await node.listAutoscalers()
    const emptyMessage = 'there are no autoscalers\nnext: jangada service autoscale set --help'
    printList(args, response, columns, response.autoscalers, emptyMessage)
  },
})

export const autoscale = defineGroup('autoscale', 'Let the number of instances follow the load', [
  ls,
  set,
  show,
  rm,
])
