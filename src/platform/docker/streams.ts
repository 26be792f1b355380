/** Reads the two formats of the engine's streams: JSON lines, and output with a header before each piece. */
import { parseJson } from '../../base/encoding/parse-json.ts'
import { JangadaError } from '../../base/errors.ts'
import type { ExecOutput } from '../../ports/engine/containers.ts'
import { engineError } from './errors.ts'

/** The maximum line length in an event stream or a pull response. The engine's lines are far shorter. */
const lineLengthMax = 1024 * 1024
/**
 * The header consists of the stream type, three zero bytes, and a big-endian length (Docker Engine API, "attach").
 */
export const headerBytes = 8
export const stderrStream = 2

/** The bytes of a streamed response. Throws JGD_ENGINE_DOWN if the response breaks off. */
export async function* bodyOf(response: unknown): AsyncGenerator<Uint8Array> {
  try {
    yield* response as AsyncIterable<Uint8Array>
  } catch (error) {
    throw engineError(error)
  }
}

/** Yields one value for each line. Lines that are not JSON objects are skipped. */
export async function* jsonLines(source: AsyncIterable<Uint8Array>): AsyncGenerator {
  const decoder = new TextDecoder()
  let rest = ''
  for await (const chunk of source) {
    rest += decoder.decode(chunk, { stream: true })
    const lines = rest.split('\n')
    rest = lines.pop() ?? ''
    if (rest.length > lineLengthMax) {
      throw new JangadaError('JGD_TOO_LARGE', 'the container engine sent a line that is too long')
    }
    for (const line of lines) {
      const value = parse(line)
      if (value !== undefined) yield value
    }
  }
  const last = parse(rest)
  if (last !== undefined) yield last
}

function parse(line: string): unknown {
  const value = parseJson(line)
  return typeof value === 'object' && value !== null ? value : undefined
}

/** Yields each piece of output together with its stream, `stdout` or `stderr`. */
export async function* splitOutput(source: AsyncIterable<Uint8Array>): AsyncGenerator<ExecOutput> {
  let header = Buffer.alloc(0)
  let bytesLeft = 0
  let stream: ExecOutput['stream'] = 'stdout'
  for await (const piece of source) {
    let chunk = Buffer.from(piece)
    while (chunk.length > 0) {
      if (bytesLeft > 0) {
        yield { stream, bytes: chunk.subarray(0, bytesLeft) }
        const takenBytes = Math.min(bytesLeft, chunk.length)
        bytesLeft -= takenBytes
        chunk = chunk.subarray(takenBytes)
        continue
      }
      const missing = headerBytes - header.length
      header = Buffer.concat([header, chunk.subarray(0, missing)])
      chunk = chunk.subarray(missing)
      if (header.length < headerBytes) break
      bytesLeft = header.readUInt32BE(4)
      stream = header[0] === stderrStream ? 'stderr' : 'stdout'
      header = Buffer.alloc(0)
    }
  }
}
