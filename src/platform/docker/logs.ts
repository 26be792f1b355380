/** Reads the output of containers from a Docker engine. */
import { type FSWatcher, watch } from 'node:fs'
import { connect, type Socket } from 'node:net'
import path from 'node:path'
import { addAbortSignal } from 'node:stream'
import type Docker from 'dockerode'
import { lineLengthMax, type OutputLine } from '../../base/logs/output-lines.ts'
import { setNewest } from '../../base/collections/set-newest.ts'
import type { LogOptions } from '../../ports/engine/containers.ts'
import type { DockerConnection } from './connection.ts'
import { engineError } from './errors.ts'
import { headerBytes, stderrStream } from './streams.ts'

/** Maximum number of containers whose settings are cached. */
const containersMax = 4096
const readBytesMax = 131_072
/** Each message begins with a time of fixed length and a space: `2026-05-01T12:00:00.123456789Z `. */
const stampBytes = 31
const secondsBytes = 19
const newline = 10
/** The engine divides a longer line into messages of this size. All of them have the first one's timestamp. */
const messageBytesMax = 16_384

/** The settings of a container that are needed to read its output. They never change once it has started. */
interface LogSettings {
  readonly hasTerminal: boolean
  /** The path of the log file. Empty unless the logging driver is `json-file`. */
  readonly file: string
}

export class DockerLogs {
  readonly #connection: DockerConnection
  /** The path at which this process sees the engine's `/` directory. */
  readonly #root: string
  /** Keyed by container. */
  readonly #settings = new Map<string, LogSettings>()

  constructor(connection: DockerConnection, root: string) {
    this.#connection = connection
    this.#root = root
  }

