/**
 * Presents this machine's requests for one host name as a run, so that they are read like a unit's output. The agent
 * does not list this run, so it is neither copied nor forwarded.
 */
import { ConcurrencyLimit } from '../../base/concurrency/limit.ts'
import { describeError, JangadaError } from '../../base/errors.ts'
import type { OutputLine } from '../../base/logs/output-lines.ts'
import { type AccessLogId, entriesOf, lineOfEntry } from '../../core/proxy/access-log.ts'
import { type Clock, sleep } from '../../ports/clock.ts'
import type { LogOptions } from '../../ports/engine/containers.ts'
import type { AccessLogFile, AccessLogFiles } from '../../ports/files/access-log-files.ts'
import type { FollowRequest, ReadRequest } from './messages.ts'
import type { LocalRuns, Run } from './runs.ts'

/** Takes about a millisecond to parse. A longer entry is left out. */
const chunkBytes = 65_536
const pollMs = 200
const newline = 10
const decoder = new TextDecoder()

export type ReadableFiles = Pick<AccessLogFiles, 'list' | 'read'>

/** However many readers there are, a turn of the event loop parses one chunk, and Raft's log finds a free thread. */
export function oneCallAtATime(files: ReadableFiles): ReadableFiles {
  const limit = new ConcurrencyLimit(1)
  return {
    list: () => limit.run(() => files.list()),
    read: (...args) => limit.run(() => files.read(...args)),
  }
}

interface AccessLog {
  readonly id: AccessLogId
  readonly files: ReadableFiles
  readonly clock: Clock
}

export function accessLogRuns(log: AccessLog, request: ReadRequest | FollowRequest): LocalRuns {
  const run: Run = {
    unit: request.unit,
    id: 'access-log',
    // The files do not show that the name or the proxy has gone, but the reader knows it.
    isRunning: () => 'endsWhenStopped' in request && !request.endsWhenStopped,
    read: (options, signal) => new AccessLogReader(log, signal).lines(options),
    watch: async () => undefined,
  }
  return {
    list: () => [],
    currentRunsOf: () => [run],
    previousRunOf: async () => undefined,
    watch: () => undefined,
  }
}

class AccessLogReader {
  readonly #log: AccessLog
  readonly #signal: AbortSignal
  /** Keyed by the numbers of the files that were last listed: where the first unread entry begins. */
  #offsets = new Map<number, number>()
  /** A file was removed before its end was read. */
  #hasMissed = false

  constructor(log: AccessLog, signal: AbortSignal) {
    this.#log = log
    this.#signal = signal
  }

  /** With `follow`, it ends if rotation overtakes it. The follower then looks for its position, and reports the gap. */
  async *lines({ tail, sinceUs = 0, follow }: LogOptions): AsyncGenerator<readonly OutputLine[]> {
    let files = await this.#list()
    let surplus = tail === undefined ? 0 : await this.#seek(files, tail)
    while (!this.#signal.aborted) {
      for (const file of files) {
        for await (const entries of this.#unreadEntries(file)) {
          const lines = entries
            .slice(surplus)
            .flatMap((entry) => lineOfEntry(entry) ?? [])
            .filter(({ timeUs }) => timeUs >= sinceUs)
          surplus = Math.max(0, surplus - entries.length)
          if (lines.length > 0) yield lines
        }
        if (this.#hasMissed) surplus = 0
        if (follow && this.#hasMissed) return
      }
      if (!follow) return
      await sleep(this.#log.clock, pollMs, this.#signal)
      const newest = files.at(-1)
      files = await this.#list()
      if (newest !== undefined && !files.some(({ number }) => number === newest.number)) return
    }
  }

  async #list(): Promise<readonly AccessLogFile[]> {
    const files = await this.#log.files.list().catch(failToRead)
    this.#offsets = new Map(files.map(({ number }) => [number, this.#offsets.get(number) ?? 0]))
    return files
  }

  /** Skips the files that the last `tail` entries do not need. Resolves with the number of entries before those. */
  async #seek(files: readonly AccessLogFile[], tail: number): Promise<number> {
    let count = 0
    for (const file of files.toReversed()) {
      const isNeeded = count < tail
      if (isNeeded) for await (const { length } of this.#unreadEntries(file)) count += length
      this.#offsets.set(file.number, isNeeded ? 0 : file.bytes)
    }
    return Math.max(0, count - tail)
  }

  /** An entry stays unread until it has its newline. */
  async *#unreadEntries({ number, bytes }: AccessLogFile): AsyncGenerator<readonly string[]> {
    const { files, id } = this.#log
    let offset = this.#offsets.get(number) ?? 0
    while (offset < bytes && !this.#signal.aborted) {
      const length = Math.min(chunkBytes, bytes - offset)
      const chunk = await files.read(number, offset, length).catch(failToRead)
      this.#hasMissed ||= chunk.length < length
      const end = chunk.lastIndexOf(newline) + 1
      if (end === 0 && chunk.length < chunkBytes) return
      offset += end === 0 ? chunkBytes : end
      this.#offsets.set(number, offset)
      yield entriesOf(decoder.decode(chunk.subarray(0, end)), id)
    }
  }
}

function failToRead(error: unknown): never {
  throw new JangadaError('JGD_DISK_FAILED', `cannot read the access log: ${describeError(error)}`)
}
