import type { AuditRow } from '../../../node/api/operation-response-schemas.ts'
import { defineCommand, usageError } from '../command.ts'
import { agoText, idText } from '../format.ts'
import { type NodeClient, openNode, type QueryOf } from '../node-client.ts'
import { tableOptions, text, wholeNumber } from '../options.ts'
import { timeOf } from '../time-argument.ts'
import { cellsOf, type Column, formatColumns, printList, type TableArguments } from '../output.ts'
import { resolveUnit } from '../units/unit-names.ts'

const linesMax = 1000
/**
 * `--follow` remembers at most this many printed entries, so that it does not print them twice. Expiry by age is not
 * enough: if a node's clock is ahead, its entries look recent for too long.
 */
const printedMax = 10 * linesMax
const pollMs = 1000
/**
 * Each poll of `--follow` also requests the entries from this long before the newest printed entry, because the nodes'
 * clocks may differ.
 */
const overlapMs = 60_000

function callerText({ caller, id, name }: AuditRow, full: boolean): string {
  if (id === undefined) return caller
  if (name !== undefined) return full ? `${caller} ${name} (${id})` : `${caller} ${name}`
  // An anonymous caller with an id is a joining machine, and the id identifies its join token.
  if (caller === 'anonymous') return `join token ${id}`
  return `${caller} ${caller === 'machine' ? idText(id, full) : id}`
}

const columns = (nowMs: number): readonly Column<AuditRow>[] => [
  {
    name: 'when',
    cell: ({ atMs }, full) => (full ? new Date(atMs).toISOString() : agoText(atMs, nowMs)),
  },
  {
    name: 'caller',
    cell: callerText,
    machineId: ({ caller, id }) => (caller === 'machine' ? id : null),
  },
  { name: 'address', cell: ({ address }) => address },
  { name: 'node', cell: ({ node }) => node },
  {
    name: 'request',
    cell: ({ method, url, unit }) =>
      `${method} ${url}${unit === undefined || url.includes('/units/') ? '' : ` ${unit}`}`,
  },
  {
    name: 'result',
    cell: ({ result, repeated }) =>
      repeated === undefined ? result : `${result}, and ${repeated} other requests`,
  },
  {
    name: 'revision',
    cell: ({ revision }) => (revision === undefined ? '' : String(revision)),
  },
  { name: 'unit', isExtra: true, cell: ({ unit = '' }) => unit },
]

export const audit = defineCommand({
  command: 'audit',
  describe: 'List who changed what, and who was refused',
  builder: (yargs) =>
    yargs
      .options({
        ...tableOptions,
        since: text('Oldest entry: a time such as 2026-05-01T12:00Z, or a duration such as 2h'),
        until: text('Newest entry, in the same form'),
        caller: text('Only requests of the tokens with this name or id'),
        unit: text('Only requests about this unit, its service or its project'),
        lines: {
          alias: 'n',
          default: 50,
          ...wholeNumber(`Number of entries (default 50, at most ${linesMax})`, 1, linesMax),
        },
        follow: { alias: 'f', type: 'boolean', describe: 'Keep printing new entries' },
      })
      .example([
        ['$0 cluster audit --since 2h --unit web', ''],
        ['$0 cluster audit --follow --json', 'One JSON object per line'],
      ])
      .epilogue(
        'Needs the scope admin. Each node logs the requests that it served, in files of ' +
          'limited size. The exit code is 1 if a node does not answer. --follow misses ' +
          'entries of nodes whose clocks are more than a minute behind.',
      ),
  handler: async (args) => {
    const { environment, follow = false, json, setExitCode } = args
    const node = openNode(args)
    const nowMs = environment.wallMs()
    const query = {
      since: timeOf('--since', args.since, nowMs),
      until: timeOf('--until', args.until, nowMs),
      callerId: args.caller,
      unit:
        args.unit === undefined
          ? undefined
          : await resolveUnit(node, args.unit, { mayBeGone: true }),
      limit: args.lines,
    }
    if (follow) {
      if (query.until !== undefined) throw usageError('--follow and --until exclude each other')
      await followEntries(args, node, query)
      return
    }
    const response = await node.readAuditLog(query)
    printList(args, response, columns(nowMs), response.entries, 'no entry matches')
    if (response.silentMachines.length === 0) return
    if (!json) environment.stderr(`no response from ${response.silentMachines.join(', ')}\n`)
    setExitCode(1)
  },
})

type AuditArguments = TableArguments & { readonly json?: boolean | undefined }

/** Requests and prints new entries, until the user presses Ctrl-C. */
async function followEntries(
  { environment, json, full = false }: AuditArguments,
  node: NodeClient,
  query: QueryOf<'readAuditLog'>,
): Promise<void> {
  environment.whenOutputCloses('exit')
  const { signal, sleep, wallMs } = environment
  /** The time of each printed entry, keyed by the entry's JSON text. */
  let printed = new Map<string, number>()
  let { since } = query
  let { limit } = query
  while (!signal.aborted) {
    const { entries } = await node.readAuditLog({ ...query, since, limit })
    const added = entries.filter((entry) => !printed.has(JSON.stringify(entry)))
    for (const entry of added) printed.set(JSON.stringify(entry), entry.atMs)
    const cells = cellsOf(columns(wallMs()), added, full)
    environment.printLines(
      json ? added.map((entry) => JSON.stringify(entry)) : formatColumns(cells),
    )
    // A node's clock can be ahead. The cap at the current time prevents skipping other nodes' new entries.
    const newestMs = Math.min(wallMs(), Math.max(0, ...printed.values()))
    since = Math.max(query.since ?? 0, newestMs - overlapMs)
    limit = linesMax
    printed = new Map(
      [...printed].filter(([, atMs]) => atMs >= newestMs - overlapMs).slice(-printedMax),
    )
    await sleep(pollMs)
  }
}
