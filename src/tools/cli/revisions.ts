/** What `history` and `compose history` share: the table of revisions, one revision, and the difference between two. */
import type { InferredOptionTypes } from 'yargs'
import { authorText } from '../../base/author.ts'
import { JangadaError } from '../../base/errors.ts'
import { causeText, type RevisionParts } from '../../core/compose/describe.ts'
import type { HistoryRow } from '../../node/api/services/response-schemas.ts'
import { type GlobalArguments, usageError } from './command.ts'
import { agoText } from './format.ts'
import { tableOptions, text, wholeNumber } from './options.ts'
import { type Column, printJson, printTable } from './output.ts'

export const historyOptions = {
  revision: { ...wholeNumber('Print this revision'), conflicts: 'diff' },
  diff: text('Print what revision N has changed, or the difference between two: 1..3'),
  ...tableOptions,
} as const

export interface History<Row extends HistoryRow> {
  /** For messages: what has the history, and the command that lists it. */
  readonly what: string
  readonly command: string
  /** The current revision comes last. */
  readonly rows: readonly Row[]
  /** What `--json` prints in place of the table. */
  readonly json: object
  readonly columns?: readonly Column<Row>[]
  readonly noteOf?: (row: Row) => string | undefined
  /** The parts of a revision, and what `--json` prints. */
  readonly read: (row: Row) => Promise<{ readonly parts: RevisionParts; readonly json: object }>
}

export async function printHistory<Row extends HistoryRow>(
  args: GlobalArguments & InferredOptionTypes<typeof historyOptions>,
  history: History<Row>,
): Promise<void> {
  const { environment, json } = args
  const { what, command, rows } = history
  const read = (wanted: number) => {
    const row = rows.find(({ number }) => number === wanted)
    if (row !== undefined) return history.read(row)
    throw new JangadaError('JGD_NOT_FOUND', `${what} has no revision ${wanted}`, {
      hint: `to list the revisions: ${command}`,
    })
  }
  if (args.diff !== undefined) {
    const [from, to] = rangeOf(args.diff)
    const after = (await read(to)).parts
    const { differenceOf } = await import('../../core/compose/difference.ts')
    const changes = differenceOf(from === 0 ? new Map() : (await read(from)).parts, after)
    if (json) return printJson(environment, { from, to, changes })
    const lines = changes.flatMap(({ at, lines: changed }) => [`@@ ${at} @@`, ...changed])
    if (lines.length === 0) return environment.stderr(`Revisions ${from} and ${to} do not differ\n`)
    return environment.printText(
      [`--- revision ${from}`, `+++ revision ${to}`, ...lines, ''].join('\n'),
    )
  }
  if (args.revision === undefined) {
    if (json) return printJson(environment, history.json)
    return printTable(args, columnsOf(history, environment.wallMs()), rows)
  }
  const revision = await read(args.revision)
  if (json) return printJson(environment, revision.json)
  for (const [title, part] of revision.parts)
    environment.printText(title === '' ? part : `${title}:\n${part.replaceAll(/^(?=.)/gm, '  ')}`)
}

/** Throws JGD_USAGE. */
function rangeOf(written: string): readonly [from: number, to: number] {
  const [, from, to] = /^(?:(\d{1,9})\.\.)?(\d{1,9})$/.exec(written) ?? []
  if (to === undefined) throw usageError(`--diff: expected N or FROM..TO, not "${written}"`)
  return [from === undefined ? Number(to) - 1 : Number(from), Number(to)]
}

function columnsOf<Row extends HistoryRow>(
  { rows, columns = [], noteOf }: History<Row>,
  nowMs: number,
): readonly Column<Row>[] {
  const notesOf = (row: Row) => [
    row === rows.at(-1) ? 'current' : '',
    noteOf?.(row),
    row.outcome.reason,
  ]
  return [
    { name: 'revision', cell: ({ number }) => String(number) },
    { name: 'submitted', cell: ({ createdMs }) => agoText(createdMs, nowMs) },
    { name: 'author', cell: ({ author }) => (author ? authorText(author) : '') },
    { name: 'cause', cell: causeText },
    { name: 'outcome', cell: ({ outcome }) => outcome.kind },
    ...columns,
    { name: 'note', cell: (row) => notesOf(row).filter(Boolean).join('; ') },
  ]
}
