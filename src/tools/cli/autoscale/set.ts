import type { Argv, InferredOptionTypes } from 'yargs'
import { parseBytes } from '../../../core/units/docker-values.ts'
import type {
  AutoscalerDryRun,
  AutoscalerSettings,
} from '../../../node/api/autoscalers/response-schemas.ts'
import { readSecret } from '../cluster/prompt.ts'
import { defineCommand, type GlobalArguments, usageError } from '../command.ts'
import { interruptedCode } from '../environment.ts'
import { agoText, countText } from '../format.ts'
import { openNode } from '../node-client.ts'
import { duration, text, wholeNumber } from '../options.ts'
import { type Column, printJson, printTable, type TableArguments } from '../output.ts'
import { readingColumns, targetPositional, templateOf } from './targets.ts'

const setOptions = {
  min: { default: 1, ...wholeNumber('Minimum number of instances (default 1)', 0) },
  max: { ...wholeNumber('Maximum number of instances'), demandOption: true },
  cpu: text('Target per instance: CPU cores such as 0.5, or 70% of its reservation'),
  memory: text('Target per instance: a size such as 512M, or 70% of its reservation'),
  requests: text('Target per instance: requests a second to its host names'),
  url: text(
    'URL that returns the total load, such as a queue length; - reads the URL from standard input',
  ),
  field: text('Field of the JSON response that holds the number, such as queue.length'),
  'per-instance': text('How much of the number from --url one instance can handle'),
  'down-after': duration(
    'Remove instances when they have not been needed for this long (default 5m)',
  ),
  'dry-run': { type: 'boolean', describe: 'Only show what it would have done in the last hour' },
} as const

type SetArguments = Pick<GlobalArguments, 'environment'> & InferredOptionTypes<typeof setOptions>

export const set = defineCommand({
  command: 'set <target>',
  describe: 'Create an autoscaler, or replace all its settings',
  // The command inherits the table output options from `autoscale`.
  builder: (yargs) =>
    (yargs as Argv<GlobalArguments & TableArguments>)
      .positional('target', targetPositional)
      .options(setOptions)
      .example([
        ['$0 service autoscale set web@ --max 10 --cpu 70%', ''],
        ['$0 service autoscale set shop/web --max 10 --memory 512M --dry-run', ''],
        ['$0 service autoscale set shop/web --max 10 --requests 50', ''],
        ['$0 service autoscale set mail@ --max 9 --url - --per-instance 50 < url', ''],
      ])
      .epilogue('With several metrics, the one that needs the most instances decides.'),
  handler: async (args) => {
    const { environment, json } = args
    const node = openNode(args)
    const name = await templateOf(node, args.target)
    const settings = await readSettings(args)
    if (settings === undefined) return args.setExitCode(interruptedCode)
    if (args['dry-run']) {
      const response = await node.previewAutoscaler(name, settings)
      return json ? printJson(environment, response) : printDryRun(args, name, settings, response)
    }
    const response = await node.setAutoscaler(name, settings)
    if (json) return printJson(environment, response)
    environment.printLines([
      `${name} scales between ${settings.min} and ${countText(settings.max, 'instance')}`,
      `next: jangada service autoscale show ${name}`,
    ])
  },
})

/** Undefined when the user cancelled the prompt. Throws JGD_USAGE. */
async function readSettings(args: SetArguments): Promise<AutoscalerSettings | undefined> {
  const { min, max, cpu, memory, requests } = args
  const { url, field, 'per-instance': share, 'down-after': downMs } = args
  const settings = {
    min,
    max,
    ...(downMs !== undefined && { downWindowMs: downMs }),
    ...(cpu !== undefined && { cpu: usageTarget('--cpu', cpu, Number) }),
    ...(memory !== undefined && { memory: usageTarget('--memory', memory, parseBytes) }),
    ...(requests !== undefined && {
      requests: requirePositive('--requests', requests, Number(requests)),
    }),
  }
  if (url === undefined) {
    if ((field ?? share) === undefined) return settings
    throw usageError('--field and --per-instance are only for --url')
  }
  if (share === undefined) throw usageError('--url needs --per-instance')
  const perInstance = requirePositive('--per-instance', share, Number(share))
  const { username, password } = URL.parse(url) ?? {}
  if (username || password) {
    const message = 'every user of this machine can see the password in --url'
    throw usageError(message, 'use "--url -", and type the URL or pass it on standard input')
  }
  const address = url === '-' ? (await readSecret(args.environment, 'URL'))?.trim() : url
  if (address === undefined) return undefined
  return { ...settings, url: { address, perInstance, ...(field !== undefined && { field }) } }
}

function usageTarget(option: string, given: string, parse: (amount: string) => number | undefined) {
  const unit = given.endsWith('%') ? 'percent' : 'absolute'
  const value = unit === 'percent' ? Number(given.slice(0, -1)) : parse(given)
  return { unit, value: requirePositive(option, given, value) } as const
}

function requirePositive(option: string, given: string, value: number | undefined): number {
  if (value !== undefined && Number.isFinite(value) && value > 0) return value
  throw usageError(`${option} ${given} is not an amount above 0`)
}

type Change = NonNullable<AutoscalerDryRun['replay']>['changes'][number]

const changeColumns = (nowMs: number): readonly Column<Change>[] => [
  { name: 'when', cell: ({ atMs }) => agoText(atMs, nowMs) },
  { name: 'from', cell: ({ from }) => String(from) },
  { name: 'to', cell: ({ to }) => String(to) },
  { name: 'cause', cell: ({ reason }) => reason },
]

const urlHistoryText = (startMs: number | null, nowMs: number): string =>
  startMs !== null
    ? `The history of the URL begins ${agoText(startMs, nowMs)}.`
    : 'The URL has no history: no autoscaler has read a number from it in the last hour.'

function printDryRun(
  args: TableArguments,
  name: string,
  { cpu, memory, requests }: AutoscalerSettings,
  { instances, replay, url, urlHistoryStartMs, firstRound }: AutoscalerDryRun,
): void {
  const { printLines, wallMs } = args.environment
  if (replay !== null) {
    const { startMs, startCount, changes } = replay
    const start = `The history of ${name} begins ${agoText(startMs, wallMs())}`
    printLines([`${start}, when the load needed ${countText(startCount, 'instance')}.`])
    if (changes.length > 0) printTable(args, changeColumns(wallMs()), changes)
    else printLines(['The autoscaler would have kept that number.'])
  } else if ((cpu ?? memory ?? requests) !== undefined) {
    printLines([`No instance of ${name} was measured in the last hour.`])
  }
  if (url !== null) {
    printLines([urlHistoryText(urlHistoryStartMs, wallMs()), 'Its current value:'])
    printTable({ ...args, fields: undefined }, readingColumns, [url])
  }
  if (firstRound !== null) {
    const { from, to, reason } = firstRound
    const action = from === to ? `keep ${countText(to, 'instance')}` : `scale from ${from} to ${to}`
    printLines([`It would ${action} now: ${reason}.`])
  }
  printLines([`Nothing was changed: ${name} has ${countText(instances, 'instance')}.`])
}
