import { restoreRisks } from '../../../base/backups/restore-loss.ts'
import { isJangadaError } from '../../../base/errors.ts'
import { describeCluster, describeService, fails } from '../../../base/machines/prediction.ts'
import { listNames } from '../../../base/text/text.ts'
import type { SiteLoss, WhatIfResponse } from '../../../node/api/machines/response-schemas.ts'
import { defineCommand, type GlobalArguments, usageError } from '../command.ts'
import { durationText } from '../format.ts'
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
      .options({
        site: {
          type: 'boolean',
          describe: 'Say what a restore would lose if all machines were gone for good',
        },
        ...tableOptions,
      })
      .example([
        ['$0 machine what-if', ''],
        ['$0 machine what-if n2', ''],
        ['$0 machine what-if rack=a', ''],
        ['$0 machine what-if --site', ''],
      ])
      .epilogue(
        'Nothing is changed. Without a machine, it checks each machine and each failure domain. The exit ' +
          'code is 3 if the quorum, a service, a failover or a floating address would not come through.',
      ),
  handler: async (args) => {
    const { environment, machine, json, setExitCode } = args
    if (args.site && machine.length > 0)
      throw usageError('--site means all machines, so it takes no names')
    if (args.site) return printSiteLoss(args)
    const response = await openNode(args).predictLosses({ machine: [...machine] })
    if (json) printJson(environment, response)
    else if (machine.length === 0) printOverview(args, response)
    else for (const loss of response.losses) printLoss(args, loss)
    if (!json) await warnOfServicesThatAreDown(args)
    if (!response.survives) setExitCode(doesNotSurviveCode)
  },
})

/** A prediction names only what the loss changes, so "survives" does not mean that all is well now. */
async function warnOfServicesThatAreDown(args: GlobalArguments): Promise<void> {
  const { services } = await openNode(args).listServices({})
  const down = services.filter(({ counts }) => counts.wanted > 0 && counts.ready === 0)
  if (down.length === 0) return
  const names = listNames(down.map(({ name }) => name))
  args.environment.stderr([`warning: down already: ${names}. See "jangada status"`])
}

async function printSiteLoss(args: GlobalArguments): Promise<void> {
  const response = await openNode(args).predictSiteLoss()
  if (args.json) printJson(args.environment, response)
  else args.environment.printLines(siteLines(response))
  if (!response.survives) args.setExitCode(doesNotSurviveCode)
}

function siteLines({ survives, restore }: SiteLoss): string[] {
  if (restore === undefined)
    return [
      'There is no backup, so all data would be lost.',
      'next: jangada backup add URL, if there is no target; then: jangada backup run',
    ]
  const { lossMs, lacks, excluded, verifiedAgoMs, hasFailedVerification } = restore
  const lines = [`A restore would lose the changes of the last ${durationText(lossMs)}.`]
  if (lacks.length > 0) lines.push(`The backup lacks ${lacks.join(', ')}.`)
  if (excluded.length > 0) lines.push(`The backup leaves out ${excluded.join(', ')} on purpose.`)
  lines.push(...restoreRisks(restore))
  if (!hasFailedVerification && verifiedAgoMs !== undefined)
    lines.push(`A backup was last read back ${durationText(verifiedAgoMs)} ago.`)
  return survives ? lines : [...lines, 'next: jangada backup ls']
}

/**
 * Before a command takes machines away, says what happens without them. Without `machine`, they go in turn. A prediction
 * that fails does not keep the command from its work, which reports a wrong name or a missing quorum itself.
 */
export async function printPrediction(
  args: GlobalArguments,
  query: {
    readonly machine?: string[]
    readonly drain?: 'all' | 'copied' | 'none'
    readonly leaves?: boolean
  },
): Promise<void> {
  if (args.json) return
  const response = await openNode(args)
    .predictLosses(query)
    .catch((error: unknown) => {
      if (!isJangadaError(error) || error.code === 'JGD_UNREACHABLE') throw error
    })
  for (const loss of response?.losses ?? []) {
    if (loss.keepsQuorum && loss.services.length + loss.addresses.length === 0) continue
    const title = `Without ${listNames(loss.machines)}:`
    if (query.machine === undefined) {
      if (!loss.survives || loss.services.some(({ outcome }) => outcome === 'moves'))
        args.environment.stderr([`${title} ${summarize(loss)}`])
      continue
    }
    const lines = loss.services.map((each) => `  ${each.service} ${describeService(each)}`)
    args.environment.stderr([title, ...lines, `  ${describeCluster(loss)}`])
  }
}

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
    ...listed(
      'stops while its volumes move',
      services.filter(({ outcome }) => outcome === 'moves'),
    ),
    ...addresses.flatMap(({ address, to }) => (to ? [] : `no machine takes ${address}`)),
  ].join('; ')
}
