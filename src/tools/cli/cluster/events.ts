import { authorText } from '../../../base/author.ts'
import { isJangadaError } from '../../../base/errors.ts'
import type { PublicEvent } from '../../../node/api/response-schemas.ts'
import type { EventBatch } from '../../../node/api/cluster/events.ts'
import type { Colour } from '../colour.ts'
import { defineCommand, type GlobalArguments, usageError } from '../command.ts'
import { agoText } from '../format.ts'
import { readEvents } from '../kv/server-sent-events.ts'
import { type NodeClient, openNode } from '../node-client.ts'
import { tableOptions, text, wholeNumber } from '../options.ts'
import { type Column, printJson, printTable } from '../output.ts'
import { timeOf } from '../time-argument.ts'
import { fullNames, requireExistingName, translateNames } from '../units/unit-names.ts'

const eventsDefault = 50
const eventsMax = 1000
const retryMs = 500

const colours: Readonly<Record<PublicEvent['severity'], Colour | undefined>> = {
  info: undefined,
  warning: 'yellow',
  alarm: 'red',
}

const columns = (nowMs: number): readonly Column<PublicEvent>[] => [
  { name: 'when', cell: ({ atMs }) => agoText(atMs, nowMs) },
  {
    name: 'severity',
    cell: ({ severity }) => severity,
    colour: ({ severity }) => colours[severity],
  },
  { name: 'by', cell: ({ author }) => (author ? authorText(author) : '') },
  { name: 'message', cell: ({ message }) => message },
  { name: 'kind', isExtra: true, cell: ({ kind }) => kind },
  { name: 'code', isExtra: true, cell: ({ code }) => code },
]

export const events = defineCommand({
  command: 'events',
  describe: 'List recent events with their authors, the newest last',
  builder: (yargs) =>
    yargs
      .options({
        follow: {
          alias: 'f',
          type: 'boolean',
          describe: 'Keep printing new events, one line each',
        },
        unit: text("Only events about this project, service or unit, or a pattern such as 'web@*'"),
        machine: text('Only events about this machine'),
        lines: {
          alias: 'n',
          ...wholeNumber(
            `Number of events (default ${eventsDefault}; with --since, the maximum of ${eventsMax})`,
            1,
            eventsMax,
          ),
        },
        since: text('Oldest event: a time such as 2026-05-01T12:00Z, or a duration such as 2h'),
        ...tableOptions,
      })
      .example([
        ['$0 events --unit web --since 2h', ''],
        ['$0 events -f --machine n2', ''],
        ['$0 events -f --json', 'One JSON object per line'],
      ])
      .epilogue(
        'With -f, times are in UTC. If the node stops, the command continues as soon as a node answers at the same ' +
          'address, without gaps or duplicates.',
      ),
  handler: async (args) => {
    const { environment, json, follow, machine } = args
    if (follow && args.fields !== undefined)
      throw usageError('--fields and --follow exclude each other')
    const node = openNode(args)
    const unit = args.unit === undefined ? undefined : await unitPatterns(node, args.unit)
    const filter = { unit, machine }
    const since = timeOf('--since', args.since, environment.wallMs())
    const limit = args.lines ?? (since === undefined ? eventsDefault : eventsMax)
    const response = await node.listEvents({ limit, since, ...filter })
    if (args.unit !== undefined && !follow && response.events.length === 0) {
      // The other filters may hide the events of a unit that is gone.
      const ever = await node.listEvents({ limit: 1, unit })
      if (ever.events.length === 0) await requireExistingName(node, args.unit)
    }
    if (args.lines === undefined && response.events.length === eventsMax) {
      environment.stderr(
        `jangada: only the latest ${eventsMax} events are shown; --unit and --machine find earlier ones\n`,
      )
    }
    if (follow) {
      printEach(args, response.events)
      await followEvents(args, filter, response.revision)
    } else if (json) printJson(environment, response)
    else printTable(args, columns(environment.wallMs()), response.events, 'no events')
  },
})

async function unitPatterns(node: NodeClient, word: string): Promise<string[]> {
  return fullNames(await translateNames(node, [word], { service: 'instances', mayBeGone: true }))
}

/** Runs until the user interrupts the command. */
async function followEvents(
  args: GlobalArguments,
  filter: { readonly unit: string[] | undefined; readonly machine: string | undefined },
  revision: number,
): Promise<void> {
  const { environment } = args
  const node = openNode(args)
  environment.whenOutputCloses('exit')
  let after = revision
  let isDisconnected = false
  while (!environment.signal.aborted) {
    try {
      const chunks = await node.watchEvents({ ...filter, after })
      for await (const { data } of readEvents(chunks)) {
        const batch = JSON.parse(data) as EventBatch
        await node.learnNamesIn(data, { isHistory: true })
        printEach(args, batch.events)
        after = batch.revision
        isDisconnected = false
      }
    } catch (error) {
      if (environment.signal.aborted) return
      if (!temporaryCodes.some((code) => isJangadaError(error, code))) throw error
      if (!isDisconnected) environment.stderr('jangada: the node does not answer; retrying\n')
      isDisconnected = true
    }
    if (!environment.signal.aborted) await environment.sleep(retryMs)
  }
}

const temporaryCodes = ['JGD_UNREACHABLE', 'JGD_NO_QUORUM', 'JGD_SHUTTING_DOWN'] as const

function printEach({ environment, json }: GlobalArguments, all: readonly PublicEvent[]): void {
  if (all.length > 0)
    environment.printLines(all.map((event) => (json ? JSON.stringify(event) : lineOf(event))))
}

const lineOf = ({ atMs, severity, author, message }: PublicEvent) => [
  `${timeText(atMs)}  `,
  { text: severity.padEnd('warning'.length), colour: colours[severity] },
  `  ${message}`,
  { text: author ? ` (by ${authorText(author)})` : '', colour: 'dim' as const },
]

/** A machine may report any time, even one that `Date` cannot represent, so the time is capped. */
const timeText = (atMs: number): string =>
  new Date(Math.min(atMs, 8e15)).toISOString().replace(/\.\d+Z$/, 'Z')
