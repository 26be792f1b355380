/**
 * Turns BuildKit's progress messages into lines, like those of `docker build --progress=plain`. A message is a
 * `StatusResponse` of moby/buildkit (`api/services/control/control.proto`), in the wire format of Protocol Buffers.
 */

/** The numbers of the fields that are read. */
const response = { vertexes: 1, logs: 3 } as const
const vertex = { digest: 1, name: 3, cached: 4, started: 5, error: 7 } as const
const log = { vertex: 1, message: 4 } as const

export class BuildProgress {
  /** The number of each step that has started, by its digest. */
  readonly #steps = new Map<string, number>()
  /** The lines printed so far, because BuildKit reports the state of a step repeatedly. */
  readonly #printed = new Set<string>()

  linesOf(message: Buffer): readonly string[] {
    return fieldsOf(message).flatMap(([number, value]) => {
      if (number === response.vertexes) return this.#stepLines(new Map(fieldsOf(value)))
      return number === response.logs ? this.#outputLines(new Map(fieldsOf(value))) : []
    })
  }

  #stepLines(fields: ReadonlyMap<number, Buffer>): string[] {
    const name = String(fields.get(vertex.name) ?? '')
    if (!fields.has(vertex.started) || name.startsWith('[internal]')) return []
    const digest = String(fields.get(vertex.digest))
    const step = this.#steps.get(digest) ?? this.#steps.size + 1
    this.#steps.set(digest, step)
    const texts = [
      name,
      ...(fields.has(vertex.cached) ? ['CACHED'] : []),
      ...(fields.has(vertex.error) ? [`ERROR: ${String(fields.get(vertex.error))}`] : []),
    ]
    const lines = texts.map((text) => `#${step} ${text}`).filter((line) => !this.#printed.has(line))
    for (const line of lines) this.#printed.add(line)
    return lines
  }

  #outputLines(fields: ReadonlyMap<number, Buffer>): string[] {
    const step = this.#steps.get(String(fields.get(log.vertex))) ?? 0
    const lines = String(fields.get(log.message) ?? '').split(/[\r\n]+/)
    return lines.filter((line) => line !== '').map((line) => `#${step} ${line}`)
  }
}

const wireTypes = { integer: 0, bytes: 2 } as const

/** The fields of a message, by their numbers. Integers get an empty value: only their presence matters here. */
function fieldsOf(message: Buffer): [number, Buffer][] {
  const fields: [number, Buffer][] = []
  let at = 0
  const readInteger = (): number => {
    let value = 0
    for (let factor = 1; at < message.length; factor *= 128) {
      const byte = message[at++] as number
      value += (byte & 0x7f) * factor
      if (byte < 0x80) break
    }
    return value
  }
  while (at < message.length) {
    const key = readInteger()
    const wireType = key % 8
    // Other wire types are not handled, because BuildKit's progress messages have no fixed-size fields.
    if (wireType !== wireTypes.integer && wireType !== wireTypes.bytes) break
    const value = readInteger()
    const length = wireType === wireTypes.bytes ? value : 0
    fields.push([Math.floor(key / 8), message.subarray(at, at + length)])
    at += length
  }
  return fields
}
