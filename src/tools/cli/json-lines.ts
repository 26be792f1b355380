/** Reads responses that have one JSON value in each line. */
import { JangadaError } from '../../base/errors.ts'

/** In UTF-16 code units. A unit's longest log line, encoded as JSON, is less than half this long. */
const lineLengthMax = 4 * 1024 * 1024

/** Yields each value. Rejects with JGD_TOO_LARGE if a line is too long. */
export async function* jsonLines<T>(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<T> {
  for await (const values of jsonLineBatches<T>(chunks)) yield* values
}

/** After each chunk, yields all complete lines as one parsed batch. Much faster than `jsonLines` for many values. */
export async function* jsonLineBatches<T>(
  chunks: AsyncIterable<Uint8Array>,
): AsyncGenerator<readonly T[]> {
  const decoder = new TextDecoder()
  let rest = ''
  for await (const chunk of chunks) {
    const lines = (rest + decoder.decode(chunk, { stream: true })).split('\n')
    rest = lines.pop() ?? ''
    if (rest.length > lineLengthMax) {
      throw new JangadaError('JGD_TOO_LARGE', 'the node sent a line that is too long')
    }
    yield lines.map((line) => JSON.parse(line) as T)
  }
}
