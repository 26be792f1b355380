/** Reads the parameter table of a job from CSV or JSON lines, and converts it to the body of `uploadJobTable`. */
import { utf8 } from '../../../base/encoding/bytes.ts'
import { describeError, type JangadaError } from '../../../base/errors.ts'
import { jobLimits } from '../../../base/units/jobs.ts'
import { lineBatches } from '../../../base/text/lines.ts'
import { findColumnsProblem, findRowProblem } from '../../../core/jobs/table.ts'
import { usageError } from '../command.ts'

/** In JSON, a single character can take six bytes (`\u0001`). */
const lineLengthMax = 6 * jobLimits.rowBytes
/**
 * How many JSON lines are read first, to find the columns. Later lines are streamed, so they cannot add columns.
 */
const sampleLines = 1000
const chunkLength = 64 * 1024
/** A decoder replaces bytes that are not valid UTF-8 with this character. */
const replacementCharacter = '\ufffd'
const notUtf8 = 'the line is not UTF-8: save the table with that encoding'

/** The first record has the names of the columns. */
interface TableRecord {
  readonly line: number
  readonly values: readonly string[]
}

type Refuse = (line: number, reason: string) => JangadaError

/**
 * Streams the table, so memory use does not depend on its size. Throws JGD_USAGE with the file name and the line
 * number.
 */
export async function* tableUpload(
  fileName: string,
  source: AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array> {
  const refuse: Refuse = (line, reason) =>
    usageError(`${fileName}:${line}: ${reason}`, '"jangada docs jobs" describes tables')
  const { first, chunks } = await peek(source)
  if (first === '[') throw refuse(1, 'write one JSON object in each line, without an array')
  let columns: readonly string[] | undefined
  let chunk = ''
  for await (const { line, values } of (first === '{' ? jsonRecords : csvRecords)(chunks, refuse)) {
    if (columns === undefined && first !== '{' && /[;\t]/.test(values.join())) {
      throw refuse(line, 'separate the columns with commas, not with semicolons or tabs')
    }
    const problem = columns ? findRowProblem(columns, values) : findColumnsProblem(values)
    if (problem !== undefined) throw refuse(line, columns ? `the row ${problem}` : problem)
    columns ??= values
    chunk += `${JSON.stringify(values)}\n`
    if (chunk.length < chunkLength) continue
    yield utf8(chunk)
    chunk = ''
  }
  if (columns === undefined) throw refuse(1, 'the table is empty')
  yield utf8(chunk)
}

/**
 * Returns the first non-whitespace character, and all chunks including those already read. The character identifies the
 * format, because a CSV column name cannot begin with `{`.
 */
async function peek(source: AsyncIterable<Uint8Array>) {
  const iterator = source[Symbol.asyncIterator]()
  const decoder = new TextDecoder()
  const read: Uint8Array[] = []
  let text = ''
  while (text.trim() === '' && text.length < lineLengthMax) {
    const next = await iterator.next()
    if (next.done === true) break
    read.push(next.value)
    text += decoder.decode(next.value, { stream: true })
  }
  async function* chunks(): AsyncGenerator<Uint8Array> {
    try {
      yield* read
      yield* { [Symbol.asyncIterator]: () => iterator }
    } finally {
      await iterator.return?.()
    }
  }
  return { first: text.trim()[0], chunks: chunks() }
}

/** Reads RFC 4180, with any line ends and an optional byte order mark. `line` is the last line of a record. */
async function* csvRecords(
  chunks: AsyncIterable<Uint8Array>,
  refuse: Refuse,
): AsyncGenerator<TableRecord> {
  const { parse } = await import('csv-parse')
  const records: TableRecord[] = []
  const parser = parse({
    bom: true,
    skip_empty_lines: true,
    // Leave the check of the column count to `findRowProblem`, whose message is clearer.
    relax_column_count: true,
    max_record_size: lineLengthMax,
    record_delimiter: ['\r\n', '\n', '\r'],
    on_record: (values, { lines }) => void records.push({ line: lines, values }),
  })
  async function* parsedAfter(step: (done: (error?: Error | null) => void) => void) {
    const error = await new Promise<Error | null | undefined>(step)
    for (const record of records.splice(0)) {
      if (record.values.join().includes(replacementCharacter)) throw refuse(record.line, notUtf8)
      yield record
    }
    if (error) throw refuse(parser.info.lines, `the CSV is not valid: ${error.message}`)
  }
  // Ignore error events: the callbacks of `write` and `end` get the same errors.
  parser.on('error', () => undefined)
  for await (const chunk of chunks) yield* parsedAfter((done) => parser.write(chunk, done))
  yield* parsedAfter((done) => parser.end(done))
}

interface JsonLine {
  readonly line: number
  readonly object: ReadonlyMap<string, string>
}

/** If a line lacks a key, its value in that column is empty. */
async function* jsonRecords(
  chunks: AsyncIterable<Uint8Array>,
  refuse: Refuse,
): AsyncGenerator<TableRecord> {
  const objects = jsonObjects(chunks, refuse)
  const sample: JsonLine[] = []
  try {
    while (sample.length < sampleLines) {
      const next = await objects.next()
      if (next.done === true) break
      sample.push(next.value)
    }
    const known = new Set(sample.flatMap(({ object }) => [...object.keys()]))
    const columns = [...known]
    const toRecord = ({ line, object }: JsonLine): TableRecord => {
      const added = object.keys().find((key) => !known.has(key))
      if (added === undefined) return { line, values: columns.map((key) => object.get(key) ?? '') }
      const key = JSON.stringify(added)
      throw refuse(
        line,
        `the key ${key} is not in the first ${sampleLines} rows: add it to the first row`,
      )
    }
    yield { line: 1, values: columns }
    yield* sample.map(toRecord)
    for await (const each of objects) yield toRecord(each)
  } finally {
    await objects.return(undefined)
  }
}

async function* jsonObjects(
  chunks: AsyncIterable<Uint8Array>,
  refuse: Refuse,
): AsyncGenerator<JsonLine, undefined> {
  let line = 0
  const tooLong = () => refuse(line + 1, 'the line is too long')
  for await (const texts of lineBatches(chunks, lineLengthMax, tooLong)) {
    for (const text of texts) {
      line += 1
      if (text.includes(replacementCharacter)) throw refuse(line, notUtf8)
      if (text.trim() !== '') yield { line, object: parseObject(text, (why) => refuse(line, why)) }
    }
  }
}

/**
 * A value that is not a string is converted to JSON text. A number is copied digit for digit, because it may be a
 * 64-bit id that a JavaScript number would round.
 */
function parseObject(text: string, refuse: (reason: string) => JangadaError): JsonLine['object'] {
  if (!text.trimStart().startsWith('{')) throw refuse('the line is not a JSON object')
  try {
    const object = JSON.parse(text, (_key, value, { source }) =>
      typeof value === 'number' ? JSON.rawJSON(source!) : value,
    )
    return new Map(
      Object.entries(object).map(([key, value]) => [
        key,
        typeof value === 'string' ? value : JSON.stringify(value),
      ]),
    )
  } catch (error) {
    throw refuse(`the line is not valid JSON: ${describeError(error)}`)
  }
}
