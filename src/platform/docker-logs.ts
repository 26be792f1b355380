/** Reads the output of containers from a Docker engine. */
import { type FSWatcher, watch } from 'node:fs'
import path from 'node:path'
import type { Readable } from 'node:stream'
import type Docker from 'dockerode'
import { lineLengthMax, type OutputLine } from '../base/output-lines.ts'
import type { LogOptions } from '../ports/containers.ts'
import type { DockerConnection } from './docker-connection.ts'
import { engineError } from './docker-errors.ts'
import { headerBytes, stderrStream } from './docker-streams.ts'

/** Each message begins with a time of fixed length and a space: `2026-05-01T12:00:00.123456789Z `. */
const stampBytes = 31
const secondsBytes = 19
const newline = 10
/** The engine divides a longer line into messages of this size, which all have the time of the first. */
const messageBytesMax = 16_384

/** See `Containers.logs`. */
export async function* dockerLogs(
  connection: DockerConnection,
  id: string,
  { tail, sinceUs, follow }: LogOptions,
  signal: AbortSignal,
): AsyncGenerator<readonly OutputLine[]> {
  const { Config } = await inspect(connection, id)
  const since = sinceUs === undefined ? 0 : (sinceUs / 1e6).toFixed(6)
  const query = `stdout=1&stderr=1&timestamps=1&follow=${follow}&tail=${tail ?? 'all'}&since=${since}`
  const decoder = new LogDecoder(Config.Tty)
  try {
    const url = `/containers/${id}/logs?${query}`
    const chunks = await connection.call((docker) => openStream(docker, url, signal))
    for await (const chunk of chunks) {
      const lines = decoder.push(chunk as Buffer)
      if (lines.length > 0) yield lines
    }
  } catch (error) {
    if (signal.aborted) return
    throw engineError(error)
  }
  const unfinished = decoder.end()
  if (unfinished.length > 0) yield unfinished
}

/** dockerode's own `logs` holds the whole output in memory, unless it follows the output. */
const openStream = (docker: Docker, url: string, abortSignal: AbortSignal): Promise<Readable> =>
  new Promise((resolve, reject) => {
    const statusCodes = { 200: true, 404: 'no such container' }
    const request = { path: url, method: 'GET', isStream: true, statusCodes, abortSignal }
    docker.modem.dial(request, (error, stream) =>
      error === null ? resolve(stream as Readable) : reject(error),
    )
  })

const inspect = (connection: DockerConnection, id: string): Promise<Docker.ContainerInspectInfo> =>
  connection.read((docker, abortSignal) => docker.getContainer(id).inspect({ abortSignal }))

/**
 * See `Containers.watchLogs`. It watches the container's log file, and all such watches of this process share one
 * inotify instance. Docker 20.10 would take an instance for each followed container, and Linux allows 128 by default.
 * `root` is the path at which this process sees the engine's `/` directory.
 */
export async function watchDockerLogs(
  connection: DockerConnection,
  { id, root }: { readonly id: string; readonly root: string },
  listener: () => void,
  signal: AbortSignal,
): Promise<void> {
  const { LogPath } = await inspect(connection, id)
  let watcher: FSWatcher | undefined
  const notify = (): void => {
    watcher?.close()
    listener()
  }
  // Only the driver `json-file` names its file. Without a watch, the container may always have printed.
  if (LogPath === '') return notify()
  try {
    watcher = watch(path.join(root, LogPath), { persistent: false, signal }, notify)
    watcher.on('error', notify)
  } catch {
    notify()
  }
}

/** Divides the response to a request for logs with timestamps into lines. */
export class LogDecoder {
  /** A container with a terminal has one stream, which the engine sends without headers. */
  readonly #hasTerminal: boolean
  /** The beginning of the next message. */
  #rest: Buffer = Buffer.alloc(0)
  /** For each stream, the messages of a line whose end has not arrived. */
  readonly #unfinished = new Map<OutputLine['stream'], UnfinishedLine>()
  /** The last time that was parsed, without its fraction. Most lines have the same as the line before. */
  #seconds = { text: '', us: 0 }

  constructor(hasTerminal: boolean) {
    this.#hasTerminal = hasTerminal
  }