  /** See `Containers.logs`. */
  async *read(
    id: string,
    options: LogOptions,
    signal: AbortSignal,
  ): AsyncGenerator<readonly OutputLine[]> {
    const { tail = 'all', sinceUs = 0, follow } = options
    const decoder = new LogDecoder((await this.#settingsOf(id)).hasTerminal)
    const since = (sinceUs / 1e6).toFixed(6)
    const url = `/containers/${id}/logs?stdout=1&stderr=1&timestamps=1&follow=${follow}&tail=${tail}&since=${since}`
    const witness = new EngineWitness(this.#connection.socketPath, signal)
    try {
      for await (const chunk of readBody(this.#connection.socketPath, url, signal)) {
        const lines = decoder.push(chunk)
        if (lines.length > 0) yield lines
      }
      // In HTTP/1.0, a crash of the engine looks like the normal end of the response.
      if (!(await witness.stillAnswers()) && !signal.aborted)
        throw new Error('it has stopped during its response')
    } catch (error) {
      throw engineError(error)
    } finally {
      witness.close()
    }
    const unfinished = signal.aborted ? [] : decoder.end()
    if (unfinished.length > 0) yield unfinished
  }

  /**
   * See `Containers.watchLogs`. It watches the container's log file, and all such watches of this process share one
   * inotify instance. Following the logs through Docker 20.10 would take one instance per container, and Linux allows
   * only 128 by default.
   */
  async watch(id: string, listener: () => void, signal: AbortSignal): Promise<void> {
    const { file } = await this.#settingsOf(id)
    let watcher: FSWatcher | undefined
    const notify = (): void => {
      watcher?.close()
      listener()
    }
    // Without a watch, assume that the container has new output.
    if (file === '') return notify()
    try {
      watcher = watch(path.join(this.#root, file), { persistent: false, signal }, notify)
      watcher.on('error', notify)
    } catch {
      notify()
    }
  }

  async #settingsOf(id: string): Promise<LogSettings> {
    const known = this.#settings.get(id)
    if (known !== undefined) return known
    return this.rememberSettings(
      await this.#connection.read((docker, abortSignal) =>
        docker.getContainer(id).inspect({ abortSignal }),
      ),
    )
  }

  /** Call this with each inspection, so that reading the container's output needs no extra inspection. */
  rememberSettings({ Id, Config, LogPath, State }: Docker.ContainerInspectInfo): LogSettings {
    const settings = { hasTerminal: Config.Tty, file: LogPath }
    if (State.Status !== 'created') setNewest(this.#settings, Id, settings, containersMax)
    return settings
  }
}

/**
 * A connection to the engine's present process. A later connection would say nothing about that process: systemd keeps
 * the socket open while the engine restarts, and the next process answers.
 */
class EngineWitness {
  readonly #socket: Socket
  readonly #closed: Promise<unknown>
  #responses = ''

  constructor(socketPath: string, signal: AbortSignal) {
    // The option `signal` of `connect` would leave a listener on the signal (findings/node-socket-keeps-its-abort-listener.sh).
    this.#socket = addAbortSignal(signal, connect({ path: socketPath })).setEncoding('latin1')
    this.#socket.on('data', (text: string) => (this.#responses += text))
    // An error shows as a missing response.
    this.#socket.on('error', () => undefined)
    this.#closed = new Promise((resolve) => this.#socket.once('close', resolve))
    // A server may close a connection on which no request has arrived.
    this.#ping('keep-alive')
  }

  /** Call this only once. False if the signal aborts first. */
  async stillAnswers(): Promise<boolean> {
    this.#ping('close')
    await this.#closed
    return this.#responses.match(/^HTTP\/1\.1 200 /gm)?.length === 2
  }

  close(): void {
    this.#socket.destroy()
  }

  #ping(connection: 'keep-alive' | 'close'): void {
    this.#socket.write(`HEAD /_ping HTTP/1.1\r\nHost: docker\r\nConnection: ${connection}\r\n\r\n`)
  }
}

/** All sockets read into this buffer, and the data of each read is copied out immediately. */
let readBuffer: Buffer | undefined

/**
 * Yields the body of the response to a GET request, and ends when `signal` aborts. Rejects like dockerode.
 *
 * The engine writes each line separately. Node's HTTP client would wake up for each one, and parse it as a chunk of its
 * own. So this function uses HTTP/1.0, which has no
 * chunks, and reads the socket only when the caller wants more. Lines collect in the kernel meanwhile.
 */
async function* readBody(
  socketPath: string,
  url: string,
  signal: AbortSignal,
): AsyncGenerator<Buffer> {
  let head = Buffer.alloc(0)
  let statusCode: number | undefined
  for await (const chunk of exchange(socketPath, `GET ${url} HTTP/1.0\r\n\r\n`, signal)) {
    if (statusCode === 200) {
      yield chunk
      continue
    }
    head = Buffer.concat([head, chunk]).subarray(0, 2 * readBytesMax)
    const end = head.indexOf('\r\n\r\n')
    if (end < 0) continue
    statusCode = Number(head.toString('latin1', 'HTTP/1.0 '.length, 'HTTP/1.0 200'.length))
    if (statusCode === 200) yield head.subarray(end + 4)
  }
  if (statusCode === 200 || signal.aborted) return
  const message = /"message": *"(.*)"/.exec(head.toString())?.[1] ?? 'no complete response'
  throw Object.assign(new Error(message), { statusCode })
}

async function* exchange(
  socketPath: string,
  request: string,
  signal: AbortSignal,
): AsyncGenerator<Buffer> {
  readBuffer ??= Buffer.allocUnsafe(readBytesMax)
  const buffer = readBuffer
  /** The chunks that were read, followed by `null` for the end of the stream, or by an error. */
  const results: (Buffer | Error | null)[] = []
  let wake = (): void => undefined
  const add = (result: (typeof results)[number]): false => {
    results.push(result)
    wake()
    // This pauses the socket.
    return false
  }
  const callback = (bytes: number): false => add(Buffer.from(buffer.subarray(0, bytes)))
  const end = (): void => void add(null)
  const socket = connect({ path: socketPath, onread: { buffer, callback } })
  socket.on('error', add).on('end', end).write(request)
  signal.addEventListener('abort', end)
  try {
    while (!signal.aborted) {
      const result = results.shift()
      if (result === null) return
      if (result instanceof Error) throw result
      if (result !== undefined) yield result
      else {
        socket.resume()
        await new Promise<void>((resolve) => (wake = resolve))
      }
    }
  } finally {
    signal.removeEventListener('abort', end)
    socket.destroy()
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
  /** The last time that was parsed, without its fraction. Most lines are from the same second as the line before. */
  #seconds = { text: '', us: 0 }

  constructor(hasTerminal: boolean) {
    this.#hasTerminal = hasTerminal
  }

  /** Returns the lines that `chunk` completes. */
  push(chunk: Buffer): OutputLine[] {
    const bytes = this.#rest.length === 0 ? chunk : Buffer.concat([this.#rest, chunk])
    const lines: OutputLine[] = []
    let at = 0
    while (at < bytes.length) {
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

  /** Call this at the end of the response. Returns the remaining lines, which have no final newline. */
  end(): OutputLine[] {
    const lines: OutputLine[] = []
    if (this.#hasTerminal) this.#addMessage(lines, 'stdout', this.#rest, 0, this.#rest.length)
    for (const line of this.#unfinished.values()) if (line.bytes > 0) lines.push(takeText(line))
    return lines
  }

  /** The offset at which the message ends. Greater than the length of `bytes` if the message is incomplete. */
  #endOfMessage(bytes: Buffer, start: number): number {
    if (start > bytes.length) return Infinity
    if (!this.#hasTerminal) return start + bytes.readUInt32BE(start - 4)
    const fullEnd = start + stampBytes + messageBytesMax
    const newlineAt = bytes.indexOf(newline, start)
    if (newlineAt >= 0 && newlineAt < fullEnd) return newlineAt + 1
    // The engine replaces invalid UTF-8 with longer sequences, so a full message may exceed `messageBytesMax`. It ends
    // where the same timestamp appears again.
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
    const textStart = start + stampBytes
    const textEnd = isLast ? end - 1 : end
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

/**
 * Returns the text so far as a line. `serial` distinguishes lines with the same `timeUs`. Text that follows in the same
 * line gets a serial of at least 1000. Serials from a timestamp's nanoseconds are 0 to 999, so they cannot collide.
 */
function takeText(unfinished: UnfinishedLine): OutputLine {
  const { timeUs, serial, stream, parts } = unfinished
  Object.assign(unfinished, { serial: serial + 1000, parts: [], bytes: 0 })
  return { timeUs, serial, stream, text: Buffer.concat(parts).toString() }
}
