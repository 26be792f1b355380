/** Converts the results of a job into the records of a CSV file. */
import type { JobResult } from '../generated/api.ts'

/** The header needs the names of the files. They are taken from the first results, which wait in memory until then. */
const sampleMax = { results: 1000, length: 32 * 2 ** 20 }
const fileColumnsMax = 64
/** A longer text gets no cell. */
const cellLengthMax = 1024

type Cells = Readonly<Record<string, (result: JobResult) => string | number>>

const isoTime = (ms: number): string => new Date(ms).toJSON() ?? ''

/** A spreadsheet would run such a cell as a formula (CWE-1236). The apostrophe makes it a text. Numbers stay as they are. */
const defuse = (text: string): string =>
  /^[=+\-@\t\r]/.test(text) && !Number.isFinite(Number(text)) ? `'${text}` : text

const ownCells: Cells = {
  status: ({ status }) => status,
  exit_code: ({ exitCode }) => exitCode ?? '',
  machine: ({ machineName }) => defuse(machineName),
  started: ({ startedMs }) => isoTime(startedMs),
  finished: ({ finishedMs }) => isoTime(finishedMs),
  seconds: ({ startedMs, finishedMs }) => ((finishedMs - startedMs) / 1000).toFixed(3),
  attempt: ({ attempt }) => attempt,
  interruptions: ({ interruptions }) => interruptions,
  message: ({ message }) => defuse(message),
}
const ownNames = new Set(['row', ...Object.keys(ownCells), 'other_files', 'output'])

/** The files that fit into a cell, without their last newline. */
const smallTexts = ({ files }: JobResult): ReadonlyMap<string, string> =>
  new Map(
    Object.entries(files).flatMap(([name, file]) =>
      'text' in file && file.text.length <= cellLengthMax
        ? [[name, file.text.replace(/\r?\n$/, '')]]
        : [],
    ),
  )

export interface CsvOptions {
  /** The columns of the job's table. */
  readonly columns: readonly string[]
  readonly hasOutput: boolean
  /** Gets the number of files of each result that have no cell. */
  readonly onOtherFiles: (count: number) => void
}

type CsvRecord = readonly (string | number)[]

/** Yields the header, and then a record for each result. */
export async function* csvRecords(
  results: AsyncIterable<JobResult>,
  options: CsvOptions,
): AsyncGenerator<CsvRecord> {
  const sample: JobResult[] = []
  let [length, files] = [0, undefined as readonly string[] | undefined]
  function* begin(): Generator<CsvRecord> {
    const names = new Set(sample.flatMap((result) => [...smallTexts(result).keys()]))
    files = [...names].slice(0, fileColumnsMax).toSorted()
    yield headerOf(files, options)
    for (const result of sample.splice(0)) yield recordOf(result, files, options)
  }
  for await (const result of results) {
    if (files !== undefined) {
      yield recordOf(result, files, options)
      continue
    }
    sample.push(result)
    length += JSON.stringify(result).length
    if (sample.length >= sampleMax.results || length >= sampleMax.length) yield* begin()
  }
  if (files === undefined) yield* begin()
}

const headerOf = (files: readonly string[], { columns, hasOutput }: CsvOptions): CsvRecord => [
  'row',
  ...columns.map((name) => (ownNames.has(name) ? `table:${name}` : name)),
  ...Object.keys(ownCells),
  ...files.map((name) => `file:${name}`),
  'other_files',
  ...(hasOutput ? ['output'] : []),
]

function recordOf(result: JobResult, files: readonly string[], options: CsvOptions): CsvRecord {
  const texts = smallTexts(result)
  const others = Object.keys(result.files).filter(
    (name) => !texts.has(name) || !files.includes(name),
  )
  options.onOtherFiles(others.length)
  return [
    result.row,
    ...options.columns.map((name) => defuse(result.values[name] ?? '')),
    ...Object.values(ownCells).map((cell) => cell(result)),
    ...files.map((name) => defuse(texts.get(name) ?? '')),
    defuse(others.join(' ')),
    ...(options.hasOutput ? [defuse(result.output.trimEnd())] : []),
  ]
}