  /** Returns the lines that `chunk` completes. */
  push(chunk: Buffer): OutputLine[] {
    const bytes = this.#rest.length === 0 ? chunk : Buffer.concat([this.#rest, chunk])
    const lines: OutputLine[] = []
    let at = 0
    for (;;) {
      const start = this.#hasTerminal ? at : at + headerBytes
      const end = this.#endOfMessage(bytes, start)
      if (end > bytes.length) break
      const stream = !this.#hasTerminal && bytes[at] === stderrStream ? 'stderr' : 'stdout'
      this.#addMessage(lines, stream, bytes, start, end)
      at = end
    }
    this.#rest = bytes.subarray(at)
    return lines
  }

  /** Returns the last lines, if they have no newline. */
  end(): OutputLine[] {
    const lines: OutputLine[] = []
    if (this.#hasTerminal) this.#addMessage(lines, 'stdout', this.#rest, 0, this.#rest.length)
    for (const line of this.#unfinished.values()) if (line.bytes > 0) lines.push(takeText(line))
    return lines
  }

  /** Greater than the length of `bytes` if the message is not complete. */
  #endOfMessage(bytes: Buffer, start: number): number {
    if (start > bytes.length) return Infinity
    if (!this.#hasTerminal) return start + bytes.readUInt32BE(start - 4)
    const fullEnd = start + stampBytes + messageBytesMax
    const newlineAt = bytes.indexOf(newline, start)
    if (newlineAt >= 0 && newlineAt < fullEnd) return newlineAt + 1
    // The engine replaces invalid UTF-8 with longer sequences, so the next time shows where a full message ends.
    const nextStamp = bytes.indexOf(bytes.subarray(start, start + stampBytes), fullEnd)
    if (nextStamp >= 0 && (newlineAt < 0 || nextStamp < newlineAt)) return nextStamp
    if (newlineAt >= 0) return newlineAt + 1
    return bytes.length - start > lineLengthMax ? bytes.length : Infinity
  }

  #addMessage(
    lines: OutputLine[],
    stream: OutputLine['stream'],
    bytes: Buffer,
    start: number,
    end: number,
  ): void {
    const stamp = bytes.toString('latin1', start, Math.min(end, start + stampBytes))
    const nanoseconds = Number(stamp.slice(secondsBytes + 1, -2))
    const timeUs = this.#parseSeconds(stamp) + Math.floor(nanoseconds / 1000)
    // The engine reports its own errors in messages without a time.
    if (stamp.length < stampBytes || !Number.isSafeInteger(timeUs)) return
    const serial = nanoseconds % 1000
    const isLast = bytes[end - 1] === newline
    const [textStart, textEnd] = [start + stampBytes, isLast ? end - 1 : end]
    const before = this.#unfinished.get(stream)
    if (isLast && before === undefined && textEnd - textStart <= lineLengthMax) {
      lines.push({ timeUs, serial, stream, text: bytes.toString('utf8', textStart, textEnd) })
      return
    }
    const line = before ?? { timeUs, serial, stream, parts: [], bytes: 0 }
    for (let at = textStart; at < textEnd; at += messageBytesMax) {
      const part = bytes.subarray(at, Math.min(textEnd, at + messageBytesMax))
      if (line.bytes + part.length > lineLengthMax) lines.push(takeText(line))
      line.parts.push(Buffer.from(part))
      line.bytes += part.length
    }
    if (!isLast) this.#unfinished.set(stream, line)
    else {
      this.#unfinished.delete(stream)
      lines.push(takeText(line))
    }
  }

  #parseSeconds(stamp: string): number {
    const text = stamp.slice(0, secondsBytes)
    if (text !== this.#seconds.text) this.#seconds = { text, us: Date.parse(`${text}Z`) * 1000 }
    return this.#seconds.us
  }
}

interface UnfinishedLine extends Pick<OutputLine, 'timeUs' | 'stream'> {
  serial: number
  parts: Buffer[]
  /** Invariant: the total length of `parts`, and at most `lineLengthMax`. */
  bytes: number
}

/** Returns the text so far as a line. The rest of the text gets a serial number that no time can have. */
function takeText(unfinished: UnfinishedLine): OutputLine {
  const { timeUs, serial, stream, parts } = unfinished
  Object.assign(unfinished, { serial: serial + 1000, parts: [], bytes: 0 })
  return { timeUs, serial, stream, text: Buffer.concat(parts).toString() }
}
