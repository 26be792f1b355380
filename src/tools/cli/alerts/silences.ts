/** `jangada alert silence`: keeps alerts from being sent for a while. */
import { shortIdDigits } from '../../../base/ids.ts'
import { serviceOf } from '../../../base/units/services.ts'
import type { SilenceRow } from '../../../node/api/alerts/response-schemas.ts'
import { defineCommand, defineGroup } from '../command.ts'
import { agoText, durationText } from '../format.ts'
import { openNode } from '../node-client.ts'
import { completes, duration, tableOptions, text, word } from '../options.ts'
import { type Column, printResult, printList } from '../output.ts'
import { translateNames, withNearestName } from '../units/unit-names.ts'
import { isJangadaError } from '../../../base/errors.ts'

const shortIdOf = ({ id }: SilenceRow): string => id.slice(0, shortIdDigits)

const matchersText = ({ matchers }: SilenceRow): string =>
  Object.entries(matchers)
    .map((pair) => pair.join('='))
    .join(' ')

/** Most alerts are about a whole service, because its failing replicas change. */
function serviceNote({ matchers: { unit } }: SilenceRow): string[] {
  if (unit === undefined || serviceOf(unit) === unit) return []
  const option = `--unit ${serviceOf(unit)}`
  return [
    `Alerts about its whole service, such as JangadaUnitFailing, are still sent. For these, use ${option}`,
  ]
}

const add = defineCommand({
  command: 'add',
  aliases: '$0',
  describe: 'Do not send the alerts that match all given options',
  builder: (yargs) =>
    yargs
      .options({
        rule: text('Alerts of this rule, such as JangadaDiskFillingUp'),
        machine: text('Alerts about this machine, or caused by it'),
        project: { ...text('Alerts about this Compose project'), ...completes('projects') },
        unit: text('Alerts about this unit, or about the containers of this service'),
        for: { ...duration('Duration of the silence, such as 30m or 2h'), default: '1h' },
        reason: { ...text('Why the alerts are silenced'), demandOption: true },
      })
      .example([
        ['$0 alert silence --machine n3 --for 2h --reason "new disk"', ''],
        ['$0 alert silence --project shop --reason migration', ''],
      ])
      .epilogue('An alert that still fires when the silence ends is sent then.'),
  handler: async (args) => {
    const { rule, machine, project, reason } = args
    const node = openNode(args)
    const [unit] = await translateNames(node, [args.unit ?? []].flat(), {
      service: 'silence',
      mayBeGone: true,
    })
    const request = {
      durationMs: args.for,
      reason,
      ...(rule !== undefined && { rule }),
      ...(machine !== undefined && { machine }),
      ...(project !== undefined && { project }),
      ...(unit !== undefined && { unit }),
    }
    const silence = await node.addSilence(request).catch(async (error: unknown) => {
      throw unit !== undefined && isJangadaError(error)
        ? await withNearestName(node, unit, error)
        : error
    })
    printResult(args, silence, [
      `Alerts with ${matchersText(silence)} are silenced for ${durationText(silence.leftMs)}`,
      ...serviceNote(silence),
      `next: to end the silence early: jangada alert silence rm ${shortIdOf(silence)}`,
    ])
  },
})

const columns = (nowMs: number): readonly Column<SilenceRow>[] => [
  { name: 'id', cell: (row, full) => (full ? row.id : shortIdOf(row)) },
  { name: 'matches', cell: matchersText },
  { name: 'left', cell: ({ leftMs }) => durationText(leftMs) },
  { name: 'added', isExtra: true, cell: ({ createdMs }) => agoText(createdMs, nowMs) },
  { name: 'by', cell: ({ by }) => by },
  { name: 'reason', cell: ({ reason }) => reason },
]

const ls = defineCommand({
  command: 'ls',
  describe: 'List the silences, including those of drained machines',
  builder: (yargs) => yargs.options(tableOptions),
  handler: async (args) => {
    const node = openNode(args)
    const response = await node.listSilences()
    const emptyMessage = 'no alert is silenced'
    printList(args, response, columns(args.environment.wallMs()), response.silences, emptyMessage)
  },
})

const rm = defineCommand({
  command: 'rm <id>',
  describe: 'End a silence',
  builder: (yargs) => yargs.positional('id', word('Id of the silence')),
  handler: async (args) => {
    const silence = await openNode(args).deleteSilence(args.id)
    printResult(args, silence, `Silence ${shortIdOf(silence)} removed\n`)
  },
})

export const silence = defineGroup('silence', 'Add, list and end silences of alerts', [add, ls, rm])
