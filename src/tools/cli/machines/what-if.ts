import { describeCluster, describeService, fails } from '../../../base/machines/loss-text.ts'
import { listNames } from '../../../base/text/text.ts'
import type { WhatIfResponse } from '../../../node/api/machines/response-schemas.ts'
import { defineCommand } from '../command.ts'
import { openNode } from '../node-client.ts'
import { optionalWords, tableOptions } from '../options.ts'
import { type Column, printJson, printTable, type TableArguments } from '../output.ts'

type Loss = WhatIfResponse['losses'][number]
type Service = Loss['services'][number]

/** As for a unit that no machine can run. A script can tell it from a failure of the command. */
const doesNotSurviveCode = 3

const serviceColumns: readonly Column<Service>[] = [
  { name: 'service', cell: ({ service }) => service },
  { name: 'outcome', cell: describeService, colour: (row) => (fails(row) ? 'red' : undefined) },
]

const lossColumns: readonly Column<Loss>[] = [
  { name: 'lost', cell: ({ name }) => name },
  { name: 'outcome', cell: summarize, colour: ({ survives }) => (survives ? undefined : 'red') },
]

export const whatIf = defineCommand({
  command: 'what-if [machine..]',
  describe: 'Say what would happen if machines lost power now',
  builder: (yargs) =>
    yargs
      .positional('machine', optionalWords('Machines that fail together, or a label as KEY=VALUE'))
      .options(tableOptions)
      .example([
        ['$0 machine what-if', ''],
        ['$0 machine what-if n2', ''],
        ['$0 machine what-if rack=a', ''],
      ])
      .epilogue(
        'Nothing is changed. Without a machine, it checks each machine and each failure domain. The exit ' +
          'code is 3 if the quorum, a service, a failover or a floating address would not come through.',
      ),
  handler: async (args) => {
    const { environment, machine, json, setExitCode } = args
    const response = await openNode(args).predictLosses({ machine: [...machine] })
    if (json) printJson(environment, response)
    else if (machine.length === 0) printOverview(args, response)
    else for (const loss of response.losses) printLoss(args, loss)
    if (!response.survives) setExitCode(doesNotSurviveCode)
  },
})

function printOverview(args: TableArguments, { losses }: WhatIfResponse): void {
  printTable(args, lossColumns, losses)
  if (!args.legend) return
  args.environment.printLines([
    losses.every(({ survives }) => survives)
      ? 'The cluster survives the loss of any one machine.'
      : 'next: for the reasons: jangada machine what-if MACHINE',
  ])
}

function printLoss(args: TableArguments, loss: Loss): void {
  if (loss.services.length > 0) printTable(args, serviceColumns, loss.services)
  if (args.legend) args.environment.printLines([describeCluster(loss)])
}

function summarize({ survives, keepsQuorum, services, addresses }: Loss): string {
  const listed = (title: string, some: readonly Service[]): string[] =>
    some.length === 0 ? [] : [`${title}: ${listNames(some.map(({ service }) => service))}`]
  const down = services.filter(({ outcome }) => outcome === 'down')
  const partly = services.filter((each) => each.outcome !== 'down' && fails(each))
  const failingOver = services.filter((each) => each.lossMs !== undefined && !fails(each))
  return [
    ...(survives ? ['survives'] : []),
    ...(keepsQuorum ? [] : ['the quorum is lost']),
    ...listed('stays down', down),
    ...listed('does not fail over', partly),
    ...listed('fails over', failingOver),
    ...addresses.flatMap(({ address, to }) => (to ? [] : `no machine takes ${address}`)),
  ].join('; ')
}
