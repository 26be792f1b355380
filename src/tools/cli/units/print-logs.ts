/** Requests and prints the output of units, for `logs`, `compose logs` and `status`. */
import { utf8 } from '../../../base/encoding/bytes.ts'
import { unpackLines } from '../../../base/logs/packed-lines.ts'
import type { LogLine, LogRecord, SentLogRecord } from '../../../node/api/units/logs.ts'
import { labelColour } from '../colour.ts'
import { jsonLineBatches } from '../json-lines.ts'
import type { NodeClient, QueryOf } from '../node-client.ts'
import type { CommandEnvironment } from '../output-filter.ts'

export const linesMax = 10_000

type LogsQuery = QueryOf<'readLogs'>

export async function* readLogs(
  node: NodeClient,
  query: LogsQuery,
): AsyncGenerator<readonly LogRecord[]> {
  const response = await node.readLogs({ ...query, packed: true })
  for await (const items of jsonLineBatches<SentLogRecord>(response)) {
    for (const item of items) yield item.kind === 'lines' ? unpackLines(item) : [item]
  }
}

/** A unit on a machine. */
export type Origin = Pick<LogLine, 'unit' | 'machineName'>

export interface LogFormat {
  /**
   * Returns the prefix for each line from `origin`, or undefined for no prefix. `placed` lists the current placements
   * of the requested units.
   */
  readonly labelOf: (origin: Origin, placed: readonly Origin[]) => string | undefined
  readonly hasTimestamps?: boolean | undefined
  /** Omits the notices that a unit has no machine or has started. Set it if the caller reports these states itself. */
  readonly omitsProgress?: boolean | undefined
  /** If set, each record is printed as the JSON of the returned value, and nothing else is printed. */
  readonly toJson?: ((record: LogRecord) => unknown) | undefined
}

/** Prints lines to standard output, and notices to standard error. Ctrl-C ends `follow` without an error. */
export async function printLogs(
  environment: CommandEnvironment,
  node: NodeClient,
  query: LogsQuery,
  format: LogFormat,
): Promise<void> {
  environment.whenOutputCloses('exit')
  const printer = new LogPrinter(environment, format)
  try {
    for await (const records of readLogs(node, query)) {
      const notices = records.filter(({ kind }) => kind !== 'line' && kind !== 'start')
      await node.learnNamesIn(JSON.stringify(notices))
      await printer.print(records)
    }
  } catch (error) {
    if (query.follow !== true || !environment.signal.aborted) throw error
  }
}

interface Label {
  readonly text: string
  /** Chooses the colour. */
  readonly index: number
}

export class LogPrinter {
  readonly #environment: CommandEnvironment
  readonly #format: LogFormat
  #placed: readonly Origin[] = []
  /** Keyed by unit, then by machine. */
  readonly #labels = new Map<string, Map<string, Label | undefined>>()
  #labelCount = 0
  /** The length of the longest label. */
  #width = 0

  constructor(environment: CommandEnvironment, format: LogFormat) {
    this.#environment = environment
    this.#format = format
  }

  /** Combines consecutive lines into one write. */
  async print(records: readonly LogRecord[]): Promise<void> {
    const { stdoutBytes, stderr, names } = this.#environment
    const { toJson, omitsProgress = false } = this.#format
    let text = ''
    for (const record of records) {
      if (toJson !== undefined) text += `${JSON.stringify(toJson(record))}\n`
      else if (record.kind === 'line') text += this.#formatLine(record)
      else if (record.kind === 'start') {
        this.#placed = record.placements
        for (const origin of record.placements) this.#labelOf(origin)
      } else if (!omitsProgress || (record.code !== 'waiting' && record.code !== 'started')) {
        if (text !== '') await stdoutBytes(utf8(text))
        text = ''
        const colour = record.code === 'missing' ? 'yellow' : 'dim'
        stderr([[{ text: `jangada: ${names.shown(record.message)}`, colour }]])
      }
    }
    if (text !== '') await stdoutBytes(utf8(text))
  }

  #formatLine(line: LogLine): string {
    const { paint, isOutputTty } = this.#environment
    const time =
      this.#format.hasTimestamps === true
        ? `${paint('dim', new Date(line.atMs).toISOString())} `
        : ''
    const label = this.#labelOf(line)
    if (label === undefined) return `${time}${line.text}\n`
    // If a unit sets a colour and does not reset it, the lines of other units could become unreadable. Painting an
    // empty string emits the code that resets all colours.
    const reset = isOutputTty && line.text.includes('\u001b') ? paint('dim', '') : ''
    const text = line.text.endsWith('\r') ? line.text.slice(0, -1) : line.text
    const prefix = paint(labelColour(label.index), `${label.text.padEnd(this.#width)} |`)
    return `${prefix} ${time}${text}${reset}\n`
  }

  #labelOf(origin: Origin): Label | undefined {
    const { unit, machineName } = origin
    const labels = this.#labels.get(unit) ?? new Map<string, Label | undefined>()
    if (labels.has(machineName)) return labels.get(machineName)
    const text = this.#format.labelOf(origin, this.#placed)
    const label = text === undefined ? undefined : { text, index: this.#labelCount }
    this.#labels.set(unit, labels.set(machineName, label))
    this.#labelCount += 1
    this.#width = Math.max(this.#width, text?.length ?? 0)
    return label
  }
}
