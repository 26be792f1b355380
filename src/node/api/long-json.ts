/** Serializes responses with long lists in time slices. */
import { utf8 } from '../../base/encoding/bytes.ts'
import type { Clock } from '../../ports/clock.ts'
import { TimeSlices } from '../../ports/time-slices.ts'
import type { ApiReply } from './route.ts'

/** This many rows are serialized within a time slice. */
const shortRowsMax = 500
const chunkCharacters = 16_384

/** The handler must return the result. `rows` is the total length of the lists in `body`. */
export async function replyWithRows<Body extends object>(
  clock: Clock,
  reply: ApiReply,
  body: Body,
  rows: number,
): Promise<Body> {
  if (rows <= shortRowsMax) return body
  const chunks = await new TimeSlices(clock).runToEnd(jsonChunksYielding(body))
  const bytes = chunks.reduce((sum, { length }) => sum + length, 0)
  reply.type('application/json; charset=utf-8').headers({ 'content-length': String(bytes) })
  return reply.stream(drain(chunks), bytes) as Body
}

/** Frees each chunk that has been sent, as the limit on unread responses assumes. */
async function* drain(chunks: Uint8Array[]): AsyncGenerator<Uint8Array> {
  while (chunks.length > 0) yield* chunks.splice(0, 1)
}

/** The UTF-8 of `JSON.stringify(body)`, for plain data whose long lists are lists of objects. */
export function* jsonChunksYielding(body: object): Generator<undefined, Uint8Array[]> {
  const chunks: Uint8Array[] = []
  let text = ''
  for (const piece of piecesOfObject(body)) {
    if (text.length >= chunkCharacters) {
      chunks.push(utf8(text))
      text = ''
      yield undefined
    }
    text += piece
  }
  return [...chunks, utf8(text)]
}

function* piecesOfObject(object: object): Generator<string> {
  const fields = Object.entries(object).filter(([, value]) => value !== undefined)
  yield '{'
  for (const [at, [name, value]] of fields.entries()) {
    yield `${at === 0 ? '' : ','}${JSON.stringify(name)}:`
    if (Array.isArray(value)) yield* piecesOfList(value)
    else yield JSON.stringify(value)
  }
  yield '}'
}

function* piecesOfList(rows: readonly unknown[]): Generator<string> {
  yield '['
  for (const [at, row] of rows.entries()) {
    if (at > 0) yield ','
    if (hasLongList(row)) yield* piecesOfObject(row)
    else yield JSON.stringify(row)
  }
  yield ']'
}

/** A row with a shorter list fits into about one chunk. */
const longListMin = 32

const hasLongList = (row: unknown): row is object =>
  !Array.isArray(row) &&
  Object.values(row ?? {}).some((value) => Array.isArray(value) && value.length >= longListMin)
