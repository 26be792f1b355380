/**
 * The framing of an exec connection, which runs a command in a container. Both directions use the same format: type
 * (1 byte), length (4 bytes, little-endian), payload. `open` contains the command, `end` closes its standard input,
 * and `exit` reports its exit code.
 */
import { ByteWriter } from '../encoding/byte-writer.ts'
import { concat, fromUtf8, utf8 } from '../encoding/bytes.ts'
import { parseJson } from '../encoding/parse-json.ts'

export const execPayloadMax = 65_536
const headerBytes = 5

const types = { open: 0, stdin: 1, end: 2, resize: 3, stdout: 4, stderr: 5, exit: 6 } as const
type Type = keyof typeof types
const nameOf = new Map<number, Type>(
  Object.entries(types).map(([name, number]) => [number, name as Type]),
)

export interface ExecFrame {
  readonly type: Type
  readonly payload: Uint8Array
}

/** A payload longer than `execPayloadMax` is split into several frames. */
export function* encodeExec(type: Type, payload: Uint8Array): Generator<Uint8Array> {
  let at = 0
  do {
    const part = payload.subarray(at, at + execPayloadMax)
    const writer = new ByteWriter(headerBytes + part.length)
    writer.uint8(types[type])
    writer.uint32(part.length)
    writer.raw(part)
    yield writer.toBytes()
    at += execPayloadMax
  } while (at < payload.length)
}

export const encodeExecJson = (type: Type, value: unknown): Generator<Uint8Array> =>
  encodeExec(type, utf8(JSON.stringify(value)))

export const readExecJson = ({ payload }: ExecFrame): unknown => parseJson(fromUtf8(payload))

/**
 * Stops at the first invalid frame, and does not throw. The caller notices because no `end` or `exit` has arrived.
 */
export async function* decodeExec(source: AsyncIterable<Uint8Array>): AsyncGenerator<ExecFrame> {
  let rest: Uint8Array = new Uint8Array(0)
  for await (const chunk of source) {
    rest = rest.length === 0 ? chunk : concat([rest, chunk])
    while (rest.length >= headerBytes) {
      const length = new DataView(rest.buffer, rest.byteOffset).getUint32(1, true)
      const type = nameOf.get(rest[0] ?? -1)
      if (type === undefined || length > execPayloadMax) return
      if (rest.length < headerBytes + length) break
      yield { type, payload: rest.subarray(headerBytes, headerBytes + length) }
      rest = rest.subarray(headerBytes + length)
    }
  }
}

/** `USER[:GROUP]`, as names or numbers. Events quote this text, so the character set is restricted. */
export const execUserPattern = /^[\w.$@-]+(?::[\w.$@-]+)?$/
